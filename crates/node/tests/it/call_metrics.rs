//! The metrics of calls.

use std::future::pending;
use std::time::Duration;

use headcount::Node;
use headcount::testing::Cluster;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// The caller and the server.
async fn pair() -> (Cluster, Node, Node) {
    let cluster = Cluster::start(2).await;
    let [caller, server] = [0, 1].map(|at| cluster.nodes().nth(at).expect("two nodes").clone());
    server.serve("echo", async |body| {
        sleep(Duration::from_millis(30)).await;
        body
    });
    (cluster, caller, server)
}

/// The lines that begin with `prefix` and do not have the value 0, without the prefix.
fn scrape(node: &Node, prefix: &str) -> Vec<String> {
    let (mut registry, mut text) = (Registry::default(), String::new());
    headcount::metrics::register(node, &mut registry);
    encode(&mut text, &registry).expect("a text");
    let lines = text.lines().filter(|line| !line.ends_with(" 0"));
    lines.filter_map(|line| Some(line.strip_prefix(prefix)?.to_owned())).collect()
}

#[tokio::test(start_paused = true)]
async fn both_ends_count_each_call_and_its_duration() {
    let (_cluster, caller, server) = pair().await;
    caller.call(server.name(), "echo", "").await.unwrap();
    caller.call_all(&server.member(server.name()), "echo", "", SECOND).await;
    // This call opens the successor of the connection, whose ping is no call.
    sleep(SECOND * 25).await;
    caller.call(server.name(), "echo", "").await.unwrap();

    for (node, direction) in [(&caller, "outgoing"), (&server, "incoming")] {
        let labels = format!(r#"direction="{direction}",service="echo"}}"#);
        assert_eq!(scrape(node, "calls_total{"), [format!("{labels} 3")]);
        assert_eq!(scrape(node, "call_duration_seconds_count{"), [format!("{labels} 3")]);
        let first_bucket = &scrape(node, "call_duration_seconds_bucket{")[0];
        assert_eq!(*first_bucket, format!(r#"le="0.05",{labels} 3"#));
        assert_eq!(scrape(node, "call_errors_total"), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_to_the_own_node_counts_in_both_directions() {
    let (_cluster, _, server) = pair().await;
    server.call(server.name(), "echo", "").await.unwrap();
    let expected = ["incoming", "outgoing"].map(|it| format!(r#""{it}",service="echo"}} 1"#));
    assert_eq!(scrape(&server, "calls_total{direction="), expected);
}

#[tokio::test(start_paused = true)]
async fn errors_are_counted_by_kind() {
    let (_cluster, caller, server) = pair().await;
    server.try_serve("s", async |call| match &call.body[..] {
        b"fail" => Err("no"),
        b"panic" => panic!("on purpose"),
        _ => pending().await,
    });
    let call = |member, service, body| caller.try_call_within(member, service, body, SECOND);
    call(server.name(), "s", "fail").await.unwrap_err();
    call(server.name(), "s", "panic").await.unwrap_err();
    call(server.name(), "typo", "").await.unwrap_err();
    call("nobody", "s", "").await.unwrap_err();
    timeout(SECOND / 2, call(server.name(), "s", "hang")).await.unwrap_err();
    sleep(SECOND * 15).await;
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..130 {
        let (caller, name) = (caller.clone(), server.name().to_owned());
        calls.spawn(async move { caller.try_call_within(&name, "s", "hang", SECOND).await });
    }
    calls.join_all().await;
    sleep(SECOND * 15).await;

    assert_eq!(
        scrape(&caller, r#"call_errors_total{direction="outgoing",service="#),
        [
            r#""s",kind="failed"} 1"#,
            r#""s",kind="panicked"} 1"#,
            r#""s",kind="cancelled"} 1"#,
            r#""s",kind="overloaded"} 2"#,
            r#""s",kind="not_delivered"} 1"#,
            r#""s",kind="no_answer"} 128"#,
            r#""typo",kind="unknown_service"} 1"#,
        ]
    );
    assert_eq!(
        scrape(&server, r#"call_errors_total{direction="incoming",service="#),
        [
            r#""(other)",kind="unknown_service"} 1"#,
            r#""s",kind="failed"} 1"#,
            r#""s",kind="panicked"} 1"#,
            r#""s",kind="cancelled"} 129"#,
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn wrong_names_create_a_bounded_number_of_labels_and_leave_room_for_real_services() {
    let (_cluster, caller, server) = pair().await;
    for number in 0..200 {
        caller.call(server.name(), &format!("wrong-{number}"), "").await.unwrap_err();
    }
    caller.call(server.name(), "echo", "").await.unwrap();
    let services = |node, direction| {
        scrape(node, &format!(r#"calls_total{{direction="{direction}",service="#))
    };
    assert_eq!(services(&server, "incoming"), [r#""(other)"} 200"#, r#""echo"} 1"#]);
    let outgoing = services(&caller, "outgoing");
    assert_eq!(outgoing[..2], [r#""(other)"} 168"#, r#""echo"} 1"#]);
    assert_eq!(outgoing.len(), 34);

    for service in (0..200).map(|number| format!("real-{number}")) {
        server.serve(&service, async |body| body);
        caller.call(server.name(), &service, "").await.unwrap();
    }
    assert_eq!([services(&caller, "outgoing").len(), services(&server, "incoming").len()], [65; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_name_is_escaped_and_a_long_name_is_no_label() {
    let (_cluster, caller, server) = pair().await;
    for service in ["a\"}\n", &"x".repeat(129)] {
        server.serve(service, async |body| body);
        caller.call(server.name(), service, "").await.unwrap();
    }
    let services = scrape(&server, r#"calls_total{direction="incoming",service="#);
    assert_eq!(services, [r#""(other)"} 1"#, r#""a\"}\n"} 1"#]);
}
