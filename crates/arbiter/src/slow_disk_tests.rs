//! Voters whose disks take 600 ms for each write. Time is virtual.

use std::assert_matches;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headcount_lead::{Answer, Arbiter, Candidate, Claim, campaign};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::disk::WRITE_TIME;
use crate::{Network, Voter, VoterProblem, Voters};

const NAMES: [&str; 3] = ["a", "b", "c"];
const LEASE: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
struct Link(Arc<Mutex<BTreeMap<String, Voter<Link>>>>);

impl Network for Link {
    async fn call(&self, voter: &str, request: Vec<u8>) -> io::Result<Vec<u8>> {
        sleep(Duration::from_millis(1)).await;
        let voter = self.0.lock().unwrap().get(voter).cloned();
        Ok(voter.ok_or(io::ErrorKind::ConnectionRefused)?.answer(&request).await)
    }
}

async fn start() -> (Vec<Voter<Link>>, TempDir) {
    WRITE_TIME.set(Duration::from_millis(600));
    let (link, folder) = (Link::default(), tempfile::tempdir().unwrap());
    for name in NAMES {
        let voters = Voters::new(NAMES).unwrap();
        let voter = Voter::start(name, voters, folder.path().join(name), link.clone()).await;
        link.0.lock().unwrap().insert(name.to_owned(), voter.unwrap());
    }
    let voters = link.0.lock().unwrap().values().cloned().collect();
    (voters, folder)
}

#[tokio::test(start_paused = true)]
async fn a_grant_after_a_pause_starts_no_election_and_the_slow_disk_is_named() {
    let (voters, _folder) = start().await;
    let first = campaign(Arc::new(voters[0].clone()), "a", "g", LEASE);
    let seat = timeout(LEASE * 3, first).await.expect("the first start has a leader");
    let term = || voters[0].0.running().raft.metrics().borrow().current_term;
    let before = term();

    for pause_s in [15, 16, 17, 600] {
        sleep(Duration::from_secs(pause_s)).await;
        let candidate = Candidate { name: "b".to_owned(), term: 1 };
        let claim = Claim { group: format!("after {pause_s} s"), candidate, lease: LEASE };
        let answer = voters[1].claim(&claim).await;
        assert_matches!(answer, Ok(Answer::Granted(_)));
    }
    sleep(LEASE).await;
    assert_eq!(term(), before);
    assert!(seat.token().is_ok());
    for problem in voters.iter().map(Voter::problem) {
        assert_matches!(problem, Some(VoterProblem::SlowDisk { .. }));
        assert!(problem.unwrap().to_string().contains("slow disk, which takes 600 ms"));
    }
}
