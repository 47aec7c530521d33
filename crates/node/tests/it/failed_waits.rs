//! What a test cluster reports when a wait fails.

use headcount::Serving;
use headcount::testing::Cluster;

async fn panic_message(test: impl Future<Output = ()> + Send + 'static) -> String {
    let panic = tokio::spawn(test).await.expect_err("the wait fails").into_panic();
    *panic.downcast::<String>().expect("a formatted message")
}

#[tokio::test(start_paused = true)]
async fn until_prints_the_seed_and_each_view() {
    let mut cluster = Cluster::new(41);
    let a = cluster.add("a", |builder| builder).await;
    cluster.add("b", |builder| builder.serving(Serving::Draining)).await;
    cluster.add("c", |builder| builder).await;
    cluster.agreement().await;
    cluster.cut(["a"], ["c"]);

    let message = panic_message(async move { cluster.until(|| false).await }).await;
    let view = format!("view {:016x}", a.members().view_id());
    let expected = format!(
        "the condition did not hold within an hour (seed 41)\n  \
         a: {view}: a alive, b alive (draining), c alive (unreachable)\n  \
         b: {view}: a alive, b alive (draining), c alive\n  \
         c: {view}: a alive (unreachable), b alive (draining), c alive"
    );
    assert_eq!(message, expected);
}

#[tokio::test(start_paused = true)]
async fn agreement_prints_the_seed_and_which_nodes_are_in_doubt_frozen_or_stopped() {
    let mut cluster = Cluster::new(42);
    for name in ["a", "b", "c"] {
        cluster.add(name, |builder| builder).await;
    }
    cluster.agreement().await;
    cluster.freeze("b").await;
    cluster.kill("c").await;

    let message = panic_message(async move { cluster.agreement().await }).await;
    let lines: Vec<&str> = message.lines().collect();
    assert_eq!(lines.len(), 4, "{message}");
    assert!(lines[0].ends_with("(seed 42)"), "{message}");
    assert!(lines[1].starts_with("  a: in doubt (alone), view "), "{message}");
    assert!(!lines[1].contains("b alive"), "{message}");
    assert!(lines[2].starts_with("  b: frozen, "), "{message}");
    assert!(lines[2].ends_with(": a alive, b alive, c alive"), "{message}");
    assert_eq!(lines[3], "  c: stopped");
}
