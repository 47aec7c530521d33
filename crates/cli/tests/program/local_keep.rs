//! `headcount local --keep`: faults over HTTP and at the prompt, and the walk through
//! `docs/simulation.md`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use headcount_tests::{
    Running, assert_refused, clear_environment, eventually, exchange, headcount, program_command,
    signal,
};
use serde_json::{Value, json};

use crate::fields::keys;

const GUIDE: &str = include_str!("../../../../docs/simulation.md");
const PROGRAM: &str = env!("CARGO_BIN_EXE_headcount");

/// A running `headcount local --keep`.
struct Local {
    process: Running,
    http: String,
    /// The command that it suggests for a node of your own.
    join: String,
}

impl Local {
    fn start(nodes: &str) -> Local {
        Local::run(&["local", "--nodes", nodes, "--steps", "converge", "--keep"])
    }

    fn run(args: &[&str]) -> Local {
        let mut command = program_command();
        // Under cargo, the suggested commands begin with `cargo run`.
        command.args(args).env_remove("CARGO").stdin(Stdio::null()).stdout(Stdio::piped());
        let mut process = Running(command.spawn().expect("the program is built"));
        let stdout = BufReader::new(process.0.stdout.as_mut().expect("piped"));
        let mut lines = stdout.lines().map(|line| line.expect("text").trim().to_owned());
        let mut find = |start| lines.find(|line| line.starts_with(start)).expect(start);
        let http = find("export HEADCOUNT_AGENT=").replace("export HEADCOUNT_AGENT=", "");
        let join = find("headcount agent ");
        Local { process, http, join }
    }

    fn request(&self, method: &str, path: &str, header: &str, body: &str) -> (u16, Value) {
        let (status, _, text) = exchange(&self.http, &self.http, method, path, header, body);
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    fn get(&self, path: &str) -> Value {
        self.request("GET", path, "", "").1
    }

    /// Carries out an action, which must succeed.
    fn act(&self, action: &str, body: Value) -> Value {
        let (status, answer) =
            self.request("POST", &format!("/local/{action}"), "", &body.to_string());
        assert_eq!(status, 200, "{answer}");
        answer
    }

    /// Waits until one node sees another one in this status.
    fn sees(&self, observer: &str, member: &str, status: &str) {
        let path = format!("/local/nodes/{observer}/v1/members/{member}");
        eventually(&format!("{path} is {status}"), || self.get(&path)["status"] == status);
    }

    /// A shell in which the `export` line has been run.
    fn shell(&self, line: &str) -> Command {
        let folder = Path::new(PROGRAM).parent().expect("a folder").display();
        let path = format!("{folder}:{}", std::env::var("PATH").expect("a path"));
        let mut shell = Command::new("sh");
        clear_environment(&mut shell)
            .args(["-c", line])
            .env("PATH", path)
            .env("HEADCOUNT_AGENT", &self.http);
        shell
    }

    /// Runs the commands of a `console` block. One that has a sample is repeated until it prints
    /// it.
    fn follow(&self, block: &str) {
        for step in block.split("\n$ ").skip(1) {
            let (line, sample) = step.split_once('\n').unwrap_or((step, ""));
            eventually(step, || {
                let ended = self.shell(line).output().expect("a shell");
                assert!(ended.status.success() || !sample.is_empty(), "{line}: {ended:?}");
                let printed = String::from_utf8(ended.stdout).expect("text");
                let mut parts = sample.trim_end().split("...");
                let rest = parts.try_fold(&*printed, |rest, part| Some(rest.split_once(part)?.1));
                ended.status.success() && rest.is_some()
            });
        }
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn the_guide_can_be_followed() {
    use headcount::{Node, NodeError};

    async fn join(seed: &str) -> Result<Node, NodeError> {
        Node::builder("local").name("mine").bind("127.0.0.1:0").seeds([seed]).start().await
    }

    if Command::new("curl").arg("--version").output().is_err() {
        return headcount_tests::skip("curl (apt install curl)");
    }
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let (guide, _) = GUIDE.split_once("\n## The simulator\n").expect("the simulator's section");
    let mut blocks = guide.split("```").skip(1).step_by(2);
    let start = blocks.next().and_then(|block| block.strip_prefix("sh\nheadcount "));
    let local = Local::run(&start.expect("the start").split_whitespace().collect::<Vec<_>>());
    let mut embedded = None;
    for block in blocks {
        if !block.starts_with("rust\n") {
            local.follow(block);
            continue;
        }
        let seed =
            local.join.split(' ').skip_while(|word| *word != "--seed").nth(1).expect("a seed");
        embedded = Some(runtime.block_on(join(seed)).expect("it starts"));
    }
    let embedded = embedded.expect("the guide embeds a node");
    eventually("the embedded node sees all", || embedded.members().live_len() == 6);
}

#[test]
fn the_suggested_node_joins_and_stays_with_the_nodes_that_no_partition_names() {
    let local = Local::start("4");
    let mut join = local.shell(&format!("exec {}", local.join));
    let _mine = Running(join.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("a shell"));
    local.sees("n1", "mine", "alive");
    local.sees("n4", "mine", "alive");
    let (status, refusal) = local.request("POST", "/local/kill", "", r#"{"nodes": ["mine"]}"#);
    assert!(status == 404 && refusal.to_string().contains("joined from outside"), "{refusal}");

    let cluster = local.act("partition", json!({"nodes": ["n3", "n4"]}));
    local.sees("n4", "mine", "failed");
    local.sees("n4", "n1", "failed");
    eventually("it loses n4", || {
        local.get("/v1/members/mine/view")["members"][4]["status"] == "failed"
    });
    // Inspection crosses the partition.
    let n4 = cluster["nodes"][3]["address"].as_str().expect("an address");
    for cluster_name in [&["--cluster", "local"][..], &[]] {
        let view = headcount(&[&["members", "--node", n4, "--json"], cluster_name].concat()).json();
        assert_eq!(view["node"], "n4");
    }
    local.act("heal", json!({}));
    local.sees("n4", "mine", "alive");
}

#[test]
fn a_paused_node_is_frozen_until_it_is_resumed_or_its_time_is_up() {
    let local = Local::start("3");
    assert_eq!(local.act("pause", json!({"nodes": ["n3"]}))["nodes"][2]["state"], "paused");
    local.sees("n1", "n3", "failed");
    // The timers of a node that is merely cut off would still run.
    eventually("it stalls", || {
        local.get("/local/nodes/n3/healthz").to_string().contains("stalled")
    });
    local.act("resume", json!({"nodes": ["n3"]}));
    local.sees("n1", "n3", "alive");

    let cluster = local.act("pause", json!({"nodes": ["n3"], "for": "300ms"}));
    assert_eq!(cluster["message"], "paused n3 for 300ms");
    eventually("the pause ends", || local.get("/local")["nodes"][2]["state"] == "running");
}

/// The cluster needs a process of its own. A child that another test is just starting would hold a
/// copy of the killed node's listener.
#[cfg(target_os = "linux")]
#[test]
fn a_killed_node_keeps_its_port_and_refuses_connections() {
    use std::io::ErrorKind;
    use std::net::{SocketAddr, TcpStream};

    let local = Local::start("2");
    let address_of = |cluster: &Value| -> SocketAddr {
        cluster["nodes"][0]["address"].as_str().expect("text").parse().expect("an address")
    };
    let address = address_of(&local.get("/local"));
    local.act("kill", json!({"nodes": ["n1"]}));

    let taken = tokio::net::TcpSocket::new_v4().expect("a socket").bind(address);
    assert_eq!(taken.expect_err("reserved").kind(), ErrorKind::AddrInUse);
    let refused = TcpStream::connect(address);
    assert_eq!(refused.expect_err("no listener").kind(), ErrorKind::ConnectionRefused);
    assert_eq!(address_of(&local.act("restart", json!({"nodes": ["n1"]}))), address);
}

#[test]
fn the_api_outlives_every_node_and_a_leave_ends_only_one() {
    let local = Local::start("2");
    assert_eq!(local.get("/v1/view")["node"], "n1");
    let cluster = local.act("kill", json!({"nodes": ["n1"]}));
    assert_eq!(keys(&cluster), ["link_fault", "message", "nodes", "views"]);
    let fields =
        ["address", "cut_from", "delay_ms", "loss_percent", "name", "side", "state", "view_id"];
    assert_eq!(keys(&cluster["nodes"][0]), fields);
    assert_eq!(local.get("/v1/view")["node"], "n2");
    local.act("power-off", json!({"nodes": ["n2"]}));
    assert_eq!(local.request("GET", "/v1/view", "", "").0, 503);
    assert_eq!(local.request("GET", "/local/nodes/n2/v1/view", "", "").0, 409);
    assert_eq!(local.request("GET", "/", "", "").0, 200);

    local.act("restart", json!({"nodes": ["n1", "n2"]}));
    assert_eq!(local.act("add", json!({}))["nodes"][2]["name"], "n3");
    eventually("three nodes have one view", || {
        let views = &local.get("/local")["views"];
        views["converged"] == true && views["groups"][0]["live"] == 3
    });
    local.act("pause", json!({"nodes": ["n2"]}));
    assert_eq!(local.request("POST", "/v1/leave", "", "").0, 200);
    eventually("n1 has stopped", || local.get("/local")["nodes"][0]["state"] == "left");
    assert_eq!(local.get("/v1/view")["node"], "n3");
    local.sees("n3", "n1", "left");
}

#[test]
fn actions_take_ranges_short_numbers_and_the_names_of_scenario_files() {
    let local = Local::start("10");
    let checks = local.get("/v1/members/n02/checks");
    assert_eq!(checks["checks"], json!([]), "{checks}");
    for (action, nodes, start) in [
        ("leave", "n5", "n05 left"),
        ("crash", "n08-n10", "killed n08-n10"),
        ("freeze", "n3-n2", "paused n02, n03"),
    ] {
        let message = local.act(action, json!({"nodes": [nodes]}))["message"].clone();
        assert!(message.as_str().is_some_and(|it| it.starts_with(start)), "{message}");
    }
    local.sees("n01", "n05", "left");
    assert_eq!(local.request("POST", "/local/kill", "", r#"{"nodes": ["n6-n11"]}"#).0, 404);
}

#[test]
fn a_refused_action_names_its_cause_and_changes_nothing() {
    let local = Local::start("2");
    for (action, body, status, hint) in [
        ("kill", r#"{"nodes": ["n1", "n9"]}"#, 404, "no node is called n9"),
        ("kill", "", 400, "name one of n1, n2"),
        ("kill", r#"{"node": "n1"}"#, 400, "unknown field"),
        ("kill", r#"{"nodes": ["n1"], "for": "1s"}"#, 400, "only pause"),
        ("pause", r#"{"nodes": ["n1"], "for": "soon"}"#, 400, "with its unit"),
        ("resume", r#"{"nodes": ["n1"]}"#, 409, "n1 is running"),
        ("heal", r#"{"nodes": ["n1"]}"#, 400, "takes no nodes"),
        ("melt", "", 404, "power-off"),
    ] {
        let (got, refusal) = local.request("POST", &format!("/local/{action}"), "", body);
        assert!(got == status && refusal["error"].to_string().contains(hint), "{got} {refusal}");
    }
    assert_eq!(local.request("GET", "/local/kill", "", "").0, 405);
    assert_eq!(local.request("POST", "/local/nodes/n1/v1/leave", "", "").0, 405);
    assert_eq!(local.get("/local")["views"]["silent"], json!([]));
}

#[test]
fn only_the_routes_of_the_local_cluster_accept_an_origin_and_only_their_own() {
    let local = Local::start("1");
    let post = |path, origin: &str| {
        let (status, answer) = local.request("POST", path, &format!("Origin: {origin}\r\n"), "");
        (status, answer["error"]["code"].clone())
    };
    let (own, refused) = (format!("http://{}", local.http), (403, json!("web_page")));
    let port = own.rsplit(':').next().expect("a port");
    assert_eq!(post("/local/heal", &own), (200, Value::Null));
    for other in [
        "http://127.0.0.1:1",
        "http://127.0.0.1",
        &format!("https://127.0.0.1:{port}"),
        &format!("http://page.example:{port}"),
        &format!("{own}0"),
        &format!("{own}\r\nOrigin: http://page.example"),
        "null",
    ] {
        assert_eq!(post("/local/add", other), refused, "{other}");
    }
    for released in ["/v1/leave", "/v1/evict", "/v1/join"] {
        assert_eq!(post(released, &own), refused, "{released}");
    }
    // After DNS rebinding, the page's origin and the host are equal.
    let (host, origin) = ("page.example", "Origin: http://page.example\r\n");
    assert_eq!(exchange(&local.http, host, "POST", "/local/add", origin, "").0, 403);
    assert_eq!(local.get("/local")["nodes"].as_array().map(Vec::len), Some(1));
}

#[test]
fn an_agent_has_neither_the_routes_nor_the_controls() {
    let agent = headcount_tests::Agent::start("a", &[]);
    assert_eq!(agent.send("POST", "/local/kill", r#"{"nodes": ["a"]}"#).0, 404);
    assert_eq!(agent.request("GET", "/page/local.js", "").0, 404);
    assert!(!agent.request("GET", "/", "").1.contains("local"));
}

#[test]
fn http_chooses_a_loopback_port() {
    let args =
        ["local", "--nodes", "1", "--steps", "converge", "--keep", "--http", "127.0.0.1:17950"];
    let mut local = Local::run(&args);
    assert_eq!((&*local.http, &local.get("/v1/view")["node"]), (args[7], &json!("n1")));
    assert!(signal("TERM", local.process.id()));
    assert_eq!(local.process.wait(), Some(0));

    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let taken = taken.local_addr().expect("bound").to_string();
    assert_refused(&["local", "--keep", "--http", &taken], &["cannot listen", "--http"]);
    assert_refused(&["local", "--keep", "--http", "0.0.0.0:0"], &["loopback"]);
    assert_refused(&["local", "--http", "127.0.0.1:0"], &["--keep"]);
}

#[test]
fn too_few_file_descriptors_are_not_blamed_on_the_address() {
    let limited = format!("ulimit -n 32 && exec {PROGRAM} local --nodes 50");
    let ended = Command::new("sh").args(["-c", &limited]).output().expect("a shell");
    let error = String::from_utf8_lossy(&ended.stderr);
    assert!(error.contains("raise the limit of open files"), "{error}");
}

/// A shell command on a terminal of its own, which util-linux provides.
struct Session {
    process: Running,
    screen: Arc<Mutex<Vec<u8>>>,
}

impl Session {
    fn start(command: &str) -> Option<Session> {
        let mut script = Command::new("script");
        script.args(["-qec", command, "/dev/null"]).env("NO_COLOR", "1").env("SHELL", "/bin/sh");
        script.env("TERM", "xterm");
        let mut process =
            Running(script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().ok()?);
        let (mut stdout, screen) = (process.0.stdout.take()?, Arc::<Mutex<Vec<u8>>>::default());
        let (shown, mut bytes) = (screen.clone(), [0; 4_096]);
        thread::spawn(move || {
            while let Ok(length @ 1..) = stdout.read(&mut bytes) {
                shown.lock().expect("no panic").extend(&bytes[..length]);
            }
        });
        Some(Session { process, screen })
    }

    fn screen(&self) -> String {
        String::from_utf8_lossy(&self.screen.lock().expect("no panic")).into_owned()
    }

    /// Types a text, and waits for another one.
    fn expect(&mut self, typed: &str, shown: &str) {
        let before = if typed.is_empty() { 0 } else { self.screen().len() };
        self.process
            .0
            .stdin
            .as_mut()
            .expect("piped")
            .write_all(typed.as_bytes())
            .expect("it reads");
        eventually(shown, || self.screen()[before..].contains(shown));
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn the_prompt_edits_and_runs_commands_and_survives_the_end_of_input() {
    let command = format!("exec {PROGRAM} local --nodes 3 --steps converge --fast --keep");
    let Some(mut session) = Session::start(&command) else {
        return headcount_tests::skip("script (apt install bsdutils)");
    };
    session.expect("", "local> ");
    session.expect("kill n3\n", ": n3 failed");
    session.expect("\x1b[A\n", "error: n3 is killed; restart it first");
    // The editor drops keys that it reads together with Ctrl-D, so these are typed until they
    // arrive.
    eventually("the next prompt", || {
        session.screen().rsplit("restart it first").next().is_some_and(|it| it.contains("local> "))
    });
    session.expect("\x04", "type quit or press Ctrl-C");
    eventually("it reads on", || {
        session.expect("?\n", "");
        session.screen().contains("For example")
    });
    session.expect("restat n3\x1b[D\x1b[D\x1b[D\x1b[Dr\n", "1 view among 3 nodes: converged");
    session.expect("nodes\n", "running");
    session.expect("\x03", "");
    assert_eq!(session.process.wait(), Some(0));
}

#[cfg(feature = "system-tests")]
#[test]
fn the_prompt_sends_no_escape_codes_to_a_dumb_terminal() {
    let job = format!("TERM=dumb {PROGRAM} local --nodes 1 --steps converge --fast --keep");
    let Some(mut session) = Session::start(&format!("{job}; echo exit=$?")) else {
        return headcount_tests::skip("script (apt install bsdutils)");
    };
    session.expect("", "local> ");
    session.expect("quit\n", "exit=0");
    assert!(!session.screen().contains('\x1b'), "{:?}", session.screen());
}

#[cfg(feature = "system-tests")]
#[test]
fn a_signal_at_the_prompt_ends_the_program_and_restores_the_terminal() {
    let job = format!("echo pid=$$; exec {PROGRAM} local --nodes 1 --steps converge --fast --keep");
    for name in ["INT", "TERM"] {
        let Some(mut session) = Session::start(&format!("sh -c '{job}'; stty -a")) else {
            return headcount_tests::skip("script (apt install bsdutils)");
        };
        session.expect("", "local> ");
        session.expect("ki", "ki");
        let screen = session.screen();
        let pid = screen.split("pid=").nth(1).and_then(|it| it.lines().next()?.trim().parse().ok());
        assert!(signal(name, pid.expect("a process id")));
        session.expect("", " icanon ");
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn a_job_in_the_background_neither_prompts_nor_reads_until_it_is_in_the_foreground() {
    let job = format!("{PROGRAM} local --nodes 1 --steps converge --fast --keep");
    let Some(mut session) = Session::start(&format!("set -m; {job} & read -r line; fg")) else {
        return headcount_tests::skip("script (apt install bsdutils)");
    };
    session.expect("", "Join a node");
    let screen = session.screen();
    let http = screen.split("HEADCOUNT_AGENT=").nth(1).and_then(|rest| rest.lines().next());
    // A process that had read from the terminal would be stopped, and could not answer.
    let ended = headcount(&["members", "--agent", http.expect("an address").trim()]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert!(!session.screen().contains("local> "), "{}", session.screen());
    session.expect("for the shell\n", "local> ");
    session.expect("quit\n", "");
    assert_eq!(session.process.wait(), Some(0));
}

#[cfg(feature = "system-tests")]
#[test]
fn the_prompt_summarizes_a_burst_of_events() {
    let command =
        format!("exec {PROGRAM} local --nodes 16 --steps converge --period 1s --fast --keep");
    let Some(mut session) = Session::start(&command) else {
        return headcount_tests::skip("script (apt install bsdutils)");
    };
    session.expect("", "local> ");
    session.expect("leave n05-n16\n", "1 view among 4 nodes");
    let screen = session.screen();
    let events = screen.lines().filter(|line| line.contains(" s  n") && line.contains(" left"));
    assert!(events.count() < 12 && screen.contains("also left: n"), "{screen}");
    session.expect("quit\n", "");
    assert_eq!(session.process.wait(), Some(0));
}

/// The prompt of a cluster of three nodes. `wrapper` is a command that starts the program.
#[cfg(feature = "system-tests")]
fn at_the_prompt(wrapper: &str, test: impl FnOnce(&mut Session)) {
    let command =
        format!("exec {wrapper} {PROGRAM} local --nodes 3 --steps converge --fast --keep");
    let Some(mut session) = Session::start(&command) else {
        return headcount_tests::skip("script (apt install bsdutils)");
    };
    session.expect("", "local> ");
    test(&mut session);
    session.expect("quit\n", "");
    assert_eq!(session.process.wait(), Some(0));
}

#[cfg(feature = "system-tests")]
#[test]
fn version_vectors_are_concurrent_in_a_partition_and_equal_after_it() {
    at_the_prompt("", |session| {
        session.expect("partition n3\n", "partitioned into 2 views");
        session.expect("tag n1 n3 v=2\n", "tagged");
        session.expect("versions\n", "concurrent");
        session.expect("versions n3\n", "member  generation");
        session.expect("heal\n", "1 view among 3 nodes: converged");
        eventually("the vectors are equal", || {
            session.expect("versions\n", "version vector");
            session.screen().contains("1 version vector among 3 nodes: equal")
        });
    });
}

#[cfg(feature = "system-tests")]
#[test]
fn the_prompt_erases_and_completes_and_keeps_a_line_while_events_arrive() {
    at_the_prompt("", |session| {
        session.expect("oops\x15pow\tn1 \x17n2\nexpl\tn2", ": n2 failed");
        assert!(session.screen().contains("powered off n2:"), "{}", session.screen());
        eventually("the line is drawn again", || {
            session
                .screen()
                .rsplit(": n2 failed")
                .next()
                .is_some_and(|it| it.contains("local> explain n2"))
        });
        session.expect("\n", "n2 has been ");
    });
}

#[cfg(feature = "system-tests")]
#[test]
fn events_arrive_after_ctrl_z_and_after_an_ambiguous_completion() {
    let job = format!("{PROGRAM} local --nodes 3 --steps converge --fast --keep");
    let Some(mut session) = Session::start(&format!("set -m; {job}; stty -a")) else {
        return headcount_tests::skip("script (apt install bsdutils)");
    };
    session.expect("", "local> ");
    session.expect("\x1apower-off n2\nkill n\t", ": n2 failed");
    session.expect("\x15quit\n", "susp = ^Z");
}

#[cfg(feature = "system-tests")]
#[test]
fn loss_and_delay_silence_a_node_until_they_are_healed() {
    for (command, link) in [("loss n3 100%\n", "100% loss"), ("delay n3 10s\n", "10s delay")] {
        at_the_prompt("", |session| {
            session.expect("health n2\n", "3 of 3 members are up");
            session.expect(command, ": n3 failed");
            session.expect("nodes\n", link);
            session.expect("heal\n", "1 view among 3 nodes: converged");
        });
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn a_cut_link_makes_its_ends_unreachable_for_each_other_until_it_is_healed() {
    at_the_prompt("", |session| {
        session.expect("doctor n2\n", "no problems found");
        session.expect("cut n1-n2 n2\n", "error: n2 is at both ends of the cut");
        session.expect("cut n1 n2\n", "partially reachable");
        session.expect("views\n", " is not reached from n");
        session.expect("nodes\n", "cut from n2");
        session.expect("heal\n", "n1-n3    up\r");
        assert!(session.screen().contains("restored all cut links"));
    });
}

#[cfg(feature = "system-tests")]
#[test]
fn the_prompt_tags_and_drains_nodes() {
    at_the_prompt("", |session| {
        session.expect("drain n2-n3\nundrain n3\n", "set n3 to serving");
        session.expect("members n2\n", "draining");
        session.expect("tag n1 a='1,2'\nmembers\n", "a=1,2");
        session.expect("kill n3\ntag n3 a=b\n", "error: n3 is killed");
    });
}

#[cfg(feature = "system-tests")]
#[test]
fn the_prompt_works_when_the_nodes_have_more_descriptors_than_select_takes() {
    let crowd = r#"bash -c 'ulimit -n 4096; for fd in {60..1023}; do eval "exec $fd</dev/null"; done; exec "$@"' -"#;
    at_the_prompt(crowd, |session| {
        for number in 4..16 {
            session.expect("add\n", &format!("added n{number} "));
        }
    });
}

#[test]
fn diff_tells_which_side_of_a_partition_has_news() {
    let local =
        Local::run(&["local", "--nodes", "2", "--steps", "converge", "--period", "2s", "--keep"]);
    let cluster = local.act("partition", json!({"nodes": ["n2"]}));
    assert_eq!(headcount(&["tag", "set", "a=b", "--agent", &local.http]).code, Some(0));
    let counter =
        local.get("/v1/members/n1/view")["versions"]["n1"]["attributes"]["counter"].as_u64();
    // Inspection crosses the partition.
    let n1 = cluster["nodes"][0]["address"].as_str().expect("an address");
    let found =
        headcount(&["diff", "n1", "n2", "--node", n1, "--cluster", "local", "--json"]).json();
    let [one, other] =
        ["one_version", "other_version"].map(|it| found[0][it]["attributes"]["counter"].as_u64());
    assert!(one >= counter && counter > other && other.is_some(), "{found}");
    let newer = if found[0]["other"]["status"] == "alive" { "one" } else { "both" };
    assert_eq!(found[0]["newer"], newer, "{found}");
}

#[test]
fn the_links_of_an_isolated_node_are_alive_and_unreachable() {
    let local = Local::start("4");
    local.act("partition", json!({"nodes": ["n1"]}));
    eventually("n1 reaches no member", || local.get("/v1/members/n2")["unreachable"] == true);
    eventually("its links say so", || {
        let links = local.get("/v1/links")["reports"][0]["links"].clone();
        (0..3).any(|it| links[it]["status"] == "alive" && links[it]["unreachable"] == true)
    });
}
