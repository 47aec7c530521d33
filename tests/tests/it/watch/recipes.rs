//! The recipes of docs/watch.md as they are printed, under a steady load: a first boot, a rolling
//! deploy, and a killed service. Once the backends serve, no request may fail.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use headcount_tests::{Host, eventually, in_namespace, program};

use super::{Running, has};

const PAGE: &str = include_str!("../../../../docs/watch.md");
const HAPROXY_RELOAD: &str = include_str!("../../../../deploy/haproxy/haproxy-reload");
const HOSTS: [(&str, &str); 4] =
    [("lb", "10.99.0.9"), ("w1", "10.99.0.1"), ("w2", "10.99.0.2"), ("w3", "10.99.0.3")];
const PROXY: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 9);

const REQUEST_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Option<Duration> = Some(Duration::from_secs(30));

/// This many answers in a row show which services get requests.
const SAMPLE: usize = 12;

/// A backend that answers with the name of its host.
const SERVICE: &str = "echo 'daemon off; master_process off; pid /run/api.pid; events {}
    http { access_log off; server { listen 8080; return 200 $hostname; } }' >/run/api.conf
    exec nginx -e stderr -c /run/api.conf";

/// The code blocks under a heading.
fn blocks(heading: &str) -> Vec<&'static str> {
    let section = PAGE.split("\n### ").find(|it| it.starts_with(heading)).expect("the section");
    let blocks = section.split("```").skip(1).step_by(2);
    blocks.map(|block| block.split_once('\n').expect("a language").1).collect()
}

/// A shell on a host. All that it starts ends with it, daemons included.
fn shell(host: &Host, script: &str) -> Command {
    let folder = program().parent().expect("a file has a folder").display();
    let mut command = host.command("unshare");
    command.args(["--pid", "--fork", "--kill-child", "sh", "-ec", script]);
    command.env("PATH", format!("{folder}:{}", std::env::var("PATH").expect("a path")));
    command.env("HEADCOUNT_PLAIN", "true").env("HEADCOUNT_SEED", PROXY.to_string());
    command
}

fn start(host: &Host, script: &str) -> Running {
    Running::start(shell(host, script).stdout(Stdio::null()))
}

/// The status line and the body.
fn get(ip: Ipv4Addr, port: u16) -> Option<(String, String)> {
    let mut stream = TcpStream::connect((ip, port)).ok()?;
    stream.set_read_timeout(TIMEOUT).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    Some((answer.lines().next()?.to_owned(), answer.split_once("\r\n\r\n")?.1.to_owned()))
}

/// The addresses of `api.internal`.
fn resolve() -> Option<Vec<Ipv4Addr>> {
    const QUERY: &[u8] = b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x03api\x08internal\0\0\x01\0\x01";
    let (socket, mut answer) = (UdpSocket::bind("0.0.0.0:0").ok()?, [0; 512]);
    socket.set_read_timeout(TIMEOUT).ok()?;
    socket.connect((PROXY, 53)).and_then(|()| socket.send(QUERY)).ok()?;
    let length = socket.recv(&mut answer).ok()?;
    // The answer repeats the query. An A record has 16 bytes, and ends with its address.
    let records = answer.get(QUERY.len()..length)?.as_chunks::<16>().0.iter();
    Some(records.map(|it| Ipv4Addr::new(it[12], it[13], it[14], it[15])).collect())
}

/// How to start a server, and how a client reaches the service through it.
struct Recipe {
    /// Prepares the host, and ends with the commands of the page.
    script: String,
    /// The file that `watch` writes.
    file: &'static str,
    is_up: fn() -> bool,
    request: fn() -> Option<(String, String)>,
}

/// `setup` does what the page asks for in prose, before its commands run.
fn proxy_recipe(heading: &str, configuration: &str, file: &'static str, setup: &str) -> Recipe {
    let [text, commands, ..] = blocks(heading)[..] else { panic!("{heading} lacks a block") };
    let folder = configuration.rsplit_once('/').expect("a path").0;
    let mounts = format!("for it in {folder} /var/log/nginx; do mount -t tmpfs tmpfs $it; done");
    Recipe {
        script: format!("{mounts}\ncat >{configuration} <<'END'\n{text}END\n{setup}{commands}"),
        file,
        is_up: || get(PROXY, 80).is_some(),
        request: || get(PROXY, 80),
    }
}

fn haproxy_recipe() -> Recipe {
    let setup = format!("cat >/etc/haproxy/reload <<'END'\n{HAPROXY_RELOAD}END\n");
    proxy_recipe("HAProxy", "/etc/haproxy/haproxy.cfg", "/etc/haproxy/api.cfg", &setup)
}

/// Runs the deploy of the page on a host. The new service listens only after `undrain`.
fn deploy(host: &Host, service: Running, ip: Ipv4Addr) -> Running {
    let script = format!("systemctl() {{ echo stop; read -r _; }}\n{}", blocks("The backends")[1]);
    let mut deploy =
        Running::start(shell(host, &script).stdin(Stdio::piped()).stdout(Stdio::piped()));
    let mut lines =
        BufReader::new(deploy.0.stdout.take().expect("piped")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line == "stop"));
    drop(service);
    eventually("the service has stopped", || get(ip, 8080).is_none());
    writeln!(deploy.0.stdin.as_ref().expect("piped")).expect("it reads");
    assert!(lines.next().is_some_and(|line| line.contains("no work until")));
    let service = start(host, SERVICE);
    assert!(deploy.0.wait().expect("a child").success());
    service
}

fn run(test: &str, server: &str, recipe: &Recipe) {
    if !has(&["nginx", server]) {
        return;
    }
    program(); // A build may need the network.
    in_namespace(test, |net| {
        let [lb, backends @ ..] = net.hosts(HOSTS);
        let _agent = start(&lb, "HEADCOUNT_SEED= headcount agent");
        let _server = start(&lb, &recipe.script);
        eventually("the server starts without backends", recipe.is_up);
        let mut services = Vec::from(backends.each_ref().map(|host| start(host, SERVICE)));
        let _agents = backends.each_ref().map(|host| start(host, blocks("The backends")[0]));
        let request = recipe.request;
        let served_by = move || request().filter(|it| it.0.contains(" 200")).map(|it| it.1);

        let answers = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::downgrade(&answers);
        thread::spawn(move || {
            while let Some(answers) = shared.upgrade() {
                thread::spawn(move || {
                    let answer = served_by();
                    answers.lock().expect("not poisoned").push(answer);
                });
                thread::sleep(REQUEST_INTERVAL);
            }
        });
        let answers = || answers.lock().expect("not poisoned").clone();
        let wait_until_served_by = |names: &[&str]| {
            let before = answers().len();
            eventually(&format!("{names:?} answer"), || {
                answers()[before..].last_chunk::<SAMPLE>().is_some_and(|last| {
                    let serves = |name: &&str| last.iter().any(|it| it.as_deref() == Some(name));
                    last.iter().all(Option::is_some) && names.iter().all(serves)
                })
            });
        };
        // One answer does not end the first boot: after a reload, the workers with the placeholder
        // still run briefly.
        wait_until_served_by(&["w1", "w2", "w3"]);
        let during_boot = answers().len();
        for (host, (_, ip)) in backends.iter().zip(&HOSTS[1..]) {
            let service = deploy(host, services.remove(0), ip.parse().expect("an address"));
            services.push(service);
        }
        wait_until_served_by(&["w1", "w2", "w3"]);

        services.pop();
        eventually("the killed service is dropped", || {
            let file = lb.command("cat").arg(recipe.file).output().expect("cat runs");
            !String::from_utf8_lossy(&file.stdout).contains(HOSTS[3].1)
        });
        wait_until_served_by(&["w1", "w2"]);
        let answers = &answers()[during_boot..];
        let failed: Vec<usize> = (0..answers.len()).filter(|it| answers[*it].is_none()).collect();
        eprintln!("{server}: {} of {} requests failed", failed.len(), answers.len());
        assert!(failed.is_empty(), "of {} requests, these failed: {failed:?}", answers.len());
    });
}

#[test]
fn the_nginx_recipe_loses_no_request() {
    let recipe = proxy_recipe("nginx", "/etc/nginx/nginx.conf", "/etc/nginx/api.servers", "");
    run("the_nginx_recipe_loses_no_request", "nginx", &recipe);
}

#[test]
fn the_haproxy_recipe_loses_no_request() {
    if !has(&["socat"]) {
        return;
    }
    let recipe = haproxy_recipe();
    run("the_haproxy_recipe_loses_no_request", "haproxy", &recipe);
}

#[test]
fn the_haproxy_recipe_confirms_each_of_several_simultaneous_reloads() {
    const RELOADS: &str = r#"
        ask() { echo 'show proc' | socat -t 10 - UNIX-CONNECT:/run/haproxy-master.sock; }
        for _ in $(seq 600); do ask | grep -q master && break; sleep 0.1; done
        for _ in 1 2 3 4 5; do reload & all="$all $!"; done
        for it in $all; do wait $it; done
        ask | grep -F ' 5 [failed: 0]'
        echo invalid >/etc/haproxy/api.cfg
        reload || code=$?
        [ "$code" = 1 ]"#;
    if !has(&["nginx", "haproxy", "socat"]) {
        return;
    }
    program(); // A build may need the network.
    in_namespace("the_haproxy_recipe_confirms_each_of_several_simultaneous_reloads", |net| {
        let [lb] = net.hosts([HOSTS[0]]);
        let recipe = haproxy_recipe();
        let (start, watch) = recipe.script.trim_end().rsplit_once('\n').expect("several lines");
        let reload = watch.split_once(" -- ").expect("a command").1;
        let script = format!("{start}\nreload() {{ timeout 60 {reload}; }}{RELOADS}");
        let output = shell(&lb, &script).output().expect("a shell");
        assert!(output.status.success(), "{output:?}");
    });
}

#[test]
fn the_dns_recipe_loses_no_request() {
    let recipe = Recipe {
        script: blocks("DNS")[0].to_owned(),
        file: "/run/api.internal.hosts",
        is_up: || TcpStream::connect((PROXY, 53)).is_ok(),
        // Like most clients, it tries the next address if one refuses.
        request: || resolve()?.into_iter().find_map(|ip| get(ip, 8080)),
    };
    run("the_dns_recipe_loses_no_request", "dnsmasq", &recipe);
}
