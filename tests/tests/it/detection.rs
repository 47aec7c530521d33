//! Failure detection with agent processes that are killed or paused, without fast crash detection.
//!
//! The tests print detection times but do not check them. To measure with a release build and 50
//! agents:
//!
//! ```console
//! $ cargo build --release
//! $ HEADCOUNT_THOROUGH=1 cargo test --release -p headcount-tests --features system-tests \
//!       --test it detection -- --nocapture --test-threads 1
//! ```

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use headcount_tests::{Agent, HANG_TIMEOUT, eventually, request};
use headcount_tiers::{runs, thorough};

const NO_WILL: &[&str] = &["--will", "off"];

/// Starts agents with the default detection time of 5 s, and waits until each knows all others.
fn cluster() -> Vec<Agent> {
    let count = if thorough() { 50 } else { 8 };
    let mut agents = vec![Agent::start_with("n0", &[], NO_WILL)];
    for index in 1..count {
        let seed = agents[0].gossip.clone();
        agents.push(Agent::start_with(&format!("n{index}"), &[&seed], NO_WILL));
    }
    for agent in &agents {
        eventually("all are members everywhere", || agent.members().len() == count);
    }
    // After a join, each agent opens one stream to each member it observes, two per period.
    Agent::await_probes(&agents, 6);
    agents
}

/// Time from `since` until each agent logged that `name` failed. Leaves out agents that did not.
fn detection_times(agents: &[Agent], name: &str, since: SystemTime) -> Vec<Duration> {
    let failed = |agent: &Agent| {
        let mut events = agent.events().into_iter();
        let first =
            events.find(|(at, event, member)| event == "failed" && member == name && *at >= since);
        first.and_then(|(at, _, _)| at.duration_since(since).ok())
    };
    agents.iter().filter_map(failed).collect()
}

#[expect(clippy::print_stdout, reason = "the test measures these times")]
fn print(what: &str, mut times: Vec<Duration>) {
    times.sort();
    let quantile = |share: f64| times[((times.len() - 1) as f64 * share) as usize].as_secs_f64();
    let [median, p99, max] = [0.5, 0.99, 1.0].map(quantile);
    println!("{what}: median {median:.2} s, p99 {p99:.2} s, max {max:.2} s");
}

/// Kills the last agent. Returns the time until the last of the others has detected it.
fn kill_last(agents: &mut Vec<Agent>) -> Duration {
    let killed = SystemTime::now();
    agents.pop().expect("an agent").kill();
    let name = format!("n{}", agents.len());
    eventually("all agents detect the failure", || {
        detection_times(agents, &name, killed).len() == agents.len()
    });
    detection_times(agents, &name, killed).into_iter().max().expect("some agents")
}

/// Starts the killed agent again, and waits until all agents know it.
fn restart_last(agents: &mut Vec<Agent>) {
    let seed = agents[0].gossip.clone();
    agents.push(Agent::start_with(&format!("n{}", agents.len()), &[&seed], NO_WILL));
    let alive = |agent: &Agent| agent.members().iter().filter(|m| m.1 == "alive").count();
    eventually("it is back", || agents.iter().all(|agent| alive(agent) == agents.len()));
    Agent::await_probes(agents, 6);
}

#[test]
fn all_agents_detect_a_killed_agent_and_no_other_failure() {
    let mut agents = cluster();
    let mut times = vec![kill_last(&mut agents)];
    for _ in 1..runs(2, 30) {
        restart_last(&mut agents);
        times.push(kill_last(&mut agents));
    }
    print("kill until the last agent detects it", times);
    let name = format!("n{}", agents.len());
    for agent in &agents {
        let false_failure =
            agent.events().into_iter().find(|(_, event, of)| event == "failed" && *of != name);
        assert_eq!(false_failure, None);
    }
}

/// Clients of one agent: 100 ask for its view each second, 90 read its events, and ten asked for
/// events but never read them.
struct Clients {
    stop: Arc<AtomicBool>,
    polling: Vec<JoinHandle<()>>,
    /// Each returns the number of failures that it read.
    reading: Vec<(TcpStream, JoinHandle<usize>)>,
    failures_read: Arc<AtomicUsize>,
    _stalled: Vec<TcpStream>,
}

impl Clients {
    fn of(agent: &Agent) -> Clients {
        let stop = Arc::new(AtomicBool::new(false));
        let poll = |_| {
            let (http, stop) = (agent.http.clone(), Arc::clone(&stop));
            std::thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    assert_eq!(request(&http, "GET", "/v1/view", "").0, 200);
                    std::thread::sleep(Duration::from_secs(1));
                }
            })
        };
        let ask = |_| {
            let mut stream = TcpStream::connect(&agent.http).expect("it listens");
            let get = "GET /v1/events HTTP/1.1\r\nHost: localhost\r\n\r\n";
            stream.write_all(get.as_bytes()).expect("it reads");
            stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("a positive time");
            stream
        };
        let failures_read = Arc::new(AtomicUsize::new(0));
        let read = |stream: TcpStream| {
            let lines = BufReader::new(stream.try_clone().expect("a handle")).lines();
            let mut lines = lines.map_while(Result::ok);
            // A failure before the snapshot would not arrive as an event.
            assert!(lines.any(|line| line == "event: snapshot"), "the agent sends no snapshot");
            let failures = lines.filter(|line| line == "event: failed");
            let total = Arc::clone(&failures_read);
            let failures = failures.inspect(move |_| _ = total.fetch_add(1, Ordering::Relaxed));
            (stream, std::thread::spawn(move || failures.count()))
        };
        let polling = (0..100).map(poll).collect();
        let reading = (0..90).map(ask).map(read).collect();
        Clients { stop, polling, reading, failures_read, _stalled: (0..10).map(ask).collect() }
    }

    /// Ends all clients, once the readers have seen a failure. Returns how many failures each
    /// reader saw.
    fn stop(self) -> Vec<usize> {
        eventually("the readers see the failure", || {
            self.failures_read.load(Ordering::Relaxed) >= self.reading.len()
        });
        self.stop.store(true, Ordering::Relaxed);
        self.polling.into_iter().for_each(|thread| thread.join().expect("all answers were good"));
        let end = |(stream, thread): (TcpStream, JoinHandle<usize>)| {
            stream.shutdown(Shutdown::Both).expect("it is open");
            thread.join().expect("it reads lines")
        };
        self.reading.into_iter().map(end).collect()
    }
}

#[test]
fn two_hundred_clients_of_an_agent_do_not_keep_it_from_detecting_failures() {
    let mut agents = cluster();
    let (mut alone, mut with_clients) = (Vec::new(), Vec::new());
    for _ in 0..runs(1, 30) {
        alone.push(kill_last(&mut agents));
        restart_last(&mut agents);
        let clients = Clients::of(&agents[0]);
        with_clients.push(kill_last(&mut agents));
        assert!(clients.stop().iter().all(|failures| *failures == 1));
        restart_last(&mut agents);
    }
    print("without clients", alone);
    print("with 200 clients", with_clients);
    for agent in &agents {
        let failed = agent.events().into_iter().filter(|(_, event, _)| event == "failed");
        assert!(failed.count() as u64 <= 2 * runs(1, 30), "a false failure");
    }
}

#[test]
fn a_paused_agent_fails_only_after_the_detection_time() {
    let agents = cluster();
    let (paused, others) = agents.split_last().expect("some agents");
    let name = format!("n{}", others.len());
    for _ in 0..runs(2, 30) {
        paused.signal("STOP");
        std::thread::sleep(Duration::from_millis(3_500));
        paused.signal("CONT");
        Agent::await_probes(&agents, 3);
    }
    for agent in &agents {
        let failed = agent.events().into_iter().find(|(_, event, _)| event == "failed");
        assert_eq!(failed, None, "a pause of 3.5 s is 1.5 periods shorter than the detection time");
    }
    let stopped = SystemTime::now();
    paused.signal("STOP");
    eventually("all agents detect the failure", || {
        detection_times(others, &name, stopped).len() == others.len()
    });
    print("pause until each agent detects it", detection_times(others, &name, stopped));
    paused.signal("CONT");
    eventually("it is back", || {
        others.iter().all(|agent| agent.members().iter().all(|member| member.1 == "alive"))
    });
}
