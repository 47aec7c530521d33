//! Three Debian hosts, which can lose their power.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::Duration;

use headcount_tests::{
    Host, Namespace, clear_environment, eventually, in_namespace, program, skip,
};
use serde_json::Value;

const GUIDE: &str = include_str!("../../../../docs/postgres.md");

pub(super) const NAMES: [&str; 3] = ["pg1", "pg2", "pg3"];

/// The shipped lease.
pub(super) const LEASE: Duration = Duration::from_secs(5);

/// The first process of a host. It reaps orphans, and ends with its standard input.
const INIT: &str = "mount -t tmpfs tmpfs /dev/shm && ip link set eth0 up && echo up && cat; exit";

/// Stands in for the tools of the guide that would leave these hosts. `$pg1` is a process of pg1.
const TOOLS: &str = r#"
ssh() { local host=${1#root@}; nsenter -t "${!host}" -n -u -m -p env -C /run/home bash -ec "${*:2}"; }
scp() { local host=${3%:}; host=${host#root@}; cp "$1" "$2" "/proc/${!host}/root/run/home/"; }
apt-get() {
    pg_createcluster $VERSION main
    $AS_POSTGRES $BIN/pg_ctl -D $ETC -l $LOG start
    # This uses up object ids, as autovacuum does within a minute.
    $AS_POSTGRES $BIN/psql -c 'analyze pg_rewrite'
}
export -f apt-get
"#;

pub(super) fn source() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

pub(super) fn text(output: &Output) -> String {
    [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text)).concat()
}

/// The first block of commands in the guide that has these words.
pub(super) fn guide(words: &str) -> String {
    let mut blocks = GUIDE.split("```sh\n").skip(1).filter_map(|text| text.split("```").next());
    let block = blocks.find(|block| block.contains(words)).expect("the guide has the command");
    block.replace("15 main", "$VERSION main")
}

pub(super) fn others(host: usize) -> [usize; 2] {
    [(host + 1) % 3, (host + 2) % 3]
}

/// Polls less often than [`eventually`], because each check starts processes.
pub(super) fn until(what: &str, mut done: impl FnMut() -> bool) {
    eventually(what, || {
        let is_done = done();
        if !is_done {
            sleep(Duration::from_millis(250));
        }
        is_done
    });
}

/// The folder and the major version of the server: that in `HEADCOUNT_POSTGRES`, or Debian's
/// newest.
fn installation() -> Option<(PathBuf, u32)> {
    let Some(folder) = std::env::var_os("HEADCOUNT_POSTGRES").map(PathBuf::from) else {
        let debian = |version| (PathBuf::from(format!("/usr/lib/postgresql/{version}")), version);
        return (15..30).map(debian).rfind(|(folder, _)| folder.join("bin/initdb").exists());
    };
    let output = Command::new(folder.join("bin/postgres")).arg("--version").output();
    let printed = text(&output.expect("HEADCOUNT_POSTGRES is a folder with bin/postgres"));
    let version = printed.split(|it: char| !it.is_ascii_digit()).find_map(|it| it.parse().ok());
    Some((folder, version.expect("postgres prints its version")))
}

pub(super) fn with_hosts(test: &str, body: impl FnOnce(&mut Group)) {
    let has_overlay =
        std::fs::read_to_string("/proc/filesystems").is_ok_and(|all| all.contains("overlay"));
    let (Some((server, version)), true) = (installation(), has_overlay) else {
        return skip("overlayfs and PostgreSQL 15 or later (apt install postgresql)");
    };
    program(); // A build may need the network.
    in_namespace(test, |net| body(&mut Group::new(net, &server, version)));
}

pub(super) struct Group {
    hosts: [Host; 3],
    /// The parent of each running host's first process.
    power: [Option<Child>; 3],
    pub(super) version: u32,
    /// The operator's home folder.
    home: tempfile::TempDir,
}

impl Group {
    fn new(net: &Namespace, server: &Path, version: u32) -> Group {
        let hosts = net.hosts([("pg1", "10.99.0.1"), ("pg2", "10.99.0.2"), ("pg3", "10.99.0.3")]);
        let home = tempfile::tempdir().expect("a folder");
        let mut group = Group { hosts, power: [None, None, None], version, home };
        for host in 0..3 {
            let script = source().join("tests/tests/it/postgres/host.sh");
            let mut command = group.hosts[host].command(script);
            command.arg(source()).arg(program()).arg(server).arg(version.to_string());
            let output = command.output().expect("the script starts");
            assert!(output.status.success(), "{}", text(&output));
            group.power_on(host);
        }
        group
    }

    /// Runs the five commands of the guide, with these lines added to the configuration.
    pub(super) fn install(&self, settings: &str) {
        let commands = guide("headcount-postgres new");
        let [_, _, install, join, leaders] = commands.lines().collect::<Vec<_>>()[..] else {
            panic!("the guide promises five commands: {commands}");
        };
        self.hand_out_kit(settings);
        self.operator(install);
        self.operator(join);
        self.await_replicas();
        let leaders = self.operator(leaders);
        assert!(NAMES.iter().all(|name| leaders.contains(name)), "{leaders}");
        self.sql(self.primary(), "create table rows (name text primary key)");
    }

    /// The first two commands of the guide. Small WAL files make copies quick.
    pub(super) fn hand_out_kit(&self, settings: &str) {
        let commands = guide("headcount-postgres new");
        let lines: Vec<_> = commands.lines().collect();
        let edit = format!("echo 'INITDB+=\" --wal-segsize=1\"\n{settings}' >>~/kit/postgres.conf");
        self.operator(&[lines[0], &edit, lines[1]].join("\n"));
    }

    fn power_on(&mut self, host: usize) {
        let mut command = self.hosts[host].command("unshare");
        command.args(["--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c", INIT]);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let child = self.power[host].insert(child.expect("unshare runs"));
        let line = BufReader::new(child.stdout.take().expect("piped")).lines().next();
        assert_eq!(line.and_then(Result::ok).as_deref(), Some("up"));
    }

    /// Starts a host with the disks that it had.
    pub(super) fn boot(&mut self, host: usize) {
        self.boot_agent(host);
        self.run(host, "systemctl start headcount-postgres");
    }

    /// Boots a host and starts its agent, but not its database.
    pub(super) fn boot_agent(&mut self, host: usize) {
        self.power_on(host);
        self.run(host, "rm -f /run/postgresql/{*,.s.*}; systemctl start headcount");
    }

    /// Cuts a host's power: its agent does not leave, and peers see no connection close.
    pub(super) fn kill(&mut self, host: usize) {
        if let Some(mut child) = self.power[host].take() {
            let _ = self.hosts[host].command("ip").args(["link", "set", "eth0", "down"]).status();
            // This closes the input of the first process, and all others end with that.
            let _ = child.wait();
        }
    }

    fn shell(&self, host: usize, script: &str) -> Command {
        let version = self.version;
        let mut command = self.hosts[host].command("bash");
        clear_environment(&mut command).arg("-ec").arg(format!("{TOOLS}{script}")).envs([
            ("PATH", "/usr/local/bin:/run/tools:/usr/sbin:/usr/bin:/sbin:/bin"),
            ("HOME", "/run/home"),
            ("LANG", "C.UTF-8"),
            ("PGHOST", "/var/run/postgresql"),
            ("AS_POSTGRES", "setpriv --reuid postgres --regid postgres --init-groups"),
            ("VERSION", &version.to_string()),
            ("BIN", &format!("/usr/lib/postgresql/{version}/bin")),
            ("ETC", &format!("/etc/postgresql/{version}/main")),
            ("DATA", &format!("/var/lib/postgresql/{version}/main")),
            ("LOG", &format!("/var/log/postgresql/postgresql-{version}-main.log")),
        ]);
        for (name, power) in NAMES.iter().zip(&self.power) {
            let Some(id) = power.as_ref().map(Child::id) else { continue };
            let child = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children"));
            command.env(name, child.unwrap_or_default().trim());
        }
        command
    }

    /// Runs a script in the repository. It reaches the agent of pg1, and all hosts by `ssh`.
    pub(super) fn operator(&self, script: &str) -> String {
        let mut shell = self.shell(0, &format!("cd /run/source\n{script}"));
        let output = shell.env("HOME", self.home.path()).output().expect("bash runs");
        assert!(output.status.success(), "{script}: {}", text(&output));
        text(&output)
    }

    /// Runs a script on a host, as root. Returns all that it printed.
    pub(super) fn attempt(&self, host: usize, script: &str) -> Result<String, String> {
        let mut shell = self.shell(host, &format!("ssh {} \"$0\"", NAMES[host]));
        let output = shell.arg(script).output().expect("bash runs");
        let printed = text(&output).trim().to_owned();
        if output.status.success() { Ok(printed) } else { Err(printed) }
    }

    pub(super) fn run(&self, host: usize, script: &str) -> String {
        self.attempt(host, script).unwrap_or_else(|problem| panic!("{script}: {problem}"))
    }

    pub(super) fn query(&self, host: usize, statement: &str) -> Result<String, String> {
        self.attempt(host, &format!("timeout 60 $AS_POSTGRES $BIN/psql -XAtqc \"{statement}\""))
    }

    pub(super) fn sql(&self, host: usize, statement: &str) -> String {
        self.query(host, statement).unwrap_or_else(|problem| panic!("{statement}: {problem}"))
    }

    pub(super) fn holds(&self, host: usize, condition: &str) -> bool {
        self.query(host, &format!("select {condition}")).as_deref() == Ok("t")
    }

    pub(super) fn has(&self, host: usize, row: &str) -> bool {
        self.holds(host, &format!("'{row}' in (table rows)"))
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..3).filter(|host| self.power[*host].is_some())
    }

    pub(super) fn find_primary(&self) -> Option<usize> {
        self.running().find(|host| {
            self.attempt(*host, "test ! -e $DATA/standby.signal").is_ok()
                && self.holds(*host, "not pg_is_in_recovery()")
        })
    }

    pub(super) fn primary(&self) -> usize {
        let mut primary = None;
        until("there is a primary", || {
            primary = self.find_primary();
            primary.is_some()
        });
        primary.expect("a primary")
    }

    /// Returns the host that has acknowledged the row.
    pub(super) fn write(&self, row: &str) -> usize {
        let insert = format!(
            "insert into rows values ('{row}') on conflict (name) do update set name = '{row}'"
        );
        let mut primary = 0;
        until(&format!("a primary accepts {row}"), || {
            primary = self.primary();
            self.query(primary, &insert).is_ok()
        });
        primary
    }

    /// Kills the primary's host just after a row that no replica gets. Returns that host.
    pub(super) fn diverge(&mut self, row: &str) -> usize {
        let primary = self.primary();
        let drop = "add table ip cut; add chain ip cut out { type filter hook output priority 0; }; \
                    add rule ip cut out tcp sport 5432 drop";
        self.run(primary, &format!("nft '{drop}'"));
        self.sql(
            primary,
            &format!("set synchronous_commit = local; insert into rows values ('{row}')"),
        );
        self.kill(primary);
        let healed = self.shell(primary, "nft delete table ip cut").status();
        assert!(healed.expect("bash runs").success());
        primary
    }

    /// The group in the view of a host.
    pub(super) fn view(&self, host: usize) -> Value {
        let output = self.hosts[host].headcount(&["leaders", "--groups", "--json"]);
        serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default()[0].clone()
    }

    pub(super) fn stands(&self, seen_by: usize, host: usize) -> bool {
        let view = self.view(seen_by);
        let mut members = view["members"].as_array().into_iter().flatten();
        members.any(|it| it["member"] == NAMES[host] && it["stands"] == true)
    }

    /// Waits until both replicas stream, and could lead. Returns the primary.
    pub(super) fn await_replicas(&self) -> usize {
        let mut primary = 0;
        until("both replicas could lead", || {
            primary = self.primary();
            self.holds(primary, "count(*) = 2 from pg_stat_replication where state = 'streaming'")
                && others(primary).iter().all(|it| self.stands(primary, *it) && self.stands(0, *it))
        });
        primary
    }

    /// Asserts that `host` has reported its WAL position, and does not become the leader without
    /// `absent`.
    pub(super) fn assert_waits(&self, host: usize, absent: usize, lease: Duration) {
        until("the group says whom it waits for", || {
            let view = self.view(host);
            let names = |host: usize| {
                view["waits_for"].as_array().is_some_and(|all| all.contains(&NAMES[host].into()))
            };
            names(absent) && !names(host)
        });
        // An asynchronous group would go on after half a lease.
        sleep(lease * 3 / 5);
        assert_eq!(self.find_primary(), None);
    }

    pub(super) fn log(&self, host: usize) -> String {
        self.run(host, "cat /var/log/headcount-postgres.log")
    }

    pub(super) fn await_log(&self, host: usize, words: &str) {
        until(&format!("{} logs {words}", NAMES[host]), || self.log(host).contains(words));
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let logs = "hostname; headcount leaders || true; tail -n 30 /var/log/*.log $LOG";
        for host in (0..3).filter(|_| std::thread::panicking()) {
            if let Ok(output) = self.shell(host, logs).output() {
                eprintln!("{}", text(&output));
            }
        }
        (0..3).for_each(|host| self.kill(host));
    }
}
