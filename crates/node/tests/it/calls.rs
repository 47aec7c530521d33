//! Calls between members and their failures, and how many connections they need.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::testing::Network;
use headcount::transport::Transport;
use headcount::{CallError, CallFailure, Name, Node, NodeError};
use headcount_store::{MapName, Message, SharedEntry, Update};
use headcount_wire::{ClusterId, Request, RequestHeader, STAYS_OPEN_BIT};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Counts the streams that a node opens.
pub(crate) struct Counted<T>(pub(crate) T, pub(crate) Arc<AtomicUsize>);

impl<T: Transport> Transport for Counted<T> {
    type Stream = T::Stream;
    type Incoming = T::Incoming;

    fn local(&self) -> SocketAddr {
        self.0.local()
    }

    fn test_start(&self) -> Option<(u64, u64)> {
        self.0.test_start()
    }

    async fn readable(&self) {
        self.0.readable().await;
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.receive(buffer)
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        self.0.send(to, datagram)
    }

    async fn accept(&self) -> io::Result<(Self::Incoming, SocketAddr)> {
        self.0.accept().await
    }

    fn connect(
        &self,
        to: SocketAddr,
    ) -> impl Future<Output = io::Result<Self::Stream>> + Send + 'static {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.connect(to)
    }
}

struct Members {
    network: Network,
    nodes: Vec<Node>,
    /// Of the last node.
    opened: Arc<AtomicUsize>,
}

impl Members {
    fn new() -> Members {
        Members { network: Network::new(0), nodes: Vec::new(), opened: Arc::default() }
    }

    /// Starts a member that answers calls after a second, and waits until all see each other.
    async fn add(&mut self, name: &str, host: u8) -> Node {
        self.opened = Arc::default();
        let memory = self.network.bind(([127, 2, 0, host], 7_946).into());
        let seeds: Vec<_> = self.nodes.iter().map(Node::address).collect();
        let builder = Node::builder("calls").name(name).seeds(seeds);
        let node = builder.start_on(Counted(memory, self.opened.clone())).await.expect("it starts");
        node.serve("echo", async |text| {
            sleep(Duration::from_secs(1)).await;
            text
        });
        self.nodes.push(node.clone());
        for node in &self.nodes {
            node.wait_for(self.nodes.len()).await.expect("all join");
        }
        // Exchanges of tables and keys open streams, too.
        sleep(Duration::from_secs(20)).await;
        self.opened.store(0, Ordering::Relaxed);
        node
    }

    fn opened(&self) -> usize {
        self.opened.swap(0, Ordering::Relaxed)
    }
}

async fn call(node: &Node, member: &str) -> Result<(), NodeError> {
    let answer = node.call_repeatable(member, "echo", "text").await?;
    assert_eq!(answer, "text");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn calls_in_succession_share_a_connection_until_it_is_old_or_closed() {
    let mut members = Members::new();
    let first = members.add("a", 1).await;
    let node = members.add("b", 2).await;
    for _ in 0..10 {
        call(&node, "a").await.expect("it answers");
    }
    assert_eq!(members.opened(), 1);
    let (one, other) = tokio::join!(call(&node, "a"), call(&node, "a"));
    one.and(other).expect("both are answered");
    assert_eq!(members.opened(), 1, "one is new, for two calls at once");
    sleep(Duration::from_secs(60)).await;
    call(&node, "a").await.expect("it answers");
    assert_eq!(members.opened(), 1, "a new key is soon used");

    first.shutdown().await;
    members.nodes.clear();
    members.nodes.push(node.clone());
    members.add("a", 1).await;
    call(&node, "a").await.expect("the next process answers");
}

#[tokio::test(start_paused = true)]
async fn idle_connections_do_not_block_new_callers() {
    let mut members = Members::new();
    members.add("a", 1).await;
    for (name, host) in [("b", 2), ("c", 3), ("d", 4), ("e", 5)] {
        let node = members.add(name, host).await;
        let mut calls = JoinSet::new();
        for _ in 0..60 {
            let node = node.clone();
            calls.spawn(async move { call(&node, "a").await });
        }
        for answer in calls.join_all().await {
            answer.expect("there is room");
        }
    }
}

/// Serves `greet`, which answers with the name of its caller unless the call asks for a failure.
fn serve_greetings(node: &Node) {
    node.try_serve("greet", |call| {
        assert_ne!(call.body, "panic at once");
        async move {
            assert_ne!(call.body, "panic later");
            match call.caller {
                _ if call.body == "fail" => Err("the disk is full"),
                Some(caller) => Ok(caller.to_string().into()),
                None => Ok("?".into()),
            }
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_handler_gets_the_callers_name_and_the_caller_gets_the_failure_reason() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    serve_greetings(&a);
    for caller in [&a, &b] {
        for (service, body, expected) in [
            ("great", "", CallFailure::UnknownService),
            ("greet", "panic at once", CallFailure::Panicked),
            ("greet", "panic later", CallFailure::Panicked),
            ("greet", "fail", CallFailure::Failed("the disk is full".to_owned())),
        ] {
            match caller.try_call_repeatable("a", service, body).await {
                Err(CallError::Service { failure, .. }) => assert_eq!(failure, expected),
                other => panic!("{body}: {other:?}"),
            }
        }
        assert_eq!(
            caller.call_repeatable("a", "greet", "").await.expect("it answers"),
            caller.name()
        );
    }
    assert_eq!(members.opened(), 1, "a failure neither closes the connection nor repeats the call");
    let error = b.call("a", "greet", "fail").await.expect_err("it fails");
    assert_eq!(error.to_string(), "a does not answer: the service greet failed: the disk is full");
    let error = b.call("a", "greet", vec![0; 5 << 20]).await.expect_err("too long");
    assert!(error.to_string().contains("exceeds 4 MiB"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_request_without_its_caller_or_its_callee_is_closed_and_does_not_run() {
    let mut members = Members::new();
    let node = members.add("a", 1).await;
    serve_greetings(&node);
    let socket = members.network.bind(([127, 2, 0, 9], 7_946).into());
    for (caller, callee, expected) in
        [("b", "a", &b"\x40\0\0\x01b"[..]), ("", "a", b""), ("b", "", b"")]
    {
        let mut header = RequestHeader::default();
        (header.caller, header.callee) = (Name::new(caller).ok(), Name::new(callee).ok());
        let request = Request::Call { service: "greet".to_owned(), body: "".into() };
        let mut stream = socket.connect(node.address()).await.expect("it listens");
        stream.write_all(&request.encode(ClusterId::of("calls"), &header)).await.expect("sent");
        let mut reply = Vec::new();
        // The connection stays open after an answer, which has five bytes.
        let read = timeout(Duration::from_millis(10), stream.take(5).read_to_end(&mut reply)).await;
        read.expect("before the stream times out").expect("an answer or the end");
        assert_eq!(reply, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn only_members_can_hand_over_entries_of_shared_maps() {
    let mut members = Members::new();
    let (node, _peer) = (members.add("a", 1).await, members.add("b", 2).await);
    node.wait_for(2).await.expect("it runs");
    let socket = members.network.bind(([127, 2, 0, 9], 7_946).into());
    for (caller, is_written) in [("stranger", false), ("b", true)] {
        let map = MapName { name: "map".into(), lifetime_s: 0 };
        let entry = SharedEntry { map, key: "k".into(), written_ms: 1, value: Some("v".into()) };
        let message = Message { updates: vec![Update::Entry(entry)], ..Message::default() };
        let mut header = RequestHeader::default();
        (header.caller, header.callee) = (Name::new(caller).ok(), Name::new("a").ok());
        let request = Request::Store(message).encode(ClusterId::of("calls"), &header);
        let mut stream = socket.connect(node.address()).await.expect("it listens");
        stream.write_all(&request).await.expect("sent");
        stream.read_to_end(&mut Vec::new()).await.expect("it closes");
        assert_eq!(node.store().map("map", None).get("k").is_some(), is_written, "{caller}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_closes_without_a_reason_has_an_error_of_its_own() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    a.shutdown().await;
    let port = members.network.bind(a.address());
    let close = async {
        let mut stream = port.accept().await?.0.await?;
        stream.read(&mut [0; 256]).await
    };
    let (answer, read) = tokio::join!(b.try_call("a", "greet", ""), close);
    read.expect("the request arrives");
    assert!(matches!(answer, Err(CallError::Closed { .. })), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn a_call_does_not_run_on_another_member_that_took_the_address() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    a.shutdown().await;
    // Without seeds, so that the caller does not know who is there.
    let other = Node::builder("calls").name("c").start_on(members.network.bind(a.address())).await;
    let other = other.expect("it starts");
    other.serve("echo", async |_| panic!("the call is for a"));
    for answer in [b.call("a", "echo", "").await, b.call_repeatable("a", "echo", "").await] {
        let error = answer.expect_err("a is gone").to_string();
        assert_eq!(error, "a does not answer: not delivered: another member, c, is at its address");
    }
}

#[tokio::test(start_paused = true)]
async fn many_calls_in_succession_use_one_local_port() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    a.serve("quick", async |body| body);
    for _ in 0..500 {
        b.call("a", "quick", "").await.expect("it answers");
    }
    assert_eq!(members.opened(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_holds_its_node_is_dropped_at_shutdown() {
    let node = Members::new().add("a", 1).await;
    let state = Arc::new(());
    let serve = |service: &str| {
        let held = (node.clone(), Arc::clone(&state));
        node.serve(service, move |body| {
            let _ = &held;
            async { body }
        });
    };
    serve("before");
    node.shutdown().await;
    serve("after");
    assert_eq!(Arc::strong_count(&state), 1);
    assert!(matches!(node.call("a", "before", "").await, Err(NodeError::Stopped)));
}

#[tokio::test(start_paused = true)]
async fn a_weak_handle_does_not_keep_its_node_running() {
    let node = Members::new().add("a", 1).await;
    let (weak, held, mut events) = (node.downgrade(), node.downgrade(), node.events());
    node.serve("name", move |_| {
        let name = held.upgrade().map(|node| node.name().to_owned());
        async { name.unwrap_or_default().into() }
    });
    assert_eq!(node.call("a", "name", "").await.expect("it answers"), "a");
    drop(node);
    assert!(weak.upgrade().is_none());
    while events.next().await.is_some() {}
}

/// Takes the place of `node`. Answers the first call on each connection, with these bits in the
/// length, and closes the connection when it has read the second. Returns the number of calls that
/// it has read.
async fn answer_once_per_connection(members: &Members, node: &Node, bits: u32) -> Arc<AtomicUsize> {
    node.shutdown().await;
    let (port, calls) = (members.network.bind(node.address()), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&calls);
    let answer = async move |mut stream: tokio::io::DuplexStream| {
        for _ in 0..2 {
            let mut request = [0; 256];
            if stream.read(&mut request).await? == 0 || !request.windows(4).any(|it| it == b"echo")
            {
                break;
            }
            if counted.fetch_add(1, Ordering::Relaxed) % 2 == 0 || bits == 0 {
                stream.write_all(&bits.to_be_bytes()).await?;
            }
        }
        io::Result::Ok(())
    };
    tokio::spawn(async move {
        while let Ok((incoming, _)) = port.accept().await {
            let (answer, stream) = (answer.clone(), incoming.await.expect("it is open"));
            tokio::spawn(async move { answer(stream).await });
        }
    });
    calls
}

#[tokio::test(start_paused = true)]
async fn only_a_repeatable_call_is_sent_again_after_a_kept_connection_fails() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    let calls = answer_once_per_connection(&members, &a, STAYS_OPEN_BIT).await;
    b.call("a", "echo", "").await.expect("it answers");
    assert!(matches!(b.try_call("a", "echo", "").await, Err(CallError::Closed { .. })));
    assert_eq!(calls.swap(0, Ordering::Relaxed), 2);
    for _ in 0..2 {
        b.call_repeatable("a", "echo", "").await.expect("it answers");
    }
    assert_eq!(calls.load(Ordering::Relaxed), 3);
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_not_reused_without_the_promise_that_it_stays_open() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    let calls = answer_once_per_connection(&members, &a, 0).await;
    sleep(Duration::from_millis(100)).await;
    members.opened();
    for _ in 0..5 {
        b.call("a", "echo", "").await.expect("it answers");
    }
    b.call_repeatable("a", "echo", "").await.expect("it answers");
    assert_eq!((calls.load(Ordering::Relaxed), members.opened()), (6, 6));
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_quick_calls_shares_a_few_connections() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    a.serve("quick", async |body| body);
    let mut calls = JoinSet::new();
    for b in std::iter::repeat_n(b, 100) {
        calls.spawn(async move { b.call("a", "quick", "").await.expect("it answers") });
    }
    calls.join_all().await;
    let opened = members.opened();
    assert!(opened <= 25, "{opened} connections");
}

#[tokio::test(start_paused = true)]
async fn a_handler_outlives_its_callers_deadline_until_its_own_time_is_over() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    let state = Arc::new(());
    let weak = Arc::downgrade(&state);
    a.serve("stuck", move |_| {
        let held = weak.upgrade();
        async move {
            let _held = held;
            std::future::pending().await
        }
    });
    for caller in [&b, &a] {
        caller.try_call_within("a", "stuck", "", Duration::from_secs(1)).await.expect_err("late");
        sleep(Duration::from_secs(8)).await;
        assert_eq!(Arc::strong_count(&state), 2, "called by {}", caller.name());
        sleep(Duration::from_secs(2)).await;
        assert_eq!(Arc::strong_count(&state), 1, "called by {}", caller.name());
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_to_the_own_node_has_no_time_limit_while_its_caller_waits() {
    let node = Members::new().add("a", 1).await;
    node.serve("slow", async |body| {
        sleep(Duration::from_secs(60)).await;
        body
    });
    node.call("a", "slow", "").await.expect("it answers");
}

#[tokio::test(start_paused = true)]
async fn an_error_tells_whether_the_handler_may_have_run() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    members.add("dead", 3).await.shutdown().await;
    a.try_serve("fail", async |_| Err("not delivered: a call of its own"));
    for (member, service, bytes, may_have_run) in [
        ("nobody", "echo", 0, false),
        ("dead", "echo", 0, false),
        ("a", "echo", 5 << 20, false),
        ("a", "unknown", 0, false),
        ("a", "fail", 0, true),
        ("a", "echo", 0, true),
    ] {
        let error =
            b.try_call_within(member, service, vec![0; bytes], Duration::from_millis(500)).await;
        let error = error.expect_err("no answer");
        assert_eq!(error.may_have_run(), may_have_run, "{error}");
        assert_eq!(NodeError::from(error).may_have_run(), may_have_run, "{service} of {member}");
    }

    a.evict("b", Duration::from_secs(60), "").await.expect("it runs");
    let error = b.try_call("a", "echo", "").await.expect_err("b is banned");
    assert!(!error.may_have_run() && a.stats().calls.banned == 1, "{error}");
    b.view_of("a").await.expect("only the application's calls are refused");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_call_may_have_run_although_its_second_connection_is_refused() {
    let mut members = Members::new();
    let (a, b) = (members.add("a", 1).await, members.add("b", 2).await);
    call(&b, "a").await.expect("it answers");
    let (result, ()) = tokio::join!(call(&b, "a"), async {
        sleep(Duration::from_millis(500)).await;
        a.shutdown().await;
    });
    assert!(result.expect_err("a has stopped").may_have_run());
}
