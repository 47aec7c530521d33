//! The agents of a situation, and the steps that lead to it.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use headcount_tests::{Agent, Namespace, eventually, headcount, program_command};
use tempfile::TempDir;

pub(super) struct Scene {
    pub(super) agents: BTreeMap<char, Agent>,
    /// The flags that give the key of each member.
    keys: BTreeMap<char, Vec<String>>,
    folder: TempDir,
}

impl Scene {
    /// Runs steps, which are separated by semicolons.
    pub(super) fn run(net: &Namespace, steps: &str) -> Scene {
        net.empty_run_directory();
        let folder = tempfile::tempdir().expect("a folder");
        let mut scene = Scene { agents: BTreeMap::new(), keys: BTreeMap::new(), folder };
        for step in steps.split(';') {
            scene.step(net, &Vec::from_iter(step.split_whitespace()));
        }
        scene
    }

    /// The flags that select a member, as an `agent` or as a `node`.
    pub(super) fn source(&self, member: char, via: &str) -> Vec<String> {
        let agent = &self.agents[&member];
        match via {
            "agent" => vec!["--agent".to_owned(), agent.http.clone()],
            _ => [&["--node".to_owned(), agent.gossip.clone()], &self.keys[&member][..]].concat(),
        }
    }

    fn step(&mut self, net: &Namespace, words: &[&str]) {
        match *words {
            ["start", members] => self.start(members, None, &members[..1]),
            ["start", members, key] => self.start(members, Some(key), &members[..1]),
            ["start", members, key, seed] => self.start(members, Some(key), seed),
            ["cut", one, other] => drop_between(net, one, other, ""),
            ["cut", one, other, protocol] => {
                drop_between(net, one, other, &format!("meta l4proto {protocol}"))
            }
            // The kernel's random numbers have no seed. At a lower loss, the 100 pings for which
            // a test waits are sometimes too few to report the link.
            ["lose", one, other] => {
                drop_between(net, one, other, "meta l4proto udp numgen random mod 100 < 30")
            }
            ["heal"] => net.heal(),
            ["signal", name, members] => {
                members.chars().for_each(|member| self.agents[&member].signal(name))
            }
            ["run", members, ref command @ ..] => {
                members.chars().for_each(|member| self.run_at(member, command))
            }
            ["await", members, event] => eventually(&format!("{members} log {event}"), || {
                members
                    .chars()
                    .all(|member| self.agents[&member].log().contains(&format!("event={event} ")))
            }),
            ["stranger", ref flags @ ..] => {
                self.agents.remove(&'5');
                self.agents.insert('5', agent("a5", &ip('5'), flags));
            }
            ["graves", count] => (1..=count.parse().expect("a number"))
                .for_each(|number| self.add_grave(net, number)),
            _ => panic!("no such step: {words:?}"),
        }
    }

    fn start(&mut self, members: &str, key: Option<&str>, seed: &str) {
        let mut key_flags = Vec::new();
        if let Some(path) = key.map(|name| self.folder.path().join(name)) {
            fs::write(&path, headcount(&["keygen"]).stdout).expect("a file");
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("its own file");
            key_flags = vec!["--key-file".to_owned(), path.display().to_string()];
        }
        let seed = seed.chars().next().expect("a member");
        let seed_ip = ip(seed);
        for member in members.chars() {
            let mut flags = Vec::from_iter(key_flags.iter().map(String::as_str));
            if member != seed {
                flags.extend(["--seed", &seed_ip]);
            }
            self.agents.insert(member, agent(&format!("a{member}"), &ip(member), &flags));
            self.keys.insert(member, key_flags.clone());
        }
        if members.contains(seed) {
            self.run_at(seed, &["wait", "--converged", "--members", &members.len().to_string()]);
            // Until then, the members have not checked each other's ports, and cannot tell a crash
            // from silence.
            Agent::await_probes(std::slice::from_ref(&self.agents[&seed]), 10);
        }
    }

    /// Adds a member, and makes its host silent.
    fn add_grave(&self, net: &Namespace, number: u8) {
        let address = format!("127.0.1.{number}");
        let grave = agent(&format!("g{number}"), &address, &["--seed", &ip('1')]);
        assert_eq!(headcount(&["wait", "--agent", &grave.http, "--members", "2"]).code, Some(0));
        net.partition(&[&address], &["127.0.0.0/8"]);
    }

    fn run_at(&self, member: char, command: &[&str]) {
        let finished = headcount(&[command, &["--agent", &self.agents[&member].http]].concat());
        assert_eq!(finished.code, Some(0), "{command:?}: {}", finished.stderr);
    }
}

fn agent(name: &str, ip: &str, flags: &[&str]) -> Agent {
    let mut command = program_command();
    command.args([
        "agent",
        "--name",
        name,
        "--bind",
        &format!("{ip}:7946"),
        "--http",
        "127.0.0.1:0",
    ]);
    command.args(["--period", "300ms", "--detection-time", "3s"]).args(flags);
    Agent::spawn(name, command)
}

fn ip(member: char) -> String {
    if member == 'o' { "127.0.0.1".to_owned() } else { format!("127.0.0.1{member}") }
}

fn drop_between(net: &Namespace, one: &str, other: &str, condition: &str) {
    let [one, other] =
        [one, other].map(|members| Vec::from_iter(members.chars().map(ip)).join(", "));
    let rule = |from, to| format!("ip saddr {{ {from} }} ip daddr {{ {to} }} {condition} drop");
    net.filter(&[rule(&one, &other), rule(&other, &one)]);
}
