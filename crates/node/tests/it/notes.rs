//! Notes on seeds, tickets and voters, at the default times.

use std::net::SocketAddr;
use std::time::Duration;

use headcount::Node;
use headcount::keys::{Key, KeyList, Ticket};
use headcount::testing::Cluster;
use headcount::view::View;
use tokio::time::{Instant, sleep};
use tracing::Level;

use crate::log::logged;

const MEMBERS: [&str; 2] = ["a", "b"];

/// A [`Cluster`] would add seeds of its own.
async fn add(cluster: &mut Cluster, name: &str, seeds: &[SocketAddr]) {
    cluster.add(name, |_| Node::builder("testing").name(name).seeds(seeds)).await;
}

/// The seeds `s0` and `s1`, and the members. All have both seeds.
async fn start() -> (Cluster, Vec<SocketAddr>) {
    let mut cluster = Cluster::new(0);
    // The first host has the address of `localhost`, which stands for any member with its port.
    add(&mut cluster, "localhost", &[]).await;
    cluster.kill("localhost").await;
    let seeds = Vec::from([2, 3].map(|host| SocketAddr::from(([127, 0, 0, host], 7_946))));
    for name in ["s0", "s1"].into_iter().chain(MEMBERS) {
        add(&mut cluster, name, &seeds).await;
    }
    cluster.agreement().await;
    (cluster, seeds)
}

async fn stop(cluster: &mut Cluster, name: &str) {
    let _ = cluster.node(name).leave(Duration::from_secs(5)).await;
    cluster.kill(name).await;
}

async fn expect_notes(cluster: &Cluster, notes: usize, seconds: u32) {
    for second in 0..seconds {
        for node in cluster.nodes() {
            assert_eq!(View::of(node).notes.len(), notes, "{} in second {second}", node.name());
        }
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_note_comes_within_ten_minutes_of_the_last_seed_and_stays_until_one_is_back() {
    let (mut cluster, seeds) = start().await;
    stop(&mut cluster, "s0").await;
    for _ in 0..2 {
        expect_notes(&cluster, 0, 900).await;
        stop(&mut cluster, "s1").await;
        expect_notes(&cluster, 0, 300).await;
        sleep(Duration::from_secs(300)).await;
        expect_notes(&cluster, 1, 900).await;
        add(&mut cluster, "s1", &seeds).await;
        cluster.agreement().await;
        sleep(Duration::from_secs(2)).await;
    }
    expect_notes(&cluster, 0, 1).await;
}

#[tokio::test(start_paused = true)]
async fn short_outages_of_the_last_seed_do_not_add_up() {
    let (mut cluster, seeds) = start().await;
    stop(&mut cluster, "s0").await;
    for _ in 0..4 {
        stop(&mut cluster, "s1").await;
        expect_notes(&cluster, 0, 280).await;
        add(&mut cluster, "s1", &seeds).await;
        expect_notes(&cluster, 0, 100).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_seed_has_the_note_only_without_a_peer() {
    let (mut cluster, _) = start().await;
    stop(&mut cluster, "s0").await;
    expect_notes(&cluster, 0, 900).await;
    for name in MEMBERS {
        stop(&mut cluster, name).await;
    }
    sleep(Duration::from_secs(5)).await;
    let notes = View::of(cluster.node("s1")).notes;
    assert!(matches!(&notes[..], [note] if note.text.contains("(127.0.0.2:7946)")), "{notes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_now_belongs_to_another_cluster_is_lost() {
    let (mut cluster, _) = start().await;
    for name in ["s0", "s1"] {
        stop(&mut cluster, name).await;
        cluster.add(name, |_| Node::builder("other").name(name)).await;
    }
    sleep(Duration::from_secs(600)).await;
    assert_eq!(MEMBERS.map(|name| View::of(cluster.node(name)).notes.len()), [1, 1]);
}

/// The kinds of the notes that are logged as warnings during `work`.
async fn logged_notes(work: impl Future<Output = Cluster>) -> Vec<String> {
    let lines = logged(Level::WARN, work).await;
    lines.iter().filter_map(|line| line["note"].as_str()).map(str::to_owned).collect()
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_has_left_is_noted_once_from_30_s_until_it_returns() {
    let voters = ["a", "b", "c"];
    let work = async {
        let mut cluster = Cluster::new(0);
        for name in ["a", "b", "c", "no-voter"] {
            cluster.add(name, |builder| builder.voters(voters)).await;
        }
        cluster.agreement().await;
        stop(&mut cluster, "no-voter").await;
        for _ in 0..2 {
            stop(&mut cluster, "c").await;
            expect_notes(&cluster, 0, 29).await;
            sleep(Duration::from_secs(3)).await;
            // Longer than the record of the voter lasts.
            expect_notes(&cluster, 1, 400).await;
            assert!(
                View::of(cluster.node("a")).notes[0].text.starts_with("the voter \"c\" has left")
            );
            cluster.add("c", |builder| builder.voters(voters)).await;
            cluster.agreement().await;
            sleep(Duration::from_secs(2)).await;
            expect_notes(&cluster, 0, 1).await;
        }
        cluster
    };
    // Two nodes, two times.
    assert_eq!(logged_notes(work).await, ["voter_left"; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_ticket_is_noted_while_it_has_no_key_of_the_key_file() {
    let [old, new] = [1, 2].map(|byte| Key::from_bytes([byte; Key::BYTES]));
    let keys = KeyList { keys: vec![old.clone()], ..KeyList::default() };
    let ticket = Ticket { cluster: "testing".to_owned(), seeds: Vec::new(), keys }.to_text();
    let file = tempfile::NamedTempFile::new().expect("a file");
    let write = |keys: &[&Key]| {
        let lines = Vec::from_iter(keys.iter().map(|key| key.to_text()));
        std::fs::write(file.path(), lines.join("\n")).expect("it is written");
    };
    let work = async {
        let mut cluster = Cluster::new(0);
        write(&[&old]);
        cluster.add("a", |builder| builder.ticket(&ticket).key_file(file.path())).await;
        for (keys, notes) in [(&[&new, &old][..], 0), (&[&new], 1), (&[&old], 0), (&[&new], 1)] {
            write(keys);
            sleep(Duration::from_secs(5)).await;
            expect_notes(&cluster, notes, 10).await;
        }
        cluster
    };
    assert_eq!(logged_notes(work).await, ["stale_ticket"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_healthy_cluster_with_deploys_has_no_note() {
    let (minutes, others) = if headcount_tiers::thorough() { (24 * 60, 5) } else { (10, 1) };
    let voters = ["s0", "s1", "voter"];
    let names = Vec::from_iter(
        voters.map(str::to_owned).into_iter().chain((0..others).map(|index| format!("n{index}"))),
    );
    let work = async {
        let (mut cluster, seeds) = start().await;
        for name in ["s0", "s1"].into_iter().chain(MEMBERS) {
            stop(&mut cluster, name).await;
        }
        let builder = |name: &str| Node::builder("testing").name(name).seeds(&seeds).voters(voters);
        for name in &names {
            cluster.add(name, |_| builder(name)).await;
        }

        let end = Instant::now() + Duration::from_secs(minutes * 60);
        let mut deploys = 0;
        while Instant::now() < end {
            sleep(Duration::from_secs(deploys % 4 * 300)).await;
            deploys += 1;
            for name in &names {
                match deploys % 2 {
                    0 => cluster.kill(name).await,
                    _ => stop(&mut cluster, name).await,
                }
                let down_s = if voters.contains(&name.as_str()) { 25 } else { 120 };
                sleep(Duration::from_secs(down_s)).await;
                cluster.add(name, |_| builder(name)).await;
                cluster.agreement().await;
                sleep(Duration::from_secs(10)).await;
            }
        }
        cluster
    };
    assert_eq!(logged_notes(work).await, [""; 0]);
}
