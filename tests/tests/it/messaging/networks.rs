//! Events and queries in network namespaces: partitions and the default port.

use std::process::Command;

use headcount_tests::{Agent, eventually, in_namespace, program};
use tokio::runtime::Runtime;

use super::{Site, await_members, finish};

#[test]
fn a_partition_is_reported_and_its_messages_arrive_or_are_counted() {
    program(); // A build may need the network.
    in_namespace("a_partition_is_reported_and_its_messages_arrive_or_are_counted", |net| {
        let (site, runtime) = (Site::new(), Runtime::new().unwrap());
        let a = site.agent("a", &[], &["--bind", "127.0.0.2:7946"]);
        let b = site.agent("b", &[&a], &["--bind", "127.0.0.3:7946"]);
        let node = site.node(&runtime, "rust", "127.0.0.4:7946", &b);
        let _subscriber = site.listen("s", "b", "subscribe t", "");
        let _servers = ["a", "b"].map(|name| site.listen(name, name, "serve q", "echo here"));
        await_members(&a, 3);

        net.partition(&["127.0.0.3"], &["127.0.0.2", "127.0.0.4"]);
        (0..64).for_each(|_| node.store().publish("t", "burst").unwrap());
        let call = site.run("b", "call q --timeout 2s --status up --status suspect --status down");
        assert_eq!((call.code, call.stdout.as_str()), (Some(1), "b: here\n"), "{}", call.stderr);
        site.run("b", "publish other x").assert(1, "no peer has the message yet");
        eventually("the call names the isolation and the members that it leaves out", || {
            let summary = site.run("b", "call q --serving --timeout 1s").stderr;
            summary.contains("recovering, and not asked: a, rust\nISOLATED: b has no contact")
        });
        site.run("a", "publish t during");
        eventually("the oldest message is replaced", || node.store().publish("t", "last").is_ok());

        net.heal();
        site.wait_for("s.out", "a: during\n");
        site.wait_for("s.out", "rust: last\n");
        site.wait_for("s.log", "missed 1 messages of rust");
        assert_eq!(site.read("s.out").matches("burst").count(), 63);
    });
}

#[test]
fn events_and_queries_never_fall_back_to_the_default_port() {
    program(); // A build may need the network.
    in_namespace("events_and_queries_never_fall_back_to_the_default_port", |net| {
        net.empty_run_directory();
        let _a = Agent::start_with("a", &[], &["--http", "127.0.0.1:7947", "--socket", "off"]);
        let command = |words: &str| {
            let mut command = Command::new(program());
            command
                .args(words.split(' '))
                .env_remove("HEADCOUNT_AGENT")
                .env_remove("XDG_RUNTIME_DIR");
            command
        };
        finish(&mut command("members"), b"").assert(0, "");
        let (site, refusal) = (Site::new(), "no agent answers on a Unix socket");
        for words in ["publish t x", "call q"] {
            finish(&mut command(words), b"").assert(3, refusal);
        }
        for words in ["subscribe t", "serve q -- true"] {
            let _waiting = site.spawn("handler", &mut command(words));
            site.wait_for("handler.log", refusal);
        }
    });
}
