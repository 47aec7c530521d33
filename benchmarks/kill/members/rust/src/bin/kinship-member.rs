//! A member with kinship's defaults for a LAN, unencrypted.
//!
//! Arguments: [--tuned] NAME PORT SEED. With `--tuned`, the suspicion timeout is halved.

use std::error::Error;

use headcount_benchmark_members::{DEADLINE, commands, report};
use kinship::{Cluster, Config, Event};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1).peekable();
    let is_tuned = arguments.next_if_eq("--tuned").is_some();
    let arguments: Vec<String> = arguments.collect();
    let [name, port, seed] = &arguments[..] else { return Err("give NAME PORT SEED".into()) };

    let config = Config::lan().with_name(name).with_bind(format!("127.0.0.1:{port}").parse()?);
    let config = config.with_seeds([seed.parse()?]).with_insecure_plaintext(true);
    // All members share one IP address, so the limit per address (16) would replace the limit for
    // all addresses.
    let config = config.with_max_inbound_streams_per_ip(64);
    let config = if is_tuned { config.with_suspicion_mult(2) } else { config };
    let cluster = Cluster::start(config).await?;

    let mut events = cluster.events();
    cluster.members().iter().for_each(|it| report("up", &it.name));
    tokio::spawn(async move {
        while let Some(event) = events.recv().await {
            match event {
                Event::MemberJoined(member) | Event::MemberRecovered(member) => {
                    report("up", &member.name);
                }
                Event::MemberDead(member) => report("failed", &member.name),
                Event::MemberLeft(member) => report("left", &member.name),
                Event::MemberUpdated { member, .. } => report("updated", &member.name),
                _ => {}
            }
        }
    });

    let mut commands = commands()?;
    while let Some(command) = commands.next_line().await? {
        match command.split_once(' ') {
            Some(("join", seed)) => _ = cluster.join([seed.parse()?]).await?,
            Some(("tag", value)) => cluster.set_meta(value).await?,
            None if command == "leave" => cluster.leave(DEADLINE).await?,
            _ => return Err(format!("unknown command: {command}").into()),
        }
    }
    Ok(())
}
