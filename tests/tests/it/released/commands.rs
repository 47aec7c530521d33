//! Commands, flags and exit codes.

use std::process::{Command, Output};

use headcount_tests::program;

use super::{Surface, assert_none};

fn headcount(args: &[&str]) -> Output {
    let mut command = Command::new(program());
    command.args(args).env_remove("HEADCOUNT_AGENT");
    command.output().expect("the program runs")
}

/// Adds a command and its subcommands, as their help describes them.
fn describe(command: &[&str], surface: &mut Surface) {
    let help = headcount(&[command, &["--help"]].concat());
    let help = String::from_utf8(help.stdout).expect("text");
    let subject = ["headcount", &command.join(" ")].join(" ");
    let subject = subject.trim_end();
    let (mut section, mut arguments, mut option) = ("", 0, String::new());
    for line in help.lines() {
        let text = line.trim_start();
        if text.len() == line.len() && !text.is_empty() {
            section = line;
        }
        let spec = text.split("  ").next().unwrap_or_default();
        let lists_commands = section.starts_with("Commands") || section == "Other commands:";
        match section {
            _ if lists_commands && text.len() + 2 == line.len() && spec != "help" => {
                surface.add(subject, spec);
                describe(&[command, &[spec]].concat(), surface);
            }
            "Arguments:" if text.starts_with(['<', '[']) && text.len() + 2 == line.len() => {
                arguments += 1;
                surface.add(subject, format!("<{arguments}>"));
            }
            // Flags may stand under any heading.
            _ if section.ends_with(':') && text.starts_with('-') && !text.starts_with("- ") => {
                for name in spec.split(", ") {
                    let (name, value) = name.split_once(['[', ' ']).unwrap_or((name, ""));
                    option = if value.is_empty() { name.to_owned() } else { format!("{name}=") };
                    surface.add(subject, option.clone());
                    // `--plain[=<BOOL>]` does not need its value.
                    if value.starts_with('=') {
                        surface.add(subject, name);
                    }
                }
            }
            _ => {}
        }
        if let Some((_, values)) = text.split_once("[possible values: ") {
            let values = values.split(']').next().unwrap_or_default();
            values.split(", ").for_each(|value| surface.add(subject, format!("{option}{value}")));
        }
        if let Some((_, variable)) = text.split_once("[env: ") {
            surface.add(subject, format!("${}", variable.split('=').next().unwrap_or_default()));
        }
    }
}

#[test]
fn every_command_and_flag_is_still_there() {
    let mut now = Surface::default();
    describe(&[], &mut now);
    let released = now.released("commands.txt");
    assert_none("scripts use these, and they are gone or renamed", released.without(&now));
}

#[test]
fn exit_codes_mean_the_same() {
    let scenario = super::folder().join("files/scenario.toml");
    let simulation = ["sim", "run", scenario.to_str().expect("text")];
    let fails = "faults=[] duration=5s expect={max_bytes_per_node_s=1}".split(' ');
    let fails: Vec<&str> = fails.flat_map(|setting| ["--set", setting]).collect();
    for (args, code) in [
        (&simulation[..], 0),
        (&[&simulation[..], &fails].concat(), 1),
        (&["members", "--bogus"], 2),
        (&["agent", "--bind", "here"], 2),
        (&["members", "--agent", "127.0.0.1:9"], 3),
    ] {
        let ended = headcount(args);
        let problem = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(code), "headcount {}: {problem}", args.join(" "));
    }
}
