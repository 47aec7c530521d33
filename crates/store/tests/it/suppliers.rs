//! The proofs that a member needs while no peer is complete.

use headcount_state::{MemberId, Time};
use headcount_store::{Held, Item, Limits, MapName, Message, Output, SharedEntry, Store, Update};

use crate::pair::{set_member, store};

/// All members count as new at this time.
const LATE: Time = Time::from_millis(10_500);

/// The peers to which `member` has sent requests since the last call.
fn asked(member: &mut Store) -> Vec<MemberId> {
    let request = |output| if let Output::Ask(peer, _) = output { Some(peer) } else { None };
    std::iter::from_fn(|| member.poll_output()).filter_map(request).collect()
}

/// A member that has had two pages from each of these peers. It also knows the peer `other`.
fn member_with(suppliers: &[&str]) -> Store {
    let mut member = store("member", 1, Limits::default());
    for (number, name) in (1..).zip(suppliers) {
        let (now, peer) = (Time::from_millis(number * 200), MemberId::of(name));
        set_member(&mut member, name, 1, true);
        member.tick(now);
        member.hear(now, peer, &Message { more: true, ..Message::default() });
        assert_eq!(asked(&mut member), [peer]);

        let map = MapName { name: "map".into(), lifetime_s: 0 };
        let entry =
            SharedEntry { map, key: (*name).into(), written_ms: 1, value: Some("v".into()) };
        let page =
            Message { updates: vec![Update::Entry(entry)], more: true, ..Message::default() };
        member.answered(now, peer, Some(&page));
        assert_eq!(asked(&mut member), [peer]);
        member.answered(now, peer, Some(&Message::default()));
    }
    set_member(&mut member, "other", 1, true);
    member
}

/// The peer `other`, which is not complete, finds no difference. Returns the peers that the member
/// then asks.
fn confirm(member: &mut Store) -> Vec<MemberId> {
    member.hear(LATE, MemberId::of("other"), &Message { confirm: true, ..Message::default() });
    asked(member)
}

#[test]
fn a_member_is_complete_after_one_proof_from_each_supplier() {
    let mut member = member_with(&["a", "b"]);
    let first = confirm(&mut member)[0];
    member.answered(LATE, first, Some(&Message::default()));
    let second = asked(&mut member)[0];
    assert!(first != second && !member.has_caught_up());
    member.answered(LATE, second, Some(&Message::default()));
    assert!(member.has_caught_up());
}

#[test]
fn a_supplier_that_cannot_give_a_proof_does_not_hold_up_the_member() {
    let withholds = Message { more: true, ..Message::default() };
    for reply in [None, Some(&withholds)] {
        let mut member = member_with(&["a"]);
        assert_eq!(confirm(&mut member), [MemberId::of("a")]);
        member.answered(LATE, MemberId::of("a"), reply);
        assert!(!member.has_caught_up());
        assert!(confirm(&mut member).is_empty() && member.has_caught_up(), "{reply:?}");
    }
}

#[test]
fn a_dead_supplier_is_not_asked() {
    let mut member = member_with(&["a"]);
    set_member(&mut member, "a", 1, false);
    assert!(confirm(&mut member).is_empty() && member.has_caught_up());
}

#[test]
fn no_further_supplier_is_asked_once_a_complete_peer_has_answered() {
    let mut member = member_with(&["a", "b"]);
    let first = confirm(&mut member)[0];
    let held = vec![Held { item: Item::Entry(9), revision: 0, sum: 0 }];
    let differs = Message { held, is_complete: true, ..Message::default() };
    member.hear(LATE, MemberId::of("other"), &differs);
    member.answered(LATE, first, Some(&Message::default()));
    assert!(asked(&mut member).is_empty() && !member.has_caught_up());
}
