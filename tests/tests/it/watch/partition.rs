//! Two proxies that lose the gossip with their backends.

use std::fs::{self, File};
use std::thread::sleep;
use std::time::Duration;

use headcount_tests::{Agent, eventually, in_namespace, program};

use super::{Running, watch};

const PROXIES: [&str; 2] = ["127.0.0.11", "127.0.0.12"];
const BACKENDS: [&str; 4] = ["127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"];
const CUT_TIME: Duration = Duration::from_secs(20);

#[test]
fn two_proxies_that_are_cut_off_keep_all_backends() {
    program(); // A build may need the network.
    in_namespace("two_proxies_that_are_cut_off_keep_all_backends", |net| {
        let agent = |ip: &str, tag: &str| {
            let seeds: &[&str] = if ip == BACKENDS[0] { &[] } else { &["127.0.0.1:7946"] };
            Agent::start_with(ip, seeds, &["--bind", &format!("{ip}:7946"), "--tag", tag])
        };
        let _backends = BACKENDS.map(|ip| agent(ip, "http=:80"));
        let proxies = PROXIES.map(|ip| agent(ip, "role=proxy"));
        let count = |proxy: &Agent, query: &str| {
            proxy.get(&format!("/v1/members?{query}")).as_array().map_or(0, Vec::len)
        };
        let all_serve = || proxies.iter().all(|proxy| count(proxy, "serving") == 6);
        eventually("all have joined", all_serve);

        let folder = tempfile::tempdir().expect("a folder");
        let log_path = |index: usize| folder.path().join(format!("{index}.log"));
        let log = |index| fs::read_to_string(log_path(index)).expect("the log");
        let start = |index: usize| {
            let flags =
                format!("--serving --tag http --address-tag http --template nginx --write {index}");
            let log = File::options().create(true).append(true).open(log_path(index));
            let mut command = watch(&proxies[index].http, &flags);
            Running::start(command.current_dir(&folder).stderr(log.expect("a file")))
        };
        let [_first, second] = [0, 1].map(start);
        eventually("both have written", || [0, 1].map(log).iter().all(|it| it.contains("wrote")));

        net.partition(&PROXIES, &BACKENDS);
        sleep(CUT_TIME);
        eventually("both hold", || [0, 1].map(log).iter().all(|it| it.contains("holding 4")));
        drop(second);
        let holds = log(1).matches("holding 4").count();
        let _second = start(1);
        eventually("the new watcher holds", || log(1).matches("holding 4").count() > holds);
        net.heal();
        eventually("all serve again", all_serve);
        for index in [0, 1] {
            let last_hold = || {
                log(index)
                    .lines()
                    .rfind(|it| it.contains(" held ") || it.contains("holding"))
                    .map(str::to_owned)
            };
            eventually("the hold ends", || last_hold().is_some_and(|it| it.contains("no member")));
            let log = log(index);
            assert!(log.matches("wrote").count() == 1 && log.contains("with 4 members"), "{log}");
        }
    });
}
