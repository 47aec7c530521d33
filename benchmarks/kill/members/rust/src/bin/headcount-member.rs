//! A member with Headcount's defaults, unencrypted. Prints "up NAME" and "failed NAME".
//!
//! Arguments: NAME PORT SEED

use std::error::Error;

use headcount::{Event, Node};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, port, seed] = &arguments[..] else { return Err("give NAME PORT SEED".into()) };
    let builder = Node::builder("benchmark").name(name).bind(format!("127.0.0.1:{port}"));
    let node = builder.seeds([seed]).plain().start().await?;
    let mut events = node.events();
    while let Some(event) = events.next().await {
        match event {
            Event::Snapshot(members) => members.iter().for_each(|it| println!("up {}", it.name())),
            Event::Joined(member) | Event::Recovered(member) => println!("up {}", member.name()),
            Event::Failed(member) => println!("failed {}", member.name()),
            _ => {}
        }
    }
    Ok(())
}
