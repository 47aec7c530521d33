//! Sealed datagrams: what opens, and what is refused.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use headcount_seal::{Key, KeyList, Keyring, RETIRED_FOR, Refused, SEAL_BYTES_MAX, Sealer};
use headcount_state::{Instance, KeyId, MemberId, Time};
use headcount_wire::{
    Body, ClusterId, DEFAULT_BUDGET, DatagramBuilder, Heartbeat, Process, Target,
};
use proptest::prelude::*;

const CLUSTER: &str = "orders";

fn key(byte: u8) -> Key {
    Key::from_bytes([byte; Key::BYTES])
}

fn list(keys: &[u8]) -> KeyList {
    KeyList { keys: keys.iter().copied().map(key).collect(), ..KeyList::default() }
}

fn instance(raw: u64) -> Instance {
    Instance::from_u64(raw).unwrap()
}

fn sealer(name: &str, keys: &KeyList) -> Sealer {
    Sealer::new(Keyring::new(ClusterId::of(CLUSTER), keys), MemberId::of(name))
}

fn plain(name: &str, of: u64, seq: u32) -> Vec<u8> {
    let id = MemberId::of(name);
    let heartbeat = Heartbeat {
        sender: Target { id, process: Process::of(id, instance(of)) },
        seq,
        view: 0x0102_0304,
        sync: 0x1112_1314_1516_1718,
        dead: 0,
        vitals: None,
        clock: None,
        epoch: 0,
        grade: 0,
        store: 0,
    };
    let ping = Body::Ping { nonce: 7, target: Some(Process::from_u32(9)) };
    let cluster = ClusterId::of(CLUSTER);
    DatagramBuilder::new(cluster, DEFAULT_BUDGET, &heartbeat, &ping).finish().to_vec()
}

/// A sealed datagram of the member `a`, as its instance 1.
fn sealed(from: &mut Sealer, seq: u32) -> Vec<u8> {
    from.seal(instance(1), &plain("a", 1, seq)).unwrap().to_vec()
}

#[test]
fn a_datagram_arrives_as_it_was_sent_and_only_once() {
    let (mut a, mut b) = (sealer("a", &list(&[1])), sealer("b", &list(&[1])));
    for seq in [1, 2, 100, 4_000_000_000, 5, u32::MAX, 0, 1] {
        let bytes = sealed(&mut a, seq);
        assert_eq!(b.open(&bytes), Ok(&plain("a", 1, seq)[..]), "{seq}");
        assert_eq!(b.open(&bytes), Err(Refused::Replayed), "{seq}");
    }
}

#[test]
fn a_removed_key_opens_no_datagram_of_a_new_process() {
    let (mut a, mut b) = (sealer("a", &list(&[1])), sealer("b", &list(&[2, 1])));
    b.replace_keys(Time::ZERO, &list(&[2]));
    assert_eq!(b.open(&sealed(&mut a, 1)), Err(Refused::Key(key(1).id())));
}

#[test]
fn a_sealed_ping_is_at_most_12_bytes_longer() {
    let mut a = sealer("a", &list(&[1]));
    // The sequence number of a process that has run for a while.
    let plain_bytes = plain("a", 1, 20_000).len();
    assert!(sealed(&mut a, 20_000).len() <= plain_bytes + 12);
    let shortest = plain("a", 1, 0).len();
    assert!(sealed(&mut a, 0).len() <= shortest + SEAL_BYTES_MAX);
}

#[test]
fn nothing_is_readable_in_a_sealed_datagram() {
    let mut a = sealer("a", &list(&[1]));
    let (open, sealed) = (plain("a", 1, 5), sealed(&mut a, 5));
    let sync = 0x1112_1314_1516_1718_u64.to_le_bytes();
    let has_sync = |bytes: &[u8]| bytes.windows(sync.len()).any(|window| window == sync);
    assert!(has_sync(&open) && !has_sync(&sealed));
}

#[test]
fn each_refusal_names_its_cause() {
    let (mut a, mut b) = (sealer("a", &list(&[1])), sealer("b", &list(&[2])));
    let bytes = sealed(&mut a, 1);
    let id = key(1).id();
    assert_eq!(b.open(&bytes), Err(Refused::Key(id)));
    assert_eq!(b.open(&plain("a", 1, 1)), Err(Refused::Plain));
    let mut none = sealer("b", &KeyList::plain());
    assert_eq!(none.open(&bytes), Err(Refused::Key(id)));
    assert!(none.open(&plain("a", 1, 1)).is_ok());
    let mut foreign =
        Sealer::new(Keyring::new(ClusterId::of("other"), &list(&[1])), MemberId::of("b"));
    assert_eq!(foreign.open(&bytes), Err(Refused::Altered(id)));
}

#[test]
fn a_new_key_takes_over_without_loss() {
    let (mut a, mut b) = (sealer("a", &list(&[1])), sealer("b", &list(&[2, 1])));
    assert!(b.open(&sealed(&mut a, 1)).is_ok());
    a.replace_keys(Time::ZERO, &list(&[2, 1]));
    assert_eq!(a.key(), key(1).id(), "until it is told to");
    assert!(b.open(&sealed(&mut a, 2)).is_ok());
    a.seal_with(key(2).id());
    let copy = sealed(&mut a, 3);
    assert_eq!(copy[2], key(2).id().as_u8());
    assert!(b.open(&copy).is_ok());
    assert_eq!(b.open(&copy), Err(Refused::Replayed), "the window is the same for all keys");
    a.seal_with(KeyId::PLAIN);
    assert_eq!(a.key(), key(2).id(), "the list does not allow plain datagrams");
}

#[test]
fn a_revoked_key_opens_nothing_even_from_a_known_process() {
    let (mut a, mut b) = (sealer("a", &list(&[1])), sealer("b", &list(&[1])));
    assert!(b.open(&sealed(&mut a, 1)).is_ok());
    let revoked = vec![key(1).id()];
    b.replace_keys(Time::ZERO, &KeyList { revoked, ..list(&[2]) });
    assert_eq!(b.open(&sealed(&mut a, 2)), Err(Refused::Key(key(1).id())));
}

#[test]
fn a_removed_key_opens_nothing_after_its_time_even_from_a_known_process() {
    let (mut a, mut b) = (sealer("a", &list(&[1])), sealer("b", &list(&[1])));
    assert!(b.open(&sealed(&mut a, 0)).is_ok());
    b.replace_keys(Time::ZERO, &list(&[2]));
    assert!(b.open(&sealed(&mut a, 1)).is_ok());
    b.expire_keys(Time::ZERO + RETIRED_FOR);
    assert_eq!(b.open(&sealed(&mut a, 2)), Err(Refused::Key(key(1).id())));
}

#[test]
fn a_new_instance_of_the_same_process_is_heard() {
    let (mut a, mut b) = (sealer("a", &list(&[1])), sealer("b", &list(&[1])));
    assert!(b.open(&sealed(&mut a, 1_000)).is_ok());
    let bytes = a.seal(instance(2), &plain("a", 2, 1_001)).unwrap().to_vec();
    assert_eq!(b.open(&bytes), Ok(&plain("a", 2, 1_001)[..]));
}

proptest! {
    #[test]
    fn an_altered_datagram_never_opens(
        at in any::<prop::sample::Index>(), flip in 1..=u8::MAX, cut in any::<prop::sample::Index>(),
    ) {
        let (mut a, mut b) = (sealer("a", &list(&[1])), sealer("b", &list(&[1])));
        let bytes = sealed(&mut a, 1);
        let mut altered = bytes.clone();
        altered[at.index(bytes.len())] ^= flip;
        prop_assert!(b.open(&altered).is_err());
        prop_assert!(b.open(&bytes[..cut.index(bytes.len())]).is_err());
        prop_assert!(b.open(&bytes).is_ok(), "the attempts changed nothing");
    }
}
