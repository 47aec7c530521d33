//! A resolver whose first name server is down, so that each lookup takes longer than any deadline
//! for an answer.

use std::net::UdpSocket;
use std::process::{Command, Stdio};
use std::thread;

use headcount_tests::{Agent, cluster_name, eventually, in_namespace, program};

/// Answers each query for an IPv4 address with 127.0.0.1.
fn serve_names(socket: &UdpSocket) {
    let mut query = [0; 512];
    while let Ok((_, client)) = socket.recv_from(&mut query) {
        let name_end = 12 + query[12..].iter().position(|byte| *byte == 0).expect("a name");
        let is_ipv4 = query[name_end + 1..name_end + 3] == [0, 1];
        let header = [query[0], query[1], 0x81, 0x80, 0, 1, 0, is_ipv4.into(), 0, 0, 0, 0];
        let record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, 127, 0, 0, 1];
        let reply = [&header[..], &query[12..name_end + 5], if is_ipv4 { &record } else { &[] }];
        socket.send_to(&reply.concat(), client).expect("loopback works");
    }
}

#[test]
fn agents_and_commands_wait_for_the_second_name_server() {
    program(); // A build may need the network.
    in_namespace("agents_and_commands_wait_for_the_second_name_server", |net| {
        net.set_resolv_conf("nameserver 127.0.0.54\nnameserver 127.0.0.53\noptions timeout:6\n");
        let [_silent, live] =
            ["127.0.0.54:53", "127.0.0.53:53"].map(|it| UdpSocket::bind(it).expect("it is free"));
        thread::spawn(move || serve_names(&live));

        let seed = Agent::join("a", &[]);
        let by_name = |address: &str| address.replace("127.0.0.1", "a.example.test");
        let run = |arguments: &[&str]| {
            let mut command = Command::new(program());
            command.args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
            command.spawn().expect("the program runs")
        };
        let of_node =
            run(&["members", "--node", &by_name(&seed.gossip), "--cluster", &cluster_name()]);
        let of_agent = run(&["members", "--agent", &by_name(&seed.http)]);
        let _joiner =
            Agent::start_with("b", &[&by_name(&seed.gossip)], &["--plain", "--period", "200ms"]);
        let alone = Agent::join("c", &[]);
        let join = run(&["join", &by_name(&seed.gossip), "--agent", &alone.http]);
        let join = join.wait_with_output().expect("it ends");
        assert!(join.status.success(), "{join:?}");
        eventually("b and c have joined", || seed.members().len() == 3);

        let [of_node, of_agent] =
            [of_node, of_agent].map(|it| it.wait_with_output().expect("it ends"));
        assert!(of_node.status.success(), "{of_node:?}");
        // The agent was reached. Its protection against DNS rebinding refuses the name.
        assert!(
            String::from_utf8_lossy(&of_agent.stderr).contains("no host name but"),
            "{of_agent:?}"
        );
    });
}
