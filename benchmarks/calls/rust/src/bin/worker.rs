//! A member that runs its share of some idle jobs. For each line on its standard input, it prints
//! the numbers of the members that take keys, and of its running jobs.
//!
//! The driver also builds this program with the previous release.

use std::convert::Infallible;

use anyhow::Result;
use headcount::Serving;
use headcount::ownership::Job;
use headcount_calls_benchmark::{next_command, start_member};

const JOBS: usize = 2_000;

#[tokio::main]
async fn main() -> Result<()> {
    let node = start_member().await?;
    let keys = (0..JOBS).map(|number| format!("job-{number}"));
    let jobs = node.watch_ownership(|_| true).spawn_jobs(keys, async |job: Job| {
        job.stopping().await;
        Ok::<(), Infallible>(())
    });
    node.ready().await?;
    node.set_serving(Serving::Serving).await?;
    println!("ready");

    while next_command().await?.is_some() {
        let owners = node.assignment(|_| true).members().len();
        println!("{owners} {}", jobs.running().len());
    }
    Ok(())
}
