//! The example `workers` as real processes, with the default settings.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use headcount_tests::{Running, eventually, example, in_namespace, request, signal};

struct Worker {
    process: Running,
    output: PathBuf,
    log: PathBuf,
}

impl Worker {
    fn start(program: &Path, folder: &Path, name: &str, ip: &str) -> Worker {
        let [output, log] = ["out", "log"].map(|kind| folder.join(name).with_extension(kind));
        let mut command = Command::new(program);
        command.args([name, &format!("{ip}:7946"), &format!("{ip}:8080")]);
        command.env_remove("HEADCOUNT_TICKET").current_dir(folder);
        command.stdout(File::create(&output).expect("a file"));
        command.stderr(File::create(&log).expect("a file"));
        Worker { process: Running(command.spawn().expect("it starts")), output, log }
    }

    /// The number and the key of each step so far.
    fn steps(&self) -> Vec<(u64, String)> {
        let text = std::fs::read_to_string(&self.output).expect("its output");
        let step = |line: &str| {
            let (key, rest) = line.strip_suffix('\n')?.split_once(": step ")?;
            Some((rest.split_once(' ')?.0.parse().ok()?, key.to_owned()))
        };
        text.split_inclusive('\n').filter_map(step).collect()
    }

    /// The keys of the steps after the first `skipped`.
    fn keys_after(&self, skipped: usize) -> BTreeSet<String> {
        self.steps().into_iter().skip(skipped).map(|(_, key)| key).collect()
    }

    fn has_logged(&self, text: &str) -> bool {
        std::fs::read_to_string(&self.log).expect("its log").contains(text)
    }
}

#[test]
fn no_job_is_polled_again_after_a_sigstop() {
    let program = example("headcount", "workers");
    in_namespace("no_job_is_polled_again_after_a_sigstop", |net| {
        let folder = tempfile::tempdir().expect("a folder");
        let [mut a, b, c] = [("a", 1), ("b", 2), ("c", 3)].map(|(name, host)| {
            let worker = Worker::start(&program, folder.path(), name, &format!("127.0.0.{host}"));
            let http = format!("127.0.0.{host}:8080");
            eventually("it is ready", || {
                TcpStream::connect(&http).is_ok() && request(&http, "GET", "/ready", "").0 == 200
            });
            worker
        });
        for number in 0..12 {
            assert_eq!(
                request("127.0.0.1:8080", "PUT", &format!("/jobs/job-{number}"), "x").0,
                200
            );
        }
        eventually("the jobs of c go on", || c.steps().iter().any(|(number, _)| *number == 2));
        // Every job then waits for its next step.
        std::thread::sleep(Duration::from_secs(1));

        assert!(signal("STOP", c.process.id()));
        let [of_a, of_b, of_c] = [&a, &b, &c].map(|worker| worker.steps().len());
        std::thread::sleep(Duration::from_secs(20));
        assert_eq!((&a.keys_after(of_a) | &b.keys_after(of_b)).len(), 12);
        assert!(signal("CONT", c.process.id()));
        eventually("c has its keys again", || c.keys_after(of_c) == c.keys_after(0));
        let mut seen = BTreeSet::new();
        for (number, key) in c.steps().split_off(of_c) {
            assert!(!seen.insert(key.clone()) || number == 1, "{key} has taken step {number}");
        }

        assert!(signal("TERM", a.process.id()));
        assert_eq!(a.process.wait(), Some(0));
        net.partition(&["127.0.0.2"], &["127.0.0.3"]);
        eventually("b says why it runs nothing", || b.has_logged("owns no key"));
    });
}

#[test]
fn the_example_has_at_most_120_lines() {
    assert!(include_str!("../../../crates/node/examples/workers.rs").lines().count() <= 120);
}
