//! Experiments over many simulations. Each public one is a command of `headcount-lab`.

pub mod adaptive;
pub mod calibration;
pub(crate) mod common;
pub mod detection;
pub(crate) mod hooks;
#[cfg(test)]
mod keys;
mod measures;
pub mod quality;
pub mod scale;
pub mod warning;
pub mod week;
