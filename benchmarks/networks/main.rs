//! Measures how soon all survivors report a host without power as failed, for Headcount and for
//! Serf, on every network of the matrix. `benchmarks/networks/run` starts it.
//!
//! - In each round, each product gets a new copy of every network, made of network namespaces. All
//!   20 clusters run at the same time and lose a host at the same moment, 8 s after they have
//!   formed.
//! - The host's link is removed before its process is killed, so no packet announces the death. The
//!   times come from Headcount's event stream and from Serf's log.
//! - Both products are encrypted and use their defaults: a detection time of 5 s, and Serf's
//!   profile `lan`. Behind sidecars, Headcount has `--tcp-only --will off`, while Serf's UDP
//!   bypasses the proxies.
//! - Joining is not measured. Each Serf agent is given the addresses of all earlier ones, and the
//!   load-balanced seed always leads to the first host.
//!
//! Three rounds show the usual time, not the worst. Headcount's detection time counts from the
//! member's last ack, which comes up to a second before the power-off. A difference of one or two
//! seconds between the products reflects their defaults, which can be tuned.

#[cfg(target_os = "linux")]
mod comparison;
#[cfg(target_os = "linux")]
mod serf;

fn main() {
    #[cfg(target_os = "linux")]
    comparison::run();
}
