use std::time::Duration;

use headcount::Event;
use headcount::quorum::{Basis, QuorumVerdict};
use headcount::testing::freeze;

use super::harness::{PERIOD, cluster, loopback_builder, started, wait_until, with_timeout};

const DETECTION_TIME: Duration = Duration::from_millis(5 * PERIOD.as_millis() as u64);

const VOTERS: [&str; 3] = ["a", "b", "c"];

pub(crate) async fn a_majority_is_reported_and_ends_when_voters_stop() {
    let a = started(loopback_builder("a").voters(VOTERS)).await;
    let mut events = a.events();
    let b = started(loopback_builder("b").voters(VOTERS).seeds([a.address()])).await;
    wait_until(|| b.quorum().is_majority()).await;
    let majority = with_timeout(async {
        while let Some(event) = events.next().await {
            if let Event::QuorumChanged { verdict: QuorumVerdict::Majority, quorum } = event {
                return Some((quorum.basis, quorum.heard, quorum.need(), quorum.of));
            }
        }
        None
    });
    assert_eq!(majority.await, Some((Basis::Voters, 2, 2, 3)));
    wait_until(|| a.quorum().lease().is_some_and(|lease| lease <= DETECTION_TIME)).await;
    with_timeout(b.shutdown()).await;
    assert_eq!(b.quorum().verdict(), QuorumVerdict::Lost, "a stopped node has no quorum");
    wait_until(|| a.quorum().silent() == ["b", "c"]).await;
    assert!(!a.quorum().is_majority());
}

pub(crate) async fn a_blocked_runtime_does_not_extend_a_lease() {
    let a = started(loopback_builder("a").expected_size(2)).await;
    let b = started(loopback_builder("b").expected_size(2).seeds([a.address()])).await;
    wait_until(|| a.quorum().is_majority() && b.quorum().is_majority()).await;
    let frozen = (freeze(&a).await, freeze(&b).await);
    let quorum = a.quorum();
    tokio::time::sleep(DETECTION_TIME).await;
    assert!(!quorum.is_majority() && !a.quorum().is_majority() && !b.quorum().is_majority());
    drop(frozen);
    wait_until(|| a.quorum().is_majority() && b.quorum().is_majority()).await;
}

pub(crate) async fn a_leaving_node_loses_its_quorum_at_once() {
    let a = started(loopback_builder("a").voters(["a"])).await;
    wait_until(|| a.quorum().is_majority()).await;
    with_timeout(a.leave(Duration::from_secs(1))).await;
    assert_eq!(a.quorum().verdict(), QuorumVerdict::Lost);
}

pub(crate) async fn without_voters_or_expected_size_no_majority_is_asserted() {
    let nodes = cluster(&["a", "b"]).await;
    wait_until(|| nodes[0].quorum().of() == 2).await;
    let quorum = nodes[0].quorum();
    assert_eq!((quorum.basis(), quorum.verdict()), (Basis::Learned, QuorumVerdict::Majority));
    assert!(!quorum.is_majority());
}

pub(crate) async fn the_error_for_invalid_voters_or_sizes_names_the_remedy() {
    for (builder, hints) in [
        (loopback_builder("a").voters(["a", ""]), ["voters", "1 to 255 bytes"]),
        (loopback_builder("a").voters(["a", "a"]), ["voters", "each name once"]),
        (loopback_builder("a").voters([""; 0]), ["voters", "1 to 101"]),
        (loopback_builder("a").expected_size(102), ["expected_size", "1 to 101"]),
    ] {
        let error = builder.start().await.expect_err("refused").to_string();
        assert!(hints.iter().all(|hint| error.contains(hint)), "{error}");
    }
}
