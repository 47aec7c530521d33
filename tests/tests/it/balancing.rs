//! Load balancing with `headcount-tower`, and the example `balanced_service`.

#[cfg(feature = "system-tests")]
mod cluster;
#[cfg(feature = "system-tests")]
mod faults;
mod guide;
#[cfg(feature = "system-tests")]
mod load;
#[cfg(feature = "system-tests")]
mod replica;

use std::process::Command;

use headcount_tests::example;

#[test]
fn an_invalid_rate_is_refused() {
    let run = Command::new(example("headcount-tower", "balanced_service"))
        .args(["--rate", "0"])
        .output()
        .expect("the example runs");
    assert_eq!(run.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&run.stderr).contains("--rate"));
}
