//! Lets more end-to-end tests run side by side than a small machine has cores, because they mostly
//! wait.

/// Few enough that two cores still serve the leases and detection times of all running tests.
const THREADS_MIN: usize = 4;

fn main() {
    println!("cargo::rerun-if-env-changed=RUST_TEST_THREADS");
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    if cores < THREADS_MIN && std::env::var_os("RUST_TEST_THREADS").is_none() {
        // Cargo also sets this variable when it runs the tests of this package, and of no other.
        println!("cargo::rustc-env=RUST_TEST_THREADS={THREADS_MIN}");
    }
}
