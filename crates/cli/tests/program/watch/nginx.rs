//! nginx under load in front of three services. The agents, their checks and the watcher have the
//! default settings.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use headcount_tests::{HANG_TIMEOUT, Running, eventually, program_command, signal, skip};

use super::Folder;

/// Host N has these ports plus N. Host 0 runs the proxy.
const SERVICE_PORT: usize = 27_960;
const GOSSIP_PORT: usize = 27_970;

const CLIENTS: usize = 2;
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);

/// This many answers in a row show which services get requests.
const SAMPLE: usize = 30;

/// Without retries, so that every request to a stopped service is lost.
const PROXY: &str = "daemon off; user root; pid proxy.pid; events {}
    http {
        access_log off;
        upstream api { include api.servers; }
        server {
            listen unix:proxy.sock;
            location / { proxy_pass http://api; proxy_next_upstream off; proxy_read_timeout 5s; }
        }
    }";

struct Site {
    folder: Folder,
    /// For each request, the service that has answered it.
    answers: Arc<Mutex<Vec<Option<usize>>>>,
}

/// The master process of nginx, which must end its workers.
struct Proxy(Running);

impl Drop for Proxy {
    fn drop(&mut self) {
        signal("TERM", self.0.id());
        self.0.wait();
    }
}

impl Site {
    fn nginx(&self, name: &str, configuration: &str) -> Running {
        let file = format!("{name}.conf");
        self.folder.write(&file, configuration);
        let mut command = Command::new("nginx");
        command.args(["-e", "stderr", "-p", ".", "-c", &file]);
        self.folder.spawn(name, &mut command).expect("nginx runs")
    }

    /// A service in a single process, which answers with the number of its host.
    fn service(&self, host: usize) -> Running {
        let port = SERVICE_PORT + host;
        self.folder.write(&format!("checks{host}"), "");
        let configuration = format!(
            "daemon off; master_process off; pid service{host}.pid; events {{}}
             http {{ access_log off; server {{
                 listen 127.0.0.1:{port};
                 location / {{ return 200 {host}; }}
                 location /health {{ access_log checks{host}; return 200; }}
             }} }}"
        );
        let service = self.nginx(&format!("service{host}"), &configuration);
        eventually("the service listens", || {
            std::net::TcpStream::connect(format!("127.0.0.1:{port}")).is_ok()
        });
        service
    }

    fn agent(&self, host: usize) -> Running {
        let (service, gossip) = (SERVICE_PORT + host, GOSSIP_PORT + host);
        let mut flags = format!(
            "agent --name n{host} --bind 127.0.0.1:{gossip} --http off --state state{host} --socket {}",
            socket(host)
        );
        if host != 1 {
            flags += &format!(" --seed 127.0.0.1:{}", GOSSIP_PORT + 1);
        }
        if host != 0 {
            flags += &format!(" --tag http=:{service} --check http://127.0.0.1:{service}/health");
        }
        let name = format!("agent{host}");
        self.folder.write(&format!("{name}.out"), "");
        let agent =
            self.folder.spawn(&name, program_command().args(flags.split(' '))).expect("built");
        self.folder.wait_for(&format!("{name}.out"), "listening");
        agent
    }

    fn watcher(&self) -> Running {
        let flags = "--serving --address-tag http --template nginx --write api.servers";
        self.folder.watch(flags, "nginx -e stderr -p . -c proxy.conf -s reload")
    }

    /// Runs a command of the program on a host, and returns its output.
    fn run(&self, host: usize, line: &str) -> String {
        let mut command = program_command();
        command.args(line.split(' ')).args(["--agent", &format!("unix:{}", socket(host))]);
        let output = command.current_dir(&self.folder.0).output().expect("built");
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    /// Starts clients that run until the site is dropped.
    fn start_load(&self) {
        for _ in 0..CLIENTS {
            let (answers, socket) = (Arc::downgrade(&self.answers), self.folder.path("proxy.sock"));
            thread::spawn(move || {
                while let Some(answers) = answers.upgrade() {
                    let answer = request(&socket);
                    answers.lock().expect("not poisoned").push(answer);
                    drop(answers);
                    thread::sleep(REQUEST_INTERVAL);
                }
            });
        }
    }

    fn answers(&self) -> Vec<Option<usize>> {
        self.answers.lock().expect("not poisoned").clone()
    }

    fn lists(&self, hosts: &[usize]) -> bool {
        let lines = hosts.iter().map(|host| format!("server 127.0.0.1:{};", SERVICE_PORT + host));
        self.folder.read("api.servers").lines().skip(1).eq(lines)
    }

    /// Waits until the file lists exactly these hosts, and exactly they answer all new requests.
    fn wait_until_served_by(&self, hosts: &[usize]) {
        eventually(&format!("the file lists {hosts:?}"), || self.lists(hosts));
        let before = self.answers().len();
        eventually(&format!("{hosts:?} answer"), || {
            let answers = self.answers();
            answers[before..].last_chunk::<SAMPLE>().is_some_and(|last| {
                hosts.iter().all(|host| last.contains(&Some(*host)))
                    && last.iter().all(|answer| answer.is_some_and(|host| hosts.contains(&host)))
            })
        });
    }
}

fn socket(host: usize) -> String {
    if host == 0 { "agent.sock".to_owned() } else { format!("agent{host}.sock") }
}

fn request(socket: &Path) -> Option<usize> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(HANG_TIMEOUT)).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    answer.strip_prefix("HTTP/1.1 200")?.split_once("\r\n\r\n")?.1.parse().ok()
}

#[test]
fn nginx_follows_its_services_through_drains_restarts_and_failures() {
    if Command::new("nginx").arg("-v").output().is_err() {
        return skip("nginx (apt install nginx)");
    }
    let site = Site { folder: Folder::new(), answers: Arc::default() };
    let [service1, service2, service3] = [1, 2, 3].map(|host| site.service(host));
    let [_agent1, agent2, mut agent3, agent0] = [1, 2, 3, 0].map(|host| site.agent(host));
    let watcher = site.watcher();
    eventually("the file lists all", || site.lists(&[1, 2, 3]));
    let proxy = Proxy(site.nginx("proxy", PROXY));
    eventually("the proxy answers", || request(&site.folder.path("proxy.sock")).is_some());
    site.start_load();
    site.wait_until_served_by(&[1, 2, 3]);

    // A drain and a reboot. The service is healthy afterwards, and still gets no requests.
    site.run(3, "drain --persist");
    site.wait_until_served_by(&[1, 2]);
    eventually("the workers with the old list have finished", || {
        headcount_tests::children(proxy.0.id()).len() == 1
    });
    let drained_at = site.answers().len();
    drop(service3);
    assert!(signal("TERM", agent3.id()) && agent3.wait() == Some(0));
    let (_service3, _agent3) = (site.service(3), site.agent(3));
    site.folder.wait_for("checks3", " 200 ");
    eventually("host 3 is back", || site.run(0, "members --status up --json").contains(":27963"));
    site.wait_until_served_by(&[1, 2]);
    assert!(!site.answers()[drained_at..].contains(&Some(3)));

    // A change while the watcher is down.
    drop(watcher);
    site.run(3, "undrain");
    let _watcher = site.watcher();
    site.wait_until_served_by(&[1, 2, 3]);

    // A change while the agent of the proxy is down.
    drop(agent0);
    site.run(3, "drain");
    site.wait_until_served_by(&[1, 2, 3]);
    let _agent0 = site.agent(0);
    site.wait_until_served_by(&[1, 2]);
    site.run(3, "undrain");
    site.wait_until_served_by(&[1, 2, 3]);
    let answers = site.answers();
    assert_eq!(answers.iter().filter(|it| it.is_none()).count(), 0, "lost of {}", answers.len());

    // A dead host, which falls silent without closing a connection.
    assert!(signal("STOP", agent2.id()) && signal("STOP", service2.id()));
    // At the same time a killed service, because the default checks take up to 30 s to fail.
    drop(service1);
    eventually("the dead host is removed", || site.lists(&[1, 3]) || site.lists(&[3]));
    site.wait_until_served_by(&[3]);
    assert!(site.run(0, "members --status up --json").contains(":27961"), "host 1 itself is up");
}
