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

#[cfg(feature = "system-tests")]
#[test]
fn the_example_sends_no_request_to_the_replica_that_left() {
    let run = Command::new(example("headcount-tower", "balanced_service"))
        .output()
        .expect("the example runs");
    assert!(run.status.success(), "{run:?}");
    let output = String::from_utf8_lossy(&run.stdout);
    let (_, counts) = output.split_once("replica-1 left:").expect("the last step");
    assert!(counts.contains("replica-") && !counts.contains("replica-1"), "{output}");
}

#[test]
fn an_invalid_rate_is_refused() {
    let run = Command::new(example("headcount-tower", "balanced_service"))
        .args(["--rate", "0"])
        .output()
        .expect("the example runs");
    assert_eq!(run.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&run.stderr).contains("--rate"));
}
