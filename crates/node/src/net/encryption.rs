//! Encrypts and decrypts the datagrams of the driver, and counts refused ones.

use std::fmt;
use std::net::SocketAddr;

use headcount_seal::{Key, KeyList, Keyring, Refused, Sealer};
use headcount_state::{Instance, MemberId, Table, Time};
use headcount_wire::{ClusterId, MAGIC};

use crate::base::stats::SealStats;
use crate::diagnosis::{
    LogFields, Problem, ProblemKind, ProblemReporter, RecurringFault, ReportedProblems,
};
use crate::net::endpoint::Endpoint;
use crate::transport::Transport;
use crate::transport::connection::KeyMismatch;
use crate::transport::udp::canonical;

#[derive(Debug)]
pub(crate) struct Sealing {
    sealer: Sealer,
    pub(crate) key_fingerprints: Vec<String>,
    stats: SealStats,
    refusals: RecurringFault,
    failed_seals: RecurringFault,
    revoked_keys: ProblemReporter,
}

impl Sealing {
    pub(crate) fn new(
        cluster: ClusterId,
        keys: &KeyList,
        member: MemberId,
        problems: &ReportedProblems,
    ) -> Sealing {
        let revoked_keys = problems.reporter();
        revoked_keys.set(listed_and_revoked(keys));
        Sealing {
            sealer: Sealer::new(Keyring::new(cluster, keys), member),
            key_fingerprints: keys.fingerprints(),
            stats: SealStats::default(),
            refusals: RecurringFault::new(problems),
            failed_seals: RecurringFault::new(problems),
            revoked_keys,
        }
    }

    pub(crate) fn stats(&self) -> SealStats {
        self.stats
    }

    /// The sealer, whose keys serve the streams too.
    pub(crate) fn sealer(&self) -> &Sealer {
        &self.sealer
    }

    /// Seals and sends a datagram. A datagram that cannot be sealed is dropped, and counts as a
    /// send error.
    pub(crate) fn send(
        &mut self,
        endpoint: &mut Endpoint<impl Transport>,
        instance: Instance,
        to: SocketAddr,
        datagram: &[u8],
    ) {
        let Some(sealed) = self.sealer.seal(instance, datagram) else {
            endpoint.stats.send_errors += 1;
            return self.failed_seals.report(|| {
                let message = "this node drops datagrams because it cannot encrypt them";
                ProblemKind::CannotEncrypt.public(message, "restart the node, and report this bug")
            });
        };
        self.stats.overhead_sent += (sealed.len() - datagram.len()) as u64;
        endpoint.send(to, sealed);
    }

    /// Opens a datagram. `None`: ignore it.
    pub(crate) fn open<'a>(&'a mut self, from: SocketAddr, datagram: &'a [u8]) -> Option<&'a [u8]> {
        match self.sealer.open(datagram) {
            Ok(opened) => {
                self.stats.overhead_received += (datagram.len() - opened.len()) as u64;
                Some(opened)
            }
            Err(refused) => {
                *match refused {
                    Refused::Plain => &mut self.stats.refused_plain,
                    Refused::Key(_) => &mut self.stats.refused_key,
                    Refused::Altered(_) => &mut self.stats.refused_altered,
                    Refused::Replayed => &mut self.stats.refused_replayed,
                } += 1;
                let reason: &dyn fmt::Display = match &refused {
                    Refused::Replayed => return None,
                    // No key would help a sender that is no node.
                    Refused::Plain if datagram.first() != Some(&MAGIC) => return None,
                    Refused::Plain => &"it is not encrypted",
                    other => other,
                };
                let remedy = "if the sender belongs to this cluster, give both the same keys; if it belongs to another \
                              cluster, remove this node from the sender's seeds, and make the sender forget this node";
                report(&mut self.refusals, from, reason, remedy);
                None
            }
        }
    }

    /// A peer opened a stream and did not prove that it has a key.
    pub(crate) fn refused_stream(&mut self, from: SocketAddr, keys: KeyMismatch) {
        self.stats.streams_without_key += 1;
        report(&mut self.refusals, from, &keys.message(), keys.remedy());
    }

    /// Takes new keys.
    pub(crate) fn replace(&mut self, now: Time, keys: &KeyList) {
        self.sealer.replace_keys(now, keys);
        self.key_fingerprints = keys.fingerprints();
        self.revoked_keys.set(listed_and_revoked(keys));
    }

    /// Seals with the first key that all live members have, and drops keys that were removed long
    /// ago. If they have none in common, the preferred key is used.
    pub(crate) fn choose_key(&mut self, now: Time, table: &Table) {
        self.sealer.expire_keys(now);
        let own = self.sealer.keyring().ids();
        let key = match own.as_slice() {
            [only] => *only,
            _ => {
                let live = table.live().map(|record| record.attributes.keys);
                own.first_common(live).unwrap_or(own.preferred())
            }
        };
        if key != self.sealer.key() {
            let before = self.sealer.key();
            tracing::info!(%key, %before, "this node encrypts with key {key}, and no longer with {before}");
            self.sealer.seal_with(key);
        }
    }
}

/// `revoked` has no effect on a listed key: ids are short, so a new key may have the id of a
/// revoked one.
fn listed_and_revoked(keys: &KeyList) -> Option<Problem> {
    let id = keys.keys.iter().map(Key::id).find(|id| keys.revoked.contains(id))?;
    let message = format!("the key {id} is revoked but still listed, so it still admits members");
    let remedy = format!(
        "remove the key, or remove `revoked {id}` if it refers to an older key with the same id"
    );
    Some(ProblemKind::RevokedKey.public(message, remedy))
}

fn report(
    refusals: &mut RecurringFault,
    from: SocketAddr,
    reason: &dyn fmt::Display,
    remedy: &str,
) {
    let from = canonical(from);
    refusals.occurred(LogFields { peer: Some(from), ..LogFields::default() }, || {
        ProblemKind::RefusedPeer.public(format!("this node ignores {from}: {reason}"), remedy)
    });
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use headcount_seal::RETIRED_FOR;

    use super::*;
    use crate::driver::event_log::tests::logged;
    use crate::driver::publisher::tests::engine;
    use crate::testing::Network;

    fn address() -> SocketAddr {
        ([127, 0, 0, 1], 1).into()
    }

    fn keys(byte: u8) -> KeyList {
        KeyList { keys: vec![Key::from_bytes([byte; Key::BYTES])], ..KeyList::default() }
    }

    fn sealing(keys: &KeyList) -> (Sealing, ReportedProblems) {
        let problems = ReportedProblems::default();
        (Sealing::new(ClusterId::of("test"), keys, MemberId::of("a"), &problems), problems)
    }

    /// Successive pings of one process that has these keys.
    fn pings<const N: usize>(keys: &KeyList) -> [Vec<u8>; N] {
        let (mut engine, mut sealer) = (engine(), sealing(keys).0.sealer);
        engine.set_seeds(vec![address()]);
        std::array::from_fn(|_| {
            engine.ping_seed(Time::ZERO, address());
            let ping = engine.poll_transmit(Time::ZERO).unwrap().bytes;
            sealer.seal(engine.table().own_life().instance, &ping).unwrap().to_vec()
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_datagram_that_cannot_be_sealed_is_a_send_error_and_a_problem() {
        let ((mut sealing, problems), address) = (sealing(&keys(1)), address());
        let mut endpoint = Endpoint::new(Network::new(0).bind(address), &problems);
        sealing.send(&mut endpoint, Instance::from_u64(1).unwrap(), address, b"no heartbeat");
        assert_eq!(endpoint.stats.send_errors, 1);
        assert_eq!(problems.list()[0].kind, "cannot_encrypt");
    }

    #[tokio::test(start_paused = true)]
    async fn refused_datagrams_are_counted_by_cause_and_are_a_problem_unless_junk_or_replayed() {
        let ([first, second], [plain], [other]) =
            (pings(&keys(1)), pings(&KeyList::plain()), pings(&keys(2)));
        for (datagram, expected, is_problem) in [
            (&b"junk"[..], [2, 0, 0, 0], false),
            (&plain, [2, 0, 0, 0], true),
            (&other, [0, 2, 0, 0], true),
            (&second[..second.len() - 1], [0, 0, 2, 0], true),
            (&first, [0, 0, 0, 2], false),
        ] {
            let (mut sealing, problems) = sealing(&keys(1));
            assert!(sealing.open(address(), &first).is_some());
            for _ in 0..2 {
                assert_eq!(sealing.open(address(), datagram), None);
                tokio::time::advance(Duration::from_secs(2)).await;
            }
            let report = crate::driver::report(&engine(), Default::default(), &sealing, Time::ZERO);
            let it = report.stats.seal;
            let counts =
                [it.refused_plain, it.refused_key, it.refused_altered, it.refused_replayed];
            assert_eq!((counts, !problems.list().is_empty()), (expected, is_problem));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_reported_bytes_include_the_overhead_of_encryption() {
        let ([sealed], [plain]) = (pings(&keys(1)), pings(&KeyList::plain()));
        let (mut sealing, problems) = sealing(&keys(1));
        let mut endpoint = Endpoint::new(Network::new(0).bind(address()), &problems);
        sealing.open(address(), &sealed);
        sealing.send(&mut endpoint, Instance::from_u64(1).unwrap(), address(), &plain);
        let stats = crate::driver::report(&engine(), endpoint.stats, &sealing, Time::ZERO).stats;
        let overhead = (sealed.len() - plain.len()) as u64;
        assert_eq!([stats.protocol.bytes_sent, stats.protocol.bytes_received], [overhead; 2]);
    }

    #[test]
    fn a_removed_key_opens_datagrams_only_during_its_grace_period() {
        let (mut sealing, [first, second, third]) = (sealing(&keys(1)).0, pings(&keys(1)));
        sealing.open(address(), &first);
        sealing.replace(Time::ZERO, &keys(2));
        assert_eq!(sealing.key_fingerprints, keys(2).fingerprints());
        for (after, ping, opens) in [(RETIRED_FOR / 2, second, true), (RETIRED_FOR, third, false)] {
            sealing.choose_key(Time::ZERO + after, engine().table());
            assert_eq!(sealing.sealer.key(), keys(2).ids().preferred());
            assert_eq!(sealing.open(address(), &ping).is_some(), opens);
        }
    }

    #[test]
    fn a_revoked_key_is_a_problem_while_it_is_listed() {
        let revoked = vec![keys(1).ids().preferred()];
        let (mut sealing, problems) = sealing(&KeyList { revoked: revoked.clone(), ..keys(1) });
        assert_eq!(problems.list()[0].kind, "revoked_key");
        sealing.replace(Time::ZERO, &KeyList { revoked, ..keys(2) });
        assert_eq!(problems.list(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn the_log_of_a_refusal_has_the_peer_as_a_field() {
        let (mut sealing, [other]) = (sealing(&keys(1)).0, pings(&keys(2)));
        let mut refuse = || logged(|_, _| _ = sealing.open(address(), &other)).concat();
        let first = refuse();
        tokio::time::advance(Duration::from_secs(2)).await;
        assert!((first + &refuse()).contains("peer=127.0.0.1:1"));
    }
}
