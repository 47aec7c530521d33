//! Scripts and an embedded node exchange events and queries.

use std::assert_matches;
use std::time::Duration;

use headcount::store::Published;
use headcount::{CallError, CallFailure};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::{BINARY, Site, finish};

#[test]
fn events_and_queries_pass_both_ways() {
    let (site, runtime) = (Site::new(), Runtime::new().unwrap());
    let a = site.agent("a", &[], &[]);
    let node = site.node(&runtime, "rust", "127.0.0.1:0", &a);
    let _subscriber = site.listen("s", "a", "subscribe up", "");
    let mut server = site.listen("server", "a", "serve q", "cat");

    node.store().publish("up", "hello").unwrap();
    site.wait_for("s.out", "rust: hello\n");
    let mut messages = node.store().subscribe("down");
    finish(&mut site.command("a", "publish down", ""), BINARY).assert(0, "a peer has the message");
    let message =
        runtime.block_on(async { timeout(Duration::from_secs(90), messages.next()).await });
    assert_matches!(message, Ok(Some(Published::Message { content, .. })) if content == BINARY);

    node.serve("q", |request| async move { request.len().to_string().into() });
    site.run("a", "call q four").assert(0, "rust: 4\n");
    let call = |request: &[u8]| runtime.block_on(node.try_call("a", "q", request.to_vec()));
    assert_eq!(call(BINARY).unwrap(), BINARY);
    assert!(call(&[0; 64_001]).unwrap_err().to_string().contains("exceeds 64000 bytes"));
    assert_eq!(server.terminate(), Some(0));
    headcount_tests::eventually("the service is unknown", || {
        matches!(call(b""), Err(CallError::Service { failure: CallFailure::UnknownService, .. }))
    });
}
