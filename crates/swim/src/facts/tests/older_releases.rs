//! The rules for members and files of releases up to 0.1.3.

use headcount_state::{Table, Trust};
use headcount_wire::{Heartbeat, Vitals};

use super::*;
use crate::facts::confirmation::ESTABLISHED_AFTER;
use crate::shared::fixture;

/// A table whose peers, from member 1 on, support these protocol versions.
fn table(versions: &[u32]) -> Table {
    let mut table = shared_state(1).table;
    for (place, version) in (1..).zip(versions) {
        let mut attributes = attributes(place, 1);
        attributes.protocol.max = *version;
        let alive = Update::claim(fixture::claim(place, Status::Alive));
        table.merge(
            START,
            &Update { attributes: Some(Arc::new(attributes)), ..alive },
            Trust::Accept,
        );
    }
    table
}

#[test]
fn older_members_are_known_by_their_protocol_version() {
    for (versions, expected) in
        [(&[][..], [false; 2]), (&[2], [false; 2]), (&[1], [true; 2]), (&[2, 1], [false, true])]
    {
        let table = table(versions);
        let found = [older::is_older(&table, id(1)), older::is_any_live(&table)];
        assert_eq!(found, expected, "{versions:?}");
    }
}

#[test]
fn older_parameters_win_only_with_a_larger_epoch() {
    for (epoch, seconds) in [(4, 7), (5, 7), (6, 9)] {
        let set = Some((0, Parameters { epoch: 5, ..parameters(7) }));
        let older = older::settings(8, Vec::new(), Some(Parameters { epoch, ..parameters(9) }));
        let mut facts = SettingFacts::default();
        facts.merge(&Facts { set, ..older });
        assert_eq!(
            (facts.parameters().unwrap().detection_time.as_secs(), facts.epoch()),
            (seconds, 8)
        );
    }
}

/// Older members repeat the same settings under each new epoch, and in their own order.
#[test]
fn settings_that_differ_only_in_their_epoch_or_order_raise_no_epoch() {
    let [mut a, mut b] = [(4, [1, 2]), (5, [2, 1])].map(|(epoch, banned)| {
        let bans = banned.map(|place| ban(place, FOREVER)).to_vec();
        let settings = older::settings(epoch, bans, Some(Parameters { epoch, ..parameters(7) }));
        let mut node = Settings::new(parameters(5));
        node.restore(at(0), 5, &settings, &Facts::default());
        node
    });
    fetch(&mut a, at(0), &b);
    fetch(&mut b, at(0), &a);
    assert_eq!((a.hash(), a.epoch(), b.epoch()), (b.hash(), 5, 5));
}

#[test]
fn only_a_list_that_is_too_long_is_cut_to_the_longest_bans() {
    let bans: Vec<Ban> = (0..65).map(|place| ban(place, place as u64)).collect();
    assert_eq!(older::within_limit(bans[..64].to_vec()), bans[..64]);
    assert!(older::within_limit(bans.clone()).iter().eq(bans[1..].iter().rev()));
}

#[test]
fn a_hello_brings_settings_of_a_larger_epoch_and_tells_whether_its_sender_is_established() {
    let (parameters, bans) = (Some(Parameters { epoch: 5, ..parameters(7) }), vec![ban(1, 9)]);
    let facts = older::settings(5, bans.clone(), parameters);
    let hello = Hello {
        purpose: Purpose::Join,
        protocol: PROTOCOL,
        own: None,
        parameters,
        after: None,
        bans,
        unix_ms: 0,
    };
    let message = |uptime, known_epoch| {
        let vitals = Some(Vitals { load: None, uptime, warning: 0 });
        older::message(&Heartbeat { vitals, ..heartbeat(1) }, &hello, known_epoch)
    };
    assert_eq!(message(ESTABLISHED_AFTER / 2, 5), FactsMessage::default());
    assert_eq!(
        message(ESTABLISHED_AFTER, 4),
        FactsMessage { is_established: true, facts, ..FactsMessage::default() }
    );
}

#[test]
fn a_failure_of_an_unknown_life_or_an_old_one_of_an_unknown_member_stays_out_of_the_table() {
    let table = table(&[1]);
    let old_ms = table.limits().tombstone_ttl.as_millis() as u64;
    let failure = |place, age_ms| claim(place, 0, Status::Failed, age_ms);
    let mut vague = failure(1, 0);
    vague.claim.version = Version::new(older::unknown_life().unwrap(), 0, Status::Failed);
    for (update, expected) in [
        (vague, true),
        (failure(2, old_ms), true),
        (failure(2, old_ms - 1), false),
        (failure(1, old_ms), false),
        (Update { attributes: None, ..failure(2, old_ms) }, false),
    ] {
        assert_eq!(older::only_lists_missing(&table, &update), expected, "{update:?}");
    }
}
