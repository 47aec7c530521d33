use headcount_wire::keys::{KeyHolder, KeyReply};

use super::*;
use crate::testing::Cluster;

const DETECTION_TIME: Duration = Duration::from_secs(5);

/// The first round of a member with one peer, which begins at the time zero.
struct Asker {
    rounds: Rounds,
    members: Members,
}

impl Asker {
    async fn new() -> Asker {
        let cluster = Cluster::start(2).await;
        cluster.agreement().await;
        Asker {
            rounds: Rounds::new(MemberId::of("n0"), false),
            members: cluster.node("n0").members(),
        }
    }

    fn follow(&mut self, seconds: u64) {
        self.rounds.follow(Sight {
            now: Time::from_millis(seconds * 1_000),
            members: &self.members,
            select: &|_| true,
            term: Some(1),
            goes_on_alone: false,
            detection_time: DETECTION_TIME,
            kept: None,
        });
    }

    /// The peer, and the number of the question.
    fn ask(&mut self) -> (MemberId, u64) {
        let (peer, question) = self.rounds.take_questions().pop().expect("a question is due");
        (peer.id(), question.number)
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_names_an_unknown_member_counts_after_three_detection_times() {
    let mut asker = Asker::new().await;
    let holders = vec![KeyHolder { id: MemberId::of("unknown").as_u64(), version: None }];
    let reply = KeyReply { is_released: true, holders, ..KeyReply::default() };
    for seconds in [0, 4, 8, 12] {
        asker.follow(seconds);
        let (peer, number) = asker.ask();
        asker.rounds.hear(peer, number, Outcome::Reply(&reply, Vec::new()));
        asker.rounds.advance();
    }
    assert!(!asker.rounds.permit().is_free("key"));
    assert_eq!(asker.rounds.due(), Some(Time::ZERO + DETECTION_TIME * 3));
    asker.follow(15);
    assert!(asker.rounds.permit().is_free("key"));
}

#[tokio::test(start_paused = true)]
async fn the_question_to_a_silent_peer_ends_with_the_wait() {
    let mut asker = Asker::new().await;
    asker.follow(0);
    let (peer, number) = asker.ask();
    for (seconds, is_open) in [(14, true), (15, false)] {
        asker.follow(seconds);
        assert_eq!(asker.rounds.is_open(peer, number), is_open);
    }
}
