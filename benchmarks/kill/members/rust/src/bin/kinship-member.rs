//! A member with kinship's defaults for a LAN, unencrypted. Prints "up NAME" and "failed NAME".
//!
//! Arguments: NAME PORT SEED

use std::error::Error;

use kinship::{Cluster, Config, Event};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, port, seed] = &arguments[..] else { return Err("give NAME PORT SEED".into()) };
    let config = Config::lan().with_name(name).with_bind(format!("127.0.0.1:{port}").parse()?);
    let config = config.with_seeds([seed.parse()?]).with_insecure_plaintext(true);
    let cluster = Cluster::start(config).await?;
    let mut events = cluster.events();
    cluster.members().iter().for_each(|it| println!("up {}", it.name));
    while let Some(event) = events.recv().await {
        match event {
            Event::MemberJoined(member) | Event::MemberRecovered(member) => {
                println!("up {}", member.name);
            }
            Event::MemberDead(member) => println!("failed {}", member.name),
            _ => {}
        }
    }
    Ok(())
}
