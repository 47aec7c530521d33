//! The prompt of a running local cluster.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::failure::Failure;
use crate::local::cluster::Cluster;
use crate::local::command::Command;
use crate::local::commentary::Commentary;
use crate::local::descriptors::LowDescriptors;
use crate::local::execute::execute;
use crate::local::keyboard::Keyboard;
use crate::local::screen::paint;
use crate::local::shared::SharedCluster;
use crate::output;
use crate::show::terminal::fitted;

/// Interval between two polls of the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs typed commands, and shows how the cluster reacts. Returns when the user types `quit` or
/// Ctrl-C.
///
/// # Errors
/// The terminal cannot be used.
pub(crate) async fn run(
    cluster: &SharedCluster,
    descriptors: LowDescriptors,
) -> Result<(), Failure> {
    let unusable = |error| Failure::input("terminal", error);
    let names = watch::Sender::new(names_in(&*cluster.lock().await));
    let keyboard = Keyboard::open(names.subscribe(), descriptors).await.map_err(unusable)?;
    let mut commentary = Commentary::new(&*cluster.lock().await);
    let mut actions = cluster.actions();
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);

    output::line("Type a command, such as kill, partition or help.")?;
    let mut line = pin!(keyboard.line());
    loop {
        tokio::select! {
            biased;
            typed = &mut line => {
                let Some(typed) = typed.map_err(unusable)? else { return Ok(()) };
                let reply = match Command::parse(&typed) {
                    Ok(Command::Quit) => return Ok(()),
                    Ok(command) => execute(command, cluster)
                        .await
                        .unwrap_or_else(|refusal| format!("error: {}", refusal.error)),
                    Err(problem) => format!("error: {problem}"),
                };
                actions.mark_unchanged();
                if !reply.is_empty() {
                    output::line(&fitted(&reply))?;
                }
                line.set(keyboard.line());
            }
            Ok(()) = actions.changed() => {
                let message = actions.borrow().message.clone();
                keyboard.print(painted(&[message]));
            }
            _ = polls.tick() => {
                let cluster = cluster.lock().await;
                let lines = commentary.news(&cluster, actions.borrow().at);
                names.send_replace(names_in(&cluster));
                keyboard.print(painted(&lines));
            }
        }
    }
}

/// The names of the nodes, and of the members that joined from outside.
fn names_in(cluster: &Cluster) -> Vec<String> {
    let mut names: Vec<String> = cluster.slots().iter().map(|slot| slot.name.clone()).collect();
    if let Some(node) = cluster.running().next() {
        names.extend(node.members().iter().map(|member| member.name().to_string()));
    }
    names.sort_unstable();
    names.dedup();
    names
}

/// The lines as one text. Those of a table have their colours already.
fn painted(lines: &[String]) -> String {
    let one = |line: &String| if line.contains('\x1b') { line.clone() } else { paint(line) };
    lines.iter().map(|line| fitted(&one(line)) + "\n").collect()
}
