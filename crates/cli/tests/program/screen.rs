//! What the commands show on terminals of different widths.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::process::{Child, Stdio};

use headcount_tests::{Agent, eventually, headcount, program_command, signal};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

/// A pseudo-terminal with the program in it.
pub(crate) struct Terminal {
    screen: File,
    program: Child,
}

impl Terminal {
    /// Runs the program on a terminal of this size, with one more environment variable.
    pub(crate) fn run(args: &[&str], columns: u16, rows: u16, variable: (&str, &str)) -> Terminal {
        let master: OwnedFd = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("a terminal");
        grantpt(&master).and_then(|()| unlockpt(&master)).expect("it is ours");
        let size = Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
        tcsetwinsize(&master, size).expect("a size");
        let path = ptsname(&master, Vec::new()).expect("a path").into_string().expect("text");
        let end = File::options().read(true).write(true).open(path).expect("the other end");
        let copy = || end.try_clone().expect("a file");
        let mut command = program_command();
        command.args(args).env_remove("NO_COLOR").env("TERM", "xterm").env(variable.0, variable.1);
        let program = command.stdin(copy()).stdout(copy()).stderr(copy()).spawn();
        Terminal { screen: master.into(), program: program.expect("the program is built") }
    }

    /// Types a text.
    pub(crate) fn enter(&mut self, text: &str) {
        self.screen.write_all(text.as_bytes()).expect("it reads");
    }

    /// Sends the signal of Ctrl-C.
    pub(crate) fn interrupt(&self) {
        assert!(signal("INT", self.program.id()));
    }

    /// Reads until the program shows `text`, or until it ends.
    pub(crate) fn read_until(&mut self, text: &str) -> String {
        let (mut shown, mut bytes) = (Vec::new(), [0; 4_096]);
        loop {
            match self.screen.read(&mut bytes) {
                Ok(0) => break,
                Ok(count) => shown.extend(&bytes[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // Linux reports the end of a terminal as an error.
                Err(_) => break,
            }
            if !text.is_empty() && String::from_utf8_lossy(&shown).contains(text) {
                break;
            }
        }
        String::from_utf8(shown).expect("text").replace("\r\n", "\n")
    }

    /// Everything that the program shows, and its exit code.
    pub(crate) fn finish(mut self) -> (String, Option<i32>) {
        let shown = self.read_until("");
        (shown, self.program.wait().expect("a child").code())
    }
}

/// Text without colours.
fn plain(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let first = parts.next().unwrap_or_default().to_owned();
    first + &parts.map(|part| part.split_once('m').expect("a colour").1).collect::<String>()
}

#[test]
fn every_line_fits_the_terminal_with_and_without_colours() {
    let a = Agent::start("a", &["--zone", "a-zone-with-quite-a-long-name", "--tag", "role=api"]);
    let long = "a-member-with-a-name-that-takes-a-line-by-itself-".repeat(2);
    let b = Agent::start(&long, &["--seed", &a.gossip]);
    let _c = Agent::start("c", &["--seed", &a.gossip]);
    eventually("three members", || a.view()["live"] == 3);
    b.kill();
    eventually("one is down", || headcount(&["doctor", "--agent", &a.http]).code == Some(1));
    eventually("it has failed", || a.view()["failed_lately"] == 1);
    eventually("the level falls", || headcount(&["health", "--agent", &a.http]).code == Some(1));
    let commands: [&[&str]; 13] = [
        &["members"],
        &["members", "--wide"],
        &["members", "--all"],
        &["health"],
        &["doctor"],
        &["explain", &long],
        &["view", "--census"],
        &["quorum"],
        &["report"],
        &["events"],
        &["diff", "a", &long],
        &["forget", "unknown"],
        &["join", "127.0.0.1:1"],
    ];
    for (columns, rows) in [(80, 24), (200, 60)] {
        for command in commands {
            let args = [command, &["--agent", &a.http]].concat();
            let (shown, _) = Terminal::run(&args, columns, rows, ("NO_COLOR", "1")).finish();
            assert!(!shown.contains('\x1b'), "{command:?}: {shown}");
            let (coloured, _) = Terminal::run(&args, columns, rows, ("LANG", "C")).finish();
            for text in [shown, plain(&coloured)] {
                assert!(!text.is_empty(), "{command:?}");
                // A command on a line of its own is left to the terminal, so that it can be pasted.
                let is_prose =
                    |line: &&str| !line.trim_start_matches([' ', '`']).starts_with("headcount ");
                let widest = text.lines().filter(is_prose).map(|line| line.chars().count()).max();
                assert!(widest <= Some(columns.into()), "{command:?} takes {widest:?}: {text}");
            }
            let has_colours = ["members", "health", "explain", "quorum"].contains(&command[0]);
            assert!(!has_colours || coloured.contains("\x1b[31m"), "{command:?}: {coloured}");
        }
    }
}

#[test]
fn irreversible_commands_ask_for_confirmation_on_a_terminal() {
    // An empty variable leaves the default name.
    let mut agent = Agent::start_with_variables(&[("HEADCOUNT_CLUSTER", "")], "a", &[]);
    let leave = |answer: &str| {
        let args = ["leave", "--agent", &agent.http];
        let mut terminal = Terminal::run(&args, 80, 24, ("NO_COLOR", "1"));
        let question = terminal.read_until("[y/N] ");
        assert!(question.starts_with("a will leave the cluster headcount"), "{question}");
        terminal.enter(answer);
        terminal.finish()
    };
    let (said, code) = leave("\n");
    assert!(said.contains("nothing was changed") && code == Some(1), "{said}");
    assert_eq!(agent.view()["live"], 1);
    let (said, code) = leave("y\n");
    assert!(said.contains("a left; ") && code == Some(0), "{said}");
    assert_eq!(agent.process.wait(), Some(0));
}

#[test]
fn a_watched_table_follows_the_cluster_and_leaves_the_terminal_as_it_was() {
    let a = Agent::start("a", &[]);
    let args = ["members", "--watch", "--agent", &a.http];
    let mut terminal = Terminal::run(&args, 80, 24, ("NO_COLOR", "1"));
    assert!(terminal.read_until("1 member ").starts_with("\x1b[?1049h"));
    let _b = Agent::start("b", &["--seed", &a.gossip]);
    terminal.read_until("2 members");
    assert!(signal("INT", terminal.program.id()));
    let (rest, code) = terminal.finish();
    assert!(rest.ends_with("\x1b[?25h\x1b[?1049l") && code == Some(0), "{code:?}: {rest:?}");
}

#[test]
fn without_a_terminal_a_watched_table_is_a_series_of_blocks() {
    let a = Agent::start("a", &[]);
    let program = program_command()
        .args(["members", "--watch", "--agent", &a.http])
        .stdout(Stdio::piped())
        .spawn();
    let mut program = program.expect("the program is built");
    let lines = BufReader::new(program.stdout.take().expect("piped")).lines();
    // On a busy host, the agent wakes up late, which is a problem.
    let next = format!("next: headcount doctor --agent {}", a.http);
    let lines = lines.map(|line| line.expect("text")).filter(|it| *it != next);
    let lines: Vec<String> = lines.take(6).collect();
    program.kill().expect("it runs");
    program.wait().expect("a child");
    assert_eq!(lines[0], lines[3]);
    assert!(lines[1].starts_with("● a  up  ") && lines[2].is_empty(), "{lines:?}");
}

#[test]
fn help_the_demo_and_simulations_fit_80_columns_and_lose_no_word() {
    for command in [
        "--help",
        "agent --help",
        "lead -h",
        "sim --help",
        "local --steps fly",
        "local --nodes 2 --fast",
        "sim list",
        "sim run partition-heal --nodes 7",
        "sim replay partition-heal --node n2 --from 22s --to 23s",
        "sim sweep partition-heal --seeds 1..2",
        "sim compare example --b engine.detector=swim --seeds 1..2",
    ] {
        let args: Vec<&str> = command.split(' ').collect();
        let (shown, _) = Terminal::run(&args, 80, 24, ("NO_COLOR", "1")).finish();
        // Only the text after the last movement of the cursor stays in a line.
        let width = |line: &str| {
            line.rsplit(['\r', '\x1b'])
                .next()
                .map(|it| it.trim_start_matches("[J").trim_start_matches("[K").chars().count())
        };
        assert!(
            shown.lines().count() > 2 && shown.lines().all(|it| width(it) <= Some(80)),
            "{shown}"
        );
        if command.ends_with("--help") || command.contains("replay") {
            let piped = headcount(&args).stdout;
            assert!(piped.lines().any(|line| line.len() > 80), "{piped}");
            assert!(piped.split_whitespace().eq(shown.split_whitespace()), "{shown}");
        }
    }
}

#[test]
fn fifteen_scenarios_come_first_and_all_others_have_a_topic() {
    let (list, _) = Terminal::run(&["sim", "list"], 80, 24, ("NO_COLOR", "1")).finish();
    let is_title = |line: &&str| line.contains(" nodes, ") && line.trim_end().ends_with(')');
    assert_eq!(list.lines().filter(is_title).count(), 15, "{list}");
    assert!(!list.contains("Other scenarios"), "add a topic in sim/list.rs: {list}");
}

#[test]
fn a_wide_table_on_a_narrow_terminal_omits_only_empty_columns() {
    let agent = Agent::start("web-1", &["--tag", "role=db", "--tag", "version=2"]);
    let args = ["members", "--wide", "--agent", &agent.http];
    for columns in [40, 80] {
        let (shown, _) = Terminal::run(&args, columns, 24, ("NO_COLOR", "1")).finish();
        for value in [&agent.gossip, "role=db version=2", "generation: ", "this node"] {
            assert!(shown.contains(value), "{value}: {shown}");
        }
        assert!(!shown.contains("zone") && !shown.contains("round trip"), "{shown}");
    }
}
