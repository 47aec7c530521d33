//! The prompt of a running local cluster.

use std::pin::pin;
use std::time::Duration;

use headcount::text::escape_controls;
use tokio::time::{MissedTickBehavior, interval};

use crate::failure::Failure;
use crate::local::action::{Action, Verb};
use crate::local::commentary::Commentary;
use crate::local::keyboard::{self, Keyboard};
use crate::local::network::FIRST_SIDE;
use crate::local::screen::paint;
use crate::local::shared::SharedCluster;
use crate::show::table::aligned;
use crate::show::terminal::Terminal;
use crate::{input, output};

/// Interval between two looks at the cluster.
const LOOK_EVERY: Duration = Duration::from_millis(100);

const HELP: &str = "\
kill NODE...              ends the process, as kill -9 does; also: crash
power-off NODE...         turns the host off: nothing answers
pause NODE... [DURATION]  stops the process, as SIGSTOP does; also: freeze
resume NODE...            lets a paused process continue
leave NODE...             leaves the cluster gracefully, and ends the process
restart NODE...           starts a new process with the same name
add                       starts one more node
partition NODE...         separates these nodes from all others
heal                      ends all partitions
views                     shows who sees whom
nodes                     lists the nodes, with their states and addresses
quit                      stops the cluster, as Ctrl-C does
For example: kill n5, pause n3 2s, partition n1 n3-n5";

/// A typed line.
#[derive(Debug, PartialEq, Eq)]
enum Command {
    Nothing,
    Act(Action),
    Views,
    Nodes,
    Help,
    Quit,
}

impl Command {
    fn parse(line: &str) -> Result<Command, String> {
        let line = line.trim().replacen("power off", "power-off", 1);
        let mut words = line.split([' ', '\t', ',']).filter(|word| !word.is_empty());
        let verb = match words.next() {
            None => return Ok(Command::Nothing),
            Some("views" | "view") => return Ok(Command::Views),
            Some("nodes") => return Ok(Command::Nodes),
            Some("help" | "?") => return Ok(Command::Help),
            Some("quit" | "exit") => return Ok(Command::Quit),
            Some(word) => Verb::named(word).ok_or_else(|| {
                format!("{} is not a command; type help for a list", escape_controls(word))
            })?,
        };
        let mut nodes: Vec<String> = words.map(str::to_owned).collect();
        // No name of a node begins with a digit.
        let is_duration = |word: &mut String| word.starts_with(|c: char| c.is_ascii_digit());
        let duration = if verb == Verb::Pause { nodes.pop_if(is_duration) } else { None };
        let duration = duration.as_deref().map(input::duration).transpose()?;
        Ok(Command::Act(Action { verb, nodes, duration }))
    }
}

/// Runs typed commands, and shows how the cluster reacts. Returns when the user types `quit`.
///
/// # Errors
/// The terminal cannot be used.
pub(crate) async fn run(cluster: &SharedCluster) -> Result<(), Failure> {
    let unusable = |error| Failure::input("terminal", error);
    let keyboard = Keyboard::open().await.map_err(unusable)?;
    let mut commentary = Commentary::new(&*cluster.lock().await);
    let mut actions = cluster.actions();
    let mut looks = interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    output::line("Type a command, such as kill, partition or help.")?;
    let mut line = pin!(keyboard.line());
    loop {
        tokio::select! {
            biased;
            typed = &mut line => {
                let reply = match Command::parse(&typed.map_err(unusable)?) {
                    Ok(Command::Quit) => return Ok(()),
                    Ok(command) => execute(command, cluster).await,
                    Err(problem) => format!("error: {problem}"),
                };
                actions.mark_unchanged();
                if !reply.is_empty() {
                    output::line(&reply)?;
                }
                line.set(keyboard.line());
            }
            Ok(()) = actions.changed() => {
                let message = actions.borrow().message.clone();
                print_above_prompt(&[message])?;
            }
            _ = looks.tick() => {
                let cluster = cluster.lock().await;
                let lines = commentary.news(&cluster, actions.borrow().at);
                drop(cluster);
                print_above_prompt(&lines)?;
            }
        }
    }
}

async fn execute(command: Command, cluster: &SharedCluster) -> String {
    match command {
        Command::Nothing | Command::Quit => String::new(),
        Command::Help => HELP.to_owned(),
        Command::Views => cluster.lock().await.views().text(&Terminal::now()),
        Command::Act(action) => match cluster.perform(action).await {
            Ok(message) => message,
            Err(refusal) => format!("error: {}", refusal.error),
        },
        Command::Nodes => {
            let cluster = cluster.lock().await;
            let rows = cluster.slots().iter().enumerate().map(|(host, slot)| {
                let side = cluster.network().hosts().side(host);
                let side = if side == FIRST_SIDE { String::new() } else { side.to_string() };
                let state = slot.state.words().to_owned();
                vec![slot.name.clone(), state, slot.address.to_string(), side]
            });
            aligned(["node", "state", "address", "partition"].map(str::to_owned).to_vec(), rows)
        }
    }
}

/// Inserts lines above the prompt, so that half a command stays as the user has typed it.
fn print_above_prompt(lines: &[String]) -> Result<(), Failure> {
    if lines.is_empty() || !keyboard::is_foreground() {
        return Ok(());
    }
    // Makes room below, saves the cursor, inserts a line, writes without wrapping, and returns to the prompt.
    let insert = |line: &String| {
        let line = if line.contains('\x1b') { line.clone() } else { paint(line) };
        format!("\x1bD\x1b[A\x1b7\x1b[L\r\x1b[?7l{line}\x1b[?7h\x1b8\x1b[B")
    };
    output::raw(&lines.iter().map(insert).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_takes_names_with_spaces_or_commas_and_a_pause_takes_a_duration() {
        let act = |verb, nodes: &[&str], seconds: Option<u64>| {
            let nodes = nodes.iter().map(|name| (*name).to_owned()).collect();
            Ok(Command::Act(Action { verb, nodes, duration: seconds.map(Duration::from_secs) }))
        };
        assert_eq!(Command::parse(" partition n4, n5"), act(Verb::Partition, &["n4", "n5"], None));
        assert_eq!(Command::parse("power off n1"), act(Verb::PowerOff, &["n1"], None));
        assert_eq!(Command::parse("pause n1 n2 3s"), act(Verb::Pause, &["n1", "n2"], Some(3)));
        assert!(Command::parse("pause n1 3").unwrap_err().contains("with its unit"));
        assert!(Command::parse("fly").unwrap_err().contains("type help"));
    }

    #[test]
    fn the_help_lists_every_action() {
        for (_, name) in Verb::ALL {
            assert!(
                HELP.lines().any(|line| line.starts_with(name) || line.ends_with(name)),
                "{name}"
            );
        }
    }
}
