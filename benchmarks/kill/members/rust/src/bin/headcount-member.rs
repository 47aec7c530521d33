//! A member with Headcount's defaults, unencrypted.
//!
//! Arguments: [--9s] NAME PORT SEED. With `--9s`, the detection time is about that of kinship.

use std::error::Error;
use std::time::Duration;

use headcount::{Event, Node};
use headcount_benchmark_members::{DEADLINE, commands, report};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1).peekable();
    let is_slow = arguments.next_if_eq("--9s").is_some();
    let arguments: Vec<String> = arguments.collect();
    let [name, port, seed] = &arguments[..] else { return Err("give NAME PORT SEED".into()) };
    let builder = Node::builder("benchmark").name(name).bind(format!("127.0.0.1:{port}"));
    let builder = if is_slow { builder.detection_time(Duration::from_secs(9)) } else { builder };
    let node = builder.seeds([seed]).plain().start().await?;
    let mut events = node.events();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            match event {
                Event::Snapshot(members) => members.iter().for_each(|it| report("up", it.name())),
                Event::Joined(member) | Event::Recovered(member) => report("up", member.name()),
                Event::Failed(member) => report("failed", member.name()),
                Event::Left(member) => report("left", member.name()),
                Event::Updated(member) => report("updated", member.name()),
                _ => {}
            }
        }
    });
    let mut commands = commands()?;
    while let Some(command) = commands.next_line().await? {
        match command.split_once(' ') {
            Some(("join", seed)) => _ = node.join([seed], DEADLINE).await,
            Some(("tag", value)) => node.set_tag("version", value).await?,
            None if command == "leave" => _ = node.leave(DEADLINE).await,
            _ => return Err(format!("unknown command: {command}").into()),
        }
    }
    Ok(())
}
