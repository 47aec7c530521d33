//! Carries the questions of all maps and job runners of a node, and answers those of its peers.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use headcount_state::{Instance, MemberId, Name};
use headcount_wire::CallFailure;
use headcount_wire::keys::{KeyQuestion, KeyReply, Message, MovedValue};
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{Level, Span};

use super::holder::{Holder, wait};
use super::lock;
use super::own_keys::OwnershipChanges;
use super::rounds::{Outcome, Permit, Rounds};
use crate::base::error::CallError;
use crate::base::task::BoxedCall;
use crate::diagnosis::ProblemKind;
use crate::handle::Node;
use crate::handle::leave::HoldsKeys;
use crate::published::Shared;
use crate::published::key_holders::takes_keys;
use crate::rpc::capacity::KEYS_SERVICE;
use crate::rpc::client::{Delivery, Requester};
use crate::rpc::service::Call;
use crate::store::Store;

/// How long a job or a guard may go on after its key has moved.
pub(super) const GRACE: Duration = Duration::from_secs(3);

/// A key's next owner waits this long for a job that is cancelled, but has not ended.
pub(super) const CANCEL_TIME: Duration = Duration::from_secs(1);

/// The maps or runners that answer the same questions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Group {
    Jobs,
    Maps,
    NamedMap(String),
}

impl Group {
    fn name(&self) -> String {
        match self {
            Group::Jobs => "jobs".to_owned(),
            Group::Maps => "maps".to_owned(),
            Group::NamedMap(name) => format!("map {name}"),
        }
    }
}

/// The entries of a map or a job runner. Only a named map has pages.
pub(super) trait Holdings: Any + Send + Sync {
    fn holder(&self) -> &Holder;

    /// Whether no entry with such a key remains, among those that the present permit assigns elsewhere.
    fn has_none(&self, is_owed: &dyn Fn(&Permit, &str) -> bool) -> bool;

    /// Whether no value remains, and none was dropped since this node last served.
    fn has_moved_all(&self) -> bool {
        true
    }

    /// Deletes the asker's last page, or offers it again.
    fn settle_page(&self, _asker: MemberId, _question: &KeyQuestion) {}

    fn give_page(&self, _asker: MemberId, _question: &KeyQuestion) -> Vec<MovedValue> {
        Vec::new()
    }

    fn take_reply(&self, peer: &Name, number: u64, reply: &KeyReply) {
        self.holder()
            .change(|rounds| rounds.hear(peer.id(), number, Outcome::Reply(reply, Vec::new())));
    }
}

/// A peer that holds keys too.
struct Partner {
    instance: Instance,
    /// The last write to a shared map that it has. A delivery holds the lock, so that the leave and the
    /// questions of several groups send no write twice.
    through: Arc<tokio::sync::Mutex<u64>>,
}

/// Does not keep the node running.
pub(super) struct Exchange {
    holdings: Mutex<Vec<(Group, Weak<dyn Holdings>)>>,
    has_had_holdings: AtomicBool,
    changed: Arc<Notify>,
    partners: Mutex<BTreeMap<MemberId, Partner>>,
    shared: Arc<Shared>,
    requester: Arc<Requester>,
    store: Store,
    span: Span,
}

impl Exchange {
    pub(super) fn of(node: &Node) -> Arc<Exchange> {
        let new = || {
            let (holdings, has_had_holdings, changed, partners) = Default::default();
            let (shared, requester) = (Arc::clone(node.shared()), Arc::clone(node.requester()));
            let (store, span) = (node.store().clone(), node.span().clone());
            Arc::new(Exchange {
                holdings,
                has_had_holdings,
                changed,
                partners,
                shared,
                requester,
                store,
                span,
            })
        };
        let held = node.key_holders().get_or_init(|| {
            let exchange = new();
            let answering = Arc::clone(&exchange);
            node.try_serve(KEYS_SERVICE, move |call| Arc::clone(&answering).answer(call));
            node.expect_keys();
            exchange
        });
        let held: Arc<dyn Any + Send + Sync> = Arc::clone(held) as _;
        // Only this function sets it.
        held.downcast().unwrap_or_else(|_| new())
    }

    /// Creates a map or runner, and begins its first round. `new` also learns the group, which is that of
    /// the unnamed maps if the name is taken.
    pub(super) fn add<H: Holdings>(
        self: &Arc<Self>,
        changes: OwnershipChanges,
        mut group: Group,
        new: impl FnOnce(Holder, &Group) -> H,
    ) -> Arc<H> {
        let mut all = lock(&self.holdings);
        all.retain(|(_, holdings)| holdings.strong_count() > 0);
        if let Group::NamedMap(name) = &group
            && all.iter().any(|(other, _)| *other == group)
        {
            // Not a `Problem`: only a change of the program ends it.
            tracing::event!(
                parent: &self.span,
                Level::ERROR,
                "this node has a map {name:?} already, so the new map has no name, and its values do not \
                 move; clone the first map, or choose another name"
            );
            group = Group::Maps;
        }
        let (changed, requester) = (Arc::clone(&self.changed), Arc::clone(&self.requester));
        let holdings =
            Arc::new(new(Holder::new(changes, group != Group::Jobs, changed, requester), &group));
        let weak: Weak<dyn Holdings> = Arc::downgrade(&holdings) as _;
        holdings.holder().spawn(Arc::clone(self).ask_peers(Weak::clone(&weak), group.name()));
        all.push((group, weak));
        self.has_had_holdings.store(true, Ordering::Release);
        holdings
    }

    fn those(&self, is_wanted: impl Fn(&Group) -> bool) -> Vec<Arc<dyn Holdings>> {
        let all = lock(&self.holdings);
        all.iter()
            .filter(|(group, _)| is_wanted(group))
            .filter_map(|(_, it)| it.upgrade())
            .collect()
    }

    async fn ask_peers(self: Arc<Self>, holdings: Weak<dyn Holdings>, group: String) {
        let (mut calls, mut open) =
            (JoinSet::new(), BTreeMap::<(MemberId, u64), AbortHandle>::new());
        let reporter = self.span.in_scope(|| self.shared.problems.reporter());
        loop {
            let changed = self.changed.notified();
            let ask = |rounds: &mut Rounds| {
                open.extract_if(.., |(peer, number), _| !rounds.is_open(*peer, *number))
                    .for_each(|(_, call)| call.abort());
                for (peer, question) in rounds.take_questions() {
                    let (id, question) = (
                        (peer.id(), question.number),
                        KeyQuestion { group: group.clone(), ..question },
                    );
                    open.insert(
                        id,
                        calls.spawn(Arc::clone(&self).ask(peer, question, rounds.question_time())),
                    );
                }
                (
                    rounds.due().into_iter().chain(rounds.next_question_at()).min(),
                    rounds.overdue_peer().cloned(),
                )
            };
            let Some((due, overdue)) = holdings.upgrade().and_then(|it| it.holder().look(ask))
            else {
                return;
            };
            reporter.set(overdue.map(|peer| {
                let message =
                    format!("its sharded keys wait for {peer}, which is live but does not answer");
                ProblemKind::KeysWaiting
                    .public(message, "check that the two reach each other over TCP, and that nothing blocks that member's runtime")
            }));
            let ended = tokio::select! {
                biased;
                Some(ended) = calls.join_next() => ended.ok(),
                () = wait(&self.requester, changed, due.map(|at| at.since(self.shared.now()))) => None,
                () = self.keep_checking(&holdings) => None,
            };
            let Some(((peer, number, result), holdings)) = ended.zip(holdings.upgrade()) else {
                continue;
            };
            let hear = |outcome| {
                _ = holdings.holder().change(|rounds| rounds.hear(peer.id(), number, outcome))
            };
            match result.map(KeyReply::decode) {
                Ok(Ok(reply)) if reply.version.is_some() => {
                    self.note_partner(peer.id());
                    holdings.take_reply(&peer, number, &reply);
                }
                Ok(Ok(KeyReply { is_released: true, .. }))
                | Err(CallError::Service { failure: CallFailure::UnknownService, .. }) => {
                    hear(Outcome::Absent)
                }
                _ => hear(Outcome::Failed),
            }
            self.changed.notify_waiters();
        }
    }

    /// Notices changes that cause no event, such as a stall of the driver. A check that finds nothing wakes no
    /// other task. Returns once the holder has ended.
    async fn keep_checking(&self, holdings: &Weak<dyn Holdings>) {
        while let Some(time) = holdings.upgrade().and_then(|it| it.holder().check()) {
            self.requester.sleep(time).await;
        }
    }

    async fn ask(
        self: Arc<Self>,
        peer: Name,
        question: KeyQuestion,
        time: Duration,
    ) -> (Name, u64, Result<Bytes, CallError>) {
        let delivery = Delivery { deadline: Some(time), ..Delivery::default() };
        let result = self
            .requester
            .call(&peer, KEYS_SERVICE, question.encode_to_vec().into(), delivery)
            .await;
        (peer, question.number, result)
    }

    async fn answer(self: Arc<Self>, call: Call) -> Result<Bytes, &'static str> {
        let question = KeyQuestion::decode(call.body).or(Err("cannot decode the question"))?;
        let asker = call.caller.ok_or("the question names no member")?.id();
        let group = self.those(|group| group.name() == question.group);
        let holders = || group.iter().map(|holdings| holdings.holder());
        let hold_time =
            holders().find_map(|it| it.look(|rounds| rounds.hold_time())).unwrap_or_default();

        let is_listed = || {
            holders()
                .all(|it| it.look(|rounds| rounds.lists_asker(asker, &question)) != Some(false))
        };
        let listed = timeout(hold_time * 2, self.until(|| is_listed().then_some(())));
        listed.await.or(Err("does not list that version of the caller yet"))?;
        self.note_partner(asker);
        for holdings in &group {
            holdings.holder().change(|rounds| rounds.take_question(asker, &question));
            holdings.settle_page(asker, &question);
        }

        let end = Instant::now() + if question.page_bytes > 0 { hold_time } else { Duration::ZERO };
        let reply = loop {
            let changed = self.changed.notified();
            let reply = reply(&group, asker, &question);
            if reply.is_released || !reply.page.is_empty() || Instant::now() >= end {
                break reply;
            }
            let _ = timeout_at(end, changed).await;
        };
        if reply.is_released && question.serves && question.waits {
            let time = self.shared.read().report.parameters.detection_time;
            self.deliver_writes(asker, time.min(self.requester.handler_time() / 2)).await;
        }
        Ok(reply.encode_to_vec().into())
    }

    async fn until<T>(&self, mut found: impl FnMut() -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = found() {
                return found;
            }
            // No notification marks the end of the wait for a job that blocks its thread.
            let _ = timeout(CANCEL_TIME, changed).await;
        }
    }

    fn note_partner(&self, peer: MemberId) {
        let members = self.shared.members();
        let Some(instance) = members.shared(peer).map(|it| it.life().instance) else { return };
        let mut partners = lock(&self.partners);
        if partners.get(&peer).is_none_or(|known| known.instance != instance) {
            if partners.len() >= members.len() {
                partners.retain(|id, _| members.shared(*id).is_some());
            }
            partners.insert(peer, Partner { instance, through: Arc::default() });
        }
    }

    /// Gives a partner the writes to shared maps that it may lack.
    async fn deliver_writes(&self, peer: MemberId, time: Duration) {
        let through = lock(&self.partners).get(&peer).map(|it| Arc::clone(&it.through));
        let Some(through) = through.filter(|_| self.has_had_holdings()) else { return };
        let delivery = async {
            let mut through = through.lock().await;
            self.store.deliver_to(peer, *through).await.map(|change| *through = change)
        };
        if timeout(time, delivery).await != Ok(Some(()))
            && let Some(peer) = self.shared.members().shared(peer).filter(|it| takes_keys(it))
        {
            // Not a `Problem`: the writes still spread.
            tracing::event!(
                parent: &self.span,
                Level::WARN,
                member = %peer.name(),
                "{} may take keys before it has this node's last writes to shared maps",
                peer.name()
            );
        }
    }
}

/// The reply of all maps or runners of a group.
fn reply(group: &[Arc<dyn Holdings>], asker: MemberId, question: &KeyQuestion) -> KeyReply {
    let mut reply = KeyReply { is_released: true, ..KeyReply::default() };
    let served = Vec::from_iter(group.iter().map(|it| it.holder().read().permit.serves()));
    let is_owed = |permit: &Permit, key: &str| !permit.serves() || permit.is_outranked(asker, key);
    for holdings in group {
        if holdings.holder().look(|rounds| rounds.concerns(asker)) != Some(false)
            && !holdings.has_none(&is_owed)
        {
            reply.is_released = false;
            reply.page = holdings.give_page(asker, question);
        }
    }
    for (holdings, served) in group.iter().zip(served) {
        holdings.holder().look(|rounds| {
            // After a drain, a release would mean more than was checked.
            reply.is_released &= served == rounds.permit().serves();
            rounds.reply(asker, question, &mut reply);
        });
    }
    reply
}

impl fmt::Debug for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exchange").finish_non_exhaustive()
    }
}

impl HoldsKeys for Exchange {
    fn has_had_holdings(&self) -> bool {
        self.has_had_holdings.load(Ordering::Acquire)
    }

    fn end_work(&self, time: Duration) -> BoxedCall<'_, ()> {
        Box::pin(async move {
            let all = self.those(|group| !matches!(group, Group::NamedMap(_)));
            let has_ended = |holdings: &Arc<dyn Holdings>| {
                let permit = Arc::clone(&holdings.holder().read().permit);
                // Hidden values go nowhere.
                !permit.is_sure() || !permit.serves() && holdings.has_none(&|_, _| true)
            };
            let ended = || self.until(|| all.iter().all(has_ended).then_some(()));
            let _ = timeout(time, ended()).await;
            for holdings in &all {
                holdings.holder().change(Rounds::end_grace);
            }
            let _ = timeout(CANCEL_TIME.min(time / 3), ended()).await;
        })
    }

    fn hand_over(
        self: Arc<Self>,
        writes_time: Duration,
        time: Duration,
    ) -> BoxedCall<'static, bool> {
        Box::pin(async move {
            let successors = Vec::from_iter(lock(&self.partners).keys().copied());
            let is_successor =
                |peer: &MemberId| self.shared.directory.get(peer).is_some_and(|it| it.is_serving());
            let deliver = |peer| {
                let exchange = Arc::clone(&self);
                async move { exchange.deliver_writes(peer, writes_time).await }
            };
            let deliveries: JoinSet<_> =
                successors.into_iter().filter(is_successor).map(deliver).collect();

            let maps = self.those(|group| matches!(group, Group::NamedMap(_)));
            let is_empty = |map: &Arc<dyn Holdings>| {
                !map.holder().read().permit.serves() && map.has_none(&|_, _| true)
            };
            let is_over = |map: &Arc<dyn Holdings>| {
                let is_empty = is_empty(map);
                let is_over = map.holder().change(|rounds| rounds.has_handed_over(is_empty));
                is_over.is_none_or(|(is_over, _)| is_over)
            };
            // Every map must look for its successor, so none is skipped.
            let are_over = || (maps.iter().filter(|map| !is_over(map)).count() == 0).then_some(());
            let _ = timeout(time, self.until(are_over)).await;
            deliveries.join_all().await;
            maps.iter().all(|map| map.has_moved_all())
        })
    }
}
