//! When the members of a new cluster are complete, and what that costs.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use headcount_state::{Instance, MemberId, Name, Time};
use headcount_store::{Limits, MapName, Message, Output, SavedCopy, Store};

use crate::pair::{pair, set_member};

/// A node waits this long for an older cluster before it founds a new cluster.
const FOUNDER_WAIT_MS: u64 = 1_500;

fn map() -> MapName {
    MapName { name: "map".into(), lifetime_s: 0 }
}

fn is_announcement(message: &Message) -> bool {
    message.is_complete && !message.symbols.is_empty()
}

/// Members that join at time zero. Member 0 is the founder. A datagram takes 1 ms.
struct Cluster {
    stores: Vec<Store>,
    now_ms: u64,
    /// The messages under way, with their arrival time and their sender.
    under_way: Vec<(u64, usize, Output)>,
    /// The time of a request and its reply.
    request_ms: u64,
    /// The announcements of this many members, from the founder on, are lost.
    silent_members: usize,
    /// What a request to or from the founder takes in addition.
    founder_request_ms: u64,
    sent: usize,
}

impl Cluster {
    fn new(size: usize, seed: u64) -> Cluster {
        let names = Vec::from_iter((0..size).map(|number| format!("n{number}")));
        let start = |(number, name): (u64, &String)| {
            let (own, instance) = (Name::new(name).unwrap(), Instance::from_u64(1).unwrap());
            let seed = seed * 1_000 + number;
            let mut store = Store::new(Time::ZERO, &own, instance, Limits::default(), seed);
            names.iter().for_each(|name| set_member(&mut store, name, 1, true));
            store
        };
        let stores = (0..).zip(&names).map(start).collect();
        Cluster {
            stores,
            now_ms: 0,
            under_way: vec![],
            request_ms: 2,
            silent_members: 0,
            founder_request_ms: 0,
            sent: 0,
        }
    }

    /// Gives the founder entries whose gossip is lost.
    fn write_at_founder(&mut self, entries: usize) {
        let (founder, now) = (&mut self.stores[0], Time::from_millis(self.now_ms));
        for key in 0..entries {
            founder.put(now, &map(), key.to_string(), Some("v".into()), None).unwrap();
        }
        // Runs ahead, to discard all rounds of gossip.
        for later_ms in (0..2_000).step_by(50) {
            founder.tick(Time::from_millis(self.now_ms + later_ms));
        }
        while founder.poll_output().is_some() {}
    }

    fn step(&mut self) {
        self.now_ms += 1;
        let now = Time::from_millis(self.now_ms);
        let arrived = Vec::from_iter(self.under_way.extract_if(.., |it| it.0 <= self.now_ms));
        for (_, from, output) in arrived {
            let (Output::Tell(peer, _) | Output::Ask(peer, _)) = output;
            let to = self.stores.iter().position(|store| store.owner().member == peer).unwrap();
            let [sender, receiver] = self.stores.get_disjoint_mut([from, to]).unwrap();
            match output {
                Output::Tell(_, message) => receiver.hear(now, sender.owner().member, &message),
                Output::Ask(_, request) => {
                    sender.answered(now, peer, Some(&receiver.answer_at(now, &request)));
                }
            }
        }

        let founder = self.stores[0].owner().member;
        for (from, store) in self.stores.iter_mut().enumerate() {
            if store.poll_timeout().is_some_and(|due| due <= now) {
                store.tick(now);
            }
            while let Some(output) = store.poll_output() {
                self.sent += 1;
                let delay_ms = match &output {
                    Output::Tell(_, it) if is_announcement(it) && from < self.silent_members => {
                        continue;
                    }
                    Output::Tell(..) => 1,
                    Output::Ask(peer, _) if from == 0 || *peer == founder => {
                        self.request_ms + self.founder_request_ms
                    }
                    Output::Ask(..) => self.request_ms,
                };
                self.under_way.push((self.now_ms + delay_ms, from, output));
            }
        }
    }

    fn run_until(&mut self, time_ms: u64) {
        (self.now_ms..time_ms).for_each(|_| self.step());
    }

    /// Completes the founder, and then the other members.
    fn complete(&mut self) -> u64 {
        self.stores[0].set_complete();
        self.run_until_complete(20_000)
    }

    /// Returns the milliseconds until all members are complete, and checks that no member is
    /// complete without the founder's entries.
    fn run_until_complete(&mut self, limit_ms: u64) -> u64 {
        let (began_ms, entries) = (self.now_ms, self.stores[0].map_len(&map()));
        while !self.stores.iter().all(Store::has_caught_up) {
            self.step();
            let mut complete = self.stores.iter().filter(|store| store.has_caught_up());
            assert!(complete.all(|store| store.map_len(&map()) == entries));
            assert!(self.now_ms < limit_ms, "some members stay incomplete");
        }
        self.now_ms - began_ms
    }
}

#[test]
fn fifty_new_members_are_complete_right_after_their_founder() {
    for seed in 0..5 {
        let mut cluster = Cluster::new(50, seed);
        cluster.run_until(FOUNDER_WAIT_MS);
        let delay_ms = cluster.complete();
        cluster.run_until(cluster.now_ms + 10);
        let sent = cluster.sent;
        assert!(delay_ms <= 20 && sent <= 1_600, "{delay_ms} ms, {sent} messages");
        assert!(cluster.stores.iter().all(|store| store.poll_timeout().is_none()));
    }
}

#[test]
fn an_announcement_completes_a_member_only_with_the_entries_that_only_the_peer_has() {
    // Before and after the time at which a member would request a transfer anyway.
    for founder_ms in [700, FOUNDER_WAIT_MS] {
        // A sketch in a datagram decodes about ten differences.
        for (size, entries) in [(2, 1), (2, 100), (10, 1), (10, 100)] {
            let mut cluster = Cluster::new(size, 1);
            cluster.run_until(founder_ms);
            cluster.write_at_founder(entries);
            let delay_ms = cluster.complete();
            assert!(delay_ms <= 30, "{founder_ms} ms, {size} members, {entries}: {delay_ms} ms");
        }
    }
}

#[test]
fn without_an_announcement_a_member_is_complete_at_its_next_question() {
    for founder_ms in (0..3_000).step_by(50) {
        let mut cluster = Cluster::new(2, 1);
        cluster.silent_members = 1;
        cluster.run_until(founder_ms);
        let delay_ms = cluster.complete();
        assert!(delay_ms <= 1_010, "{delay_ms} ms after {founder_ms} ms");
    }
}

#[test]
fn fifty_members_are_complete_although_announcements_are_lost() {
    // Each member asks one random peer a second, so the silent founder may be missed in one round.
    for (silent_members, limit_ms) in [(1, 2_000), (50, 10_000)] {
        let mut cluster = Cluster::new(50, 1);
        cluster.silent_members = silent_members;
        cluster.run_until(FOUNDER_WAIT_MS);
        cluster.write_at_founder(1);
        let delay_ms = cluster.complete();
        assert!(delay_ms <= limit_ms, "{silent_members} silent members: {delay_ms} ms");
    }
}

#[test]
fn a_member_that_joins_a_running_cluster_is_complete_right_after_its_transfer() {
    for request_ms in [350, 700, 1_700] {
        let mut cluster = Cluster::new(2, 1);
        cluster.request_ms = request_ms;
        cluster.write_at_founder(100);
        let delay_ms = cluster.complete();
        assert!(delay_ms <= request_ms + 20, "{delay_ms} ms for a transfer of {request_ms} ms");
    }
}

/// Lets `owner` hear a question of this member.
fn ask(owner: &mut Store, asker: &str) {
    let (_, mut reader) = pair(Limits::default());
    reader.ask_if_caught_up(owner.owner().member);
    let Some(Output::Tell(_, question)) = reader.poll_output() else { panic!("no question") };
    set_member(owner, asker, 1, true);
    owner.hear(Time::ZERO, MemberId::of(asker), &question);
}

/// The announcements that are due, with their receivers.
fn announcements(store: &mut Store) -> Vec<(MemberId, Message)> {
    store.tick(Time::ZERO);
    let announcement = |output| match output {
        Output::Tell(peer, message) if is_announcement(&message) => Some((peer, message)),
        _ => None,
    };
    std::iter::from_fn(|| store.poll_output()).filter_map(announcement).collect()
}

#[test]
fn a_member_announces_once_and_only_after_it_has_released_its_saved_copy() {
    for copy in [SavedCopy::HeldBack, SavedCopy::Loading, SavedCopy::Withheld { is_shown: true }] {
        let (mut owner, _) = pair(Limits::default());
        owner.set_saved_copy(copy);
        ask(&mut owner, "early");
        owner.set_complete();
        ask(&mut owner, "late");
        assert_eq!((announcements(&mut owner), owner.poll_timeout()), (vec![], None));

        owner.set_saved_copy(SavedCopy::Released);
        assert_eq!(announcements(&mut owner).len(), 2, "{copy:?}");
        ask(&mut owner, "answered");
        assert_eq!(announcements(&mut owner), []);
    }
}

#[test]
fn an_announcement_waits_for_a_restarted_catch_up_and_skips_members_that_have_left() {
    let (mut owner, _) = pair(Limits::default());
    ["stays", "left", "forgotten"].into_iter().for_each(|asker| ask(&mut owner, asker));
    set_member(&mut owner, "left", 1, false);
    owner.remove_member(MemberId::of("forgotten"));
    owner.set_complete();
    owner.set_incomplete(Time::ZERO);
    assert_eq!(announcements(&mut owner), []);

    owner.set_complete();
    let receivers = Vec::from_iter(announcements(&mut owner).into_iter().map(|(peer, _)| peer));
    assert_eq!(receivers, [MemberId::of("stays")]);
}

#[test]
fn a_member_remembers_a_bounded_number_of_askers() {
    let (mut owner, _) = pair(Limits::default());
    (0..100).for_each(|number| ask(&mut owner, &format!("n{number}")));
    owner.set_complete();
    assert_eq!(announcements(&mut owner).len(), 32);
}

#[test]
fn an_announcement_alone_proves_nothing() {
    let (mut owner, mut reader) = pair(Limits::default());
    reader.set_saved_copy(SavedCopy::Withheld { is_shown: false });
    ask(&mut owner, "reader");
    owner.set_complete();
    let (_, announcement) = announcements(&mut owner).pop().unwrap();

    reader.hear(Time::ZERO, owner.owner().member, &announcement);
    assert!(!reader.has_caught_up() && !reader.is_witness(owner.owner()));
    assert_eq!(reader.catch_up_source(), None);
}

#[test]
fn members_that_all_count_as_new_wait_for_the_peer_that_sends_them_entries() {
    let value = bytes::Bytes::from(vec![7; 60_000]);
    for (size, seed) in [3, 5].into_iter().flat_map(|size| (0..5).map(move |seed| (size, seed))) {
        let mut cluster = Cluster::new(size, seed);
        cluster.founder_request_ms = 1_600 + seed * 200;
        for key in 0..200 {
            let value = Some(value.clone());
            cluster.stores[0].put(Time::ZERO, &map(), key.to_string(), value, None).unwrap();
        }
        // The founder's own check has timed out, so no member is complete.
        cluster.run_until_complete(60_000);
    }
}
