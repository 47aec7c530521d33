//! Measures how soon all survivors report a host without power as failed, for Headcount and for Serf, on
//! every network of the matrix. `benchmarks/networks/run` starts it.

#[cfg(target_os = "linux")]
mod comparison;
#[cfg(target_os = "linux")]
mod serf;

fn main() {
    #[cfg(target_os = "linux")]
    comparison::run();
}
