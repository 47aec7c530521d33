//! A saved copy that is withheld.

use headcount_state::Time;
use headcount_store::{Limits, MapName, Output, SavedCopy, SavedEntries, Store};

use crate::pair::{pair, set_member, store};

/// Passes on all messages of one store, and the replies to its requests.
fn exchange(now: Time, from: &mut Store, to: &mut Store) {
    from.tick(now);
    while let Some(output) = from.poll_output() {
        match output {
            Output::Tell(_, message) => to.hear(now, from.owner().member, &message),
            Output::Ask(peer, request) => {
                from.answered(now, peer, Some(&to.answer_at(now, &request)));
            }
        }
    }
}

#[test]
fn an_empty_member_does_not_catch_up_with_one_that_only_waits_for_its_check() {
    for has_caught_up in [true, false] {
        let mut earlier = store("owner", 2, Limits::default());
        let map = MapName { name: "m".into(), lifetime_s: 0 };
        earlier.put(Time::ZERO, &map, "k", Some("v".into()), None).unwrap();
        let (mut owner, mut reader) = pair(Limits::default());
        set_member(&mut owner, "reader", 1, true);
        let mut saved = SavedEntries::default();
        saved.replay(&owner, earlier.log_page(&mut earlier.log_start(), true).unwrap());
        while saved.restore_page(&mut owner, Time::ZERO, false) {}
        owner.set_saved_copy(SavedCopy::Withheld { is_shown: false });
        if has_caught_up {
            owner.set_complete();
        }

        let busy = MapName { name: "busy".into(), lifetime_s: 0 };
        for now in (0..20_000).step_by(50).map(Time::from_millis) {
            // So each reply has some entries.
            for key in (0..30).filter(|_| has_caught_up) {
                owner.put(now, &busy, key.to_string(), Some(vec![7; 2_000].into()), None).unwrap();
            }
            exchange(now, &mut reader, &mut owner);
            exchange(now, &mut owner, &mut reader);
        }
        assert_eq!((owner.has_caught_up(), reader.has_caught_up()), (true, false));
        assert_eq!(reader.entry(&map, "k"), None);
    }
}
