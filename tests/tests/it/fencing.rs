//! Runs the examples of resources that refuse earlier leaders, with a real Redis and a real
//! PostgreSQL.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use headcount_tests::skip;

fn example(name: &str) -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/fencing").join(name);
    std::fs::read_to_string(file).expect("the example is there")
}

/// A server that ends with the test.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        // PostgreSQL ends its own processes on a signal that it can catch.
        let _ = Command::new("kill").arg(self.0.id().to_string()).status();
        let _ = self.0.wait();
    }
}

fn start(mut command: Command) -> Option<Server> {
    let started = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    started.ok().map(Server)
}

/// Asks until the server answers.
fn wait_for(ask: impl Fn() -> Output) {
    let begun = Instant::now();
    while !ask().status.success() {
        assert!(begun.elapsed() < Duration::from_secs(30), "the server does not answer");
        sleep(Duration::from_millis(50));
    }
}

#[test]
fn redis_refuses_an_earlier_leader() {
    let directory = tempfile::tempdir().expect("a directory");
    let socket = directory.path().join("redis");
    let mut server = Command::new("redis-server");
    server.args(["--port", "0", "--save", "", "--unixsocket"]).arg(&socket);
    let Some(_server) = start(server) else {
        return skip("Redis (apt install redis-server)");
    };
    let redis = |words: &[&str]| {
        let mut client = Command::new("redis-cli");
        client.arg("-e").arg("-s").arg(&socket).args(words).output().expect("redis-cli runs")
    };
    wait_for(|| redis(&["ping"]));
    let script = example("set.lua");
    let set = |token, value| redis(&["eval", &script, "2", "job", "job:token", token, value]);
    for (token, value, accepted) in [("5", "a", true), ("7", "b", true), ("5", "c", false)] {
        let output = set(token, value);
        assert_eq!(output.status.success(), accepted, "{token}: {output:?}");
    }
    assert_eq!(redis(&["get", "job"]).stdout, b"b\n");
}

/// A PostgreSQL of its own. It ends with the test.
struct Postgres {
    programs: PathBuf,
    data: tempfile::TempDir,
    _server: Server,
}

impl Postgres {
    fn start() -> Option<Postgres> {
        let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let Some(programs) = versions.map(|version| version.path().join("bin")).next() else {
            skip("PostgreSQL (apt install postgresql)");
            return None;
        };
        let data = tempfile::tempdir().expect("a directory");
        let owned = Command::new("chown").arg("postgres").arg(data.path()).status();
        if !owned.is_ok_and(|status| status.success()) {
            skip("root, to start PostgreSQL as the user postgres");
            return None;
        }
        let made =
            as_postgres(&programs, "initdb").args(["--no-sync", "-D"]).arg(data.path()).output();
        let made = made.expect("setpriv runs");
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        let mut server = as_postgres(&programs, "postgres");
        server.args(["-c", "listen_addresses=", "-k"]).arg(data.path()).arg("-D").arg(data.path());
        let server = start(server).expect("setpriv runs");
        let postgres = Postgres { programs, data, _server: server };
        wait_for(|| {
            let mut ask = as_postgres(&postgres.programs, "pg_isready");
            ask.arg("-h").arg(postgres.data.path()).output().expect("setpriv runs")
        });
        Some(postgres)
    }

    /// A session with these statements. They fail if they wait too long for a lock.
    fn client(&self, statements: &str) -> Client {
        let mut client = as_postgres(&self.programs, "psql");
        client
            .args(["-qAt", "-v", "ON_ERROR_STOP=1", "-d", "postgres", "-h"])
            .arg(self.data.path());
        client.env("PGOPTIONS", "-c lock_timeout=60s");
        client.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut client = Client(client.spawn().expect("psql starts"));
        client.send(statements);
        client
    }

    /// What these statements print.
    fn answer(&self, statements: &str) -> String {
        self.client(statements).answer()
    }
}

/// PostgreSQL refuses to run as root.
fn as_postgres(programs: &Path, program: &str) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]);
    command.arg(programs.join(program));
    command
}

struct Client(Child);

impl Client {
    fn send(&mut self, statements: &str) {
        let pipe = self.0.stdin.as_mut().expect("a pipe");
        writeln!(pipe, "{statements}").expect("psql reads");
    }

    /// What it prints for one statement.
    fn line(&mut self) -> String {
        let mut line = String::new();
        let output = self.0.stdout.as_mut().expect("a pipe");
        BufReader::new(output).read_line(&mut line).expect("text");
        line
    }

    fn end(self) -> Output {
        self.0.wait_with_output().expect("psql ends")
    }

    fn answer(self) -> String {
        let output = self.end();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }
}

#[test]
fn postgresql_refuses_an_earlier_leader_and_lets_a_later_one_wait() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.answer(&(example("table.sql") + "CREATE TABLE work (id serial, token bigint);"));
    let statement = |file: &str, group: &str, token: &str| {
        example(file).replace("$1", &format!("'{group}'")).replace("$2", token)
    };
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        let promote = |token| {
            let begin = format!("SET default_transaction_isolation = '{level}';");
            begin + &statement("check.sql", level, token)
        };
        let begin = |token| {
            format!("BEGIN ISOLATION LEVEL {level}; {}", statement("fence.sql", level, token))
        };
        let work = "INSERT INTO work (token) VALUES";
        assert_eq!(postgres.answer(&promote("5")), "5\n");

        let mut first = postgres.client(&begin("5"));
        assert_eq!(first.line(), "1\n", "it leads");
        let second = format!("{} {work} (5); COMMIT;", begin("5"));
        assert_eq!(postgres.answer(&second), "1\n", "it does not wait for the first one");

        let later = postgres.client(&promote("7"));
        let waiting = "SELECT 1 / count(*) FROM pg_locks WHERE NOT granted;";
        wait_for(|| postgres.client(waiting).end());
        first.send(&format!("{work} (5); COMMIT;"));
        assert_eq!(first.answer(), "");
        assert_eq!(later.answer(), "7\n");

        assert_eq!(postgres.answer(&begin("5")), "", "an earlier leader is refused");
        assert_eq!(postgres.answer(&promote("5")), "", "also if it is promoted late");
        assert_eq!(postgres.answer(&format!("{} {work} (7); COMMIT;", begin("7"))), "1\n");
        let order = postgres.answer("SELECT token FROM work ORDER BY id; TRUNCATE work;");
        assert_eq!(order, "5\n5\n7\n", "{level}");
    }
}
