//! An application that uses the `log` crate. A logger is global, so this test has a binary of its
//! own.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use headcount::testing::Cluster;
use headcount_arbiter::{Elections, Voters};

#[tokio::test(start_paused = true)]
async fn env_logger_gets_the_warnings_and_no_false_error() -> Result<()> {
    let (file, directory) = (tempfile::NamedTempFile::new()?, tempfile::tempdir()?);
    let target = env_logger::Target::Pipe(Box::new(file.reopen()?));
    // The filter of the embedding guide.
    env_logger::Builder::new().parse_filters("info,openraft=off").target(target).init();
    let mut cluster = Cluster::start(3).await;
    let elections = Elections::voter(cluster.node("n0"), Voters::new(["n0"])?, &directory).await?;
    let _seat = elections.group("db").try_campaign().await?;
    cluster.kill("n2").await;
    tokio::time::sleep(Duration::from_secs(20)).await;

    let log = fs::read_to_string(&file)?;
    ensure!(log.lines().any(|line| line.contains("[WARN") && line.contains("n2")), "{log}");
    ensure!(!log.contains("[ERROR") && !log.contains("openraft"), "{log}");
    ensure!(log.lines().count() < 50, "{log}");
    Ok(())
}
