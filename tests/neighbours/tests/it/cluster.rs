//! The neighbours' features must change no message and no file.

use std::{env, fs, process::Stdio, time::Duration};

use anyhow::{Context, Result, ensure};
use headcount::Node;
use headcount::internal::inspector::Inspector;
use headcount::view::{ReportView, View};
use headcount_arbiter::{Elections, Voters};
use headcount_lead::ledger::{Keeper, Order};
use headcount_tower::{ServingMembers, at_port};
use tokio::{process::Command, time::timeout};

use crate::{LIMIT, builder, pair, released, until};

#[tokio::test(flavor = "multi_thread")]
async fn calls_keys_and_balancing_work() -> Result<()> {
    let (one, two) = pair(builder("r1")).await?;
    one.serve("echo", |body| async { body });
    ensure!(two.try_call("r1", "echo", vec![7; 200_000]).await? == vec![7; 200_000]);
    one.store().set("key", "value")?;
    one.store().map("map", None).put("key", "value")?;
    until("the key", || two.store().get("r1", "key").is_some()).await?;
    until("the map", || two.store().map("map", None).get("key").is_some()).await?;
    ensure!(ServingMembers::builder(&one).endpoint(at_port(80)).next().await.is_some());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_read_back() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let with_files = || {
        builder("r1").state_file(dir.path().join("state")).history_file(dir.path().join("history"))
    };
    let (one, two) = pair(with_files()).await?;
    let witness = builder("r3").seeds([one.address()]).start().await?;
    witness.wait_for(3).await?;
    two.shutdown().await;
    until("the failure", || failures(&one) == 1).await?;
    one.evict("r2", Duration::from_secs(600), "test").await?;
    one.shutdown().await;
    // The second start reads the history that the first has compacted.
    for _ in 0..2 {
        let node = with_files().start().await?;
        has_ban_and_failure(&node).await?;
        node.shutdown().await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn released_files_are_read() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let copy =
        |file| fs::copy(released(file), dir.path().join(file)).map(|_| dir.path().join(file));
    let node =
        builder("r1").state_file(copy("state")?).history_file(copy("history")?).start().await?;
    has_ban_and_failure(&node).await
}

#[tokio::test(flavor = "multi_thread")]
async fn inspector_and_commands_work() -> Result<()> {
    let (one, _two) = pair(builder("r1")).await?;
    let address = one.address().to_string();
    for name in ["members", "doctor", "report"] {
        let output = command(name)?.args(["--node", &address]).output().await?;
        ensure!(output.status.success(), "{name}: {output:?}");
    }
    let found =
        Inspector::new(&builder("r1")).await?.with_history(None).inspect(&address, LIMIT).await?;
    ensure!(found.records.len() == 2 && found.history.is_some());
    Ok(())
}

/// The majority is one embedded voter and one agent. Both start from released Raft logs.
#[tokio::test(flavor = "multi_thread")]
async fn voters_mix_with_an_agent() -> Result<()> {
    let dir = tempfile::tempdir()?;
    ensure!(
        Command::new("tar")
            .args(["xf", &released("arbiters.tar.gz")])
            .current_dir(&dir)
            .status()
            .await?
            .success()
    );
    let node = builder("r1").voters(["r1", "r2", "r3"]).start().await?;
    let elections =
        Elections::voter(&node, Voters::new(["r1", "r2", "r3"])?, dir.path().join("r1/arbiter"))
            .await?;
    let flags = "--name r2 --bind 127.0.0.1:0 --http 127.0.0.1:0 --socket off --arbiter r2/arbiter";
    let mut agent = command("agent")?;
    agent.args(["--voter=r1", "--voter=r2", "--voter=r3", "--log-level=error"]);
    agent.args(flags.split(' ')).args(["--seed", &node.address().to_string()]).current_dir(&dir);
    let _agent = agent.stdout(Stdio::null()).spawn()?;
    let seat =
        timeout(LIMIT, elections.group("cache").try_campaign()).await.context("no lease")??;
    ensure!(seat.token()?.0 > 1_798_744_873_709);
    let status = elections.order("db", &Order::Set("new".into(), "1".into())).await?;
    ensure!(status.is_paused && status.values["epoch"] == "120" && status.values["new"] == "1");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn report_survives_json() -> Result<()> {
    let (node, _peer) = pair(builder("r1")).await?;
    serde_json::from_str::<View>(&serde_json::to_string(&View::of(&node))?).context("View")?;
    serde_json::from_str::<ReportView>(&serde_json::to_string(&report(&node))?)
        .context("ReportView")?;
    Ok(())
}

#[test]
fn a_decimal_priority_survives_json() -> Result<()> {
    for text in ["7", "-0.25"] {
        let fitness: headcount_lead::Fitness = serde_json::from_str(text)?;
        ensure!(serde_json::to_string(&fitness)? == text);
    }
    Ok(())
}

fn report(node: &Node) -> ReportView {
    ReportView::new(node.name(), &node.reliability())
}

fn failures(node: &Node) -> u64 {
    report(node).cluster.figures.failures
}

async fn has_ban_and_failure(node: &Node) -> Result<()> {
    until("the saved ban and failure", || node.bans().len() == 1 && failures(node) == 1).await
}

fn command(name: &str) -> Result<Command> {
    let mut command = Command::new(env::var("HEADCOUNT_PROGRAM").context("HEADCOUNT_PROGRAM")?);
    command
        .args([name, "--cluster", "released", "--key-file", &released("keys")])
        .kill_on_drop(true);
    Ok(command)
}
