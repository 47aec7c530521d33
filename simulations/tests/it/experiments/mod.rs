//! Whole runs of the experiments of `headcount-lab`.

mod adaptive;
mod detection;
mod quality;
mod warning;
