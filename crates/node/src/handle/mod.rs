//! What users hold: the builder of a node, and the handle to a running node.

pub(crate) mod builder;
mod calls;
pub(crate) mod catching_up;
pub(crate) mod changes;
pub(crate) mod group_calls;
pub(crate) mod leave;
mod overrides;
mod stopping;
mod watch;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use headcount_analytics::{History, HistoryReport};
use headcount_state::{Evidence, Name, OwnAttributes, Serving, Time};
use headcount_swim::{Ban, Census, ClusterHealth, Member, Members};
use headcount_wire::{Request, ViewMessage};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tracing::{Instrument, Span};

pub use self::leave::Leave;
use crate::base::error::NodeError;
use crate::base::listing::Listing;
use crate::base::stats::{Condition, NodeStats, Parameters, Part};
use crate::base::task::{BoxedCall, boxed};
use crate::diagnosis::rules::Diagnosis;
use crate::diagnosis::{Problem, ProblemReporter};
use crate::files::history::SharedHistory;
use crate::presence::doubt::Doubt;
use crate::presence::quorum::Quorum;
use crate::published::Shared;
use crate::published::command::Command;
use crate::published::contacts::Contacts;
use crate::published::events::Events;
use crate::published::reading::Reading;
use crate::published::remote_view::RemoteView;
use crate::published::voters::VotersView;
use crate::rpc::client::{Delivery, Requester};
use crate::rpc::service::Services;
use crate::seeds::discovery::with_ports;
use crate::seeds::join::{JoinReport, join};
use crate::store::Store;

/// One member of a cluster, running in this process.
///
/// This is a cheap handle. Clones refer to the same node, and dropping the last one shuts the node
/// down. Reading the node's state takes at most a short lock, and does not wait for a reply from
/// the protocol task. All methods are safe to call inside a loop over [`Events`].
///
/// When a method returns, its effect is already visible in [`Node::own`], [`Node::member`],
/// [`Node::members`], [`Node::bans`], [`Node::parameters`] and [`Node::is_ready`].
///
/// # What ends when
/// The table shows what happens to the work that a member has begun. Its writes are the keys,
/// messages and entries of shared maps that it has not sent yet.
///
/// | after | running handlers | calls in flight | leases | writes | event streams |
/// |---|---|---|---|---|---|
/// | a drain | go on | go on | are renewed | are sent | go on |
/// | [`Node::leave`] | are awaited until the deadline | go on | expire | are sent first | go on |
/// | its eviction | go on | go on | expire | are ignored during the ban | go on |
/// | it is declared failed | go on | calls to it end | are renewed if it reaches the voters | are sent when it returns | go on |
/// | [`Node::shutdown`] | are cancelled | end | expire | are lost, except saved maps | end |
///
/// - A call that ends in this way may have run, if it was sent. Later calls to a failed member keep
///   their deadlines.
/// - A peer refuses the new calls of an evicted member once it knows of the ban.
/// - A lease is never cut short. Call `Seat::resign` before you leave, so that the next leader need
///   not wait.
/// - Writes fail after a shutdown, and those to shared maps during a leave.
/// - Dropping the last handle has the effect of a shutdown. A `Seat` holds a handle.
#[derive(Clone, Debug)]
pub struct Node {
    inner: Arc<Inner>,
}

/// A handle that does not keep its node running, for handlers and background tasks. See
/// [`Node::downgrade`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WeakNode {
    inner: Weak<Inner>,
}

impl WeakNode {
    /// Returns a [`Node`] handle, or `None` if every `Node` handle has been dropped. The returned
    /// node may already be shut down.
    pub fn upgrade(&self) -> Option<Node> {
        self.inner.upgrade().map(|inner| Node { inner })
    }
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) cluster: String,
    pub(crate) name: Name,
    pub(crate) tcp_only: bool,
    pub(crate) bound: SocketAddr,
    pub(crate) shared: Arc<Shared>,
    pub(crate) store: Store,
    pub(crate) services: Services,
    pub(crate) requester: Arc<Requester>,
    pub(crate) commands: mpsc::Sender<Command>,
    pub(crate) runtime: Handle,
    pub(crate) span: Span,
    pub(crate) driver: AbortHandle,
    pub(crate) history: SharedHistory,
    pub(crate) voters: VotersView,
    pub(crate) voter_progress: catching_up::Progress,
    pub(crate) agent_progress: catching_up::Progress,
    /// Set by the first [`Node::watch_ownership`].
    pub(crate) key_holders: std::sync::OnceLock<Arc<dyn leave::HoldsKeys>>,
    /// See [`Node::note_stop_signal`].
    pub(crate) members_at_stop: std::sync::OnceLock<Members>,
    pub(crate) has_stop_signal: std::sync::atomic::AtomicBool,
    /// Closes once the history, the state and the maps are written, and a dedicated thread has ended.
    pub(crate) written: tokio::sync::watch::Receiver<()>,
}

impl Node {
    pub(crate) fn new(inner: Inner) -> Node {
        Node { inner: Arc::new(inner) }
    }

    /// A handle that does not keep this node running.
    pub fn downgrade(&self) -> WeakNode {
        WeakNode { inner: Arc::downgrade(&self.inner) }
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &str {
        &self.inner.cluster
    }

    /// This node's name.
    pub fn name(&self) -> &str {
        self.inner.name.as_str()
    }

    /// The advertised address, at which other members reach this node by UDP and TCP. It can change
    /// while the node runs, unless an IP address is configured: see [`crate::Builder::advertise`].
    pub fn address(&self) -> SocketAddr {
        self.inner.shared.read().report.address
    }

    /// The address that this node listens on. If port 0 was requested, the address has the port
    /// that was assigned.
    pub fn bound(&self) -> SocketAddr {
        self.inner.bound
    }

    /// A snapshot of the members that this node sees. Taking the snapshot and looking up a member
    /// are cheap at any cluster size, but iterating over a new snapshot copies the list.
    pub fn members(&self) -> Members {
        self.inner.shared.members()
    }

    /// Looks up a member by name, whatever its status. Takes a short lock, which the protocol task
    /// holds while it updates a member.
    pub fn member(&self, name: &str) -> Option<Member> {
        self.inner.shared.member(name)
    }

    /// Waits until the number of live members, including this node, reaches `members`. Returns the
    /// member list. Cancel safe.
    ///
    /// # Errors
    /// [`NodeError::Stopped`] if the node stops first.
    pub async fn wait_for(&self, members: usize) -> Result<Members, NodeError> {
        let mut events = self.events();
        loop {
            // The effect of an event is visible before the event arrives.
            let current = self.members();
            if current.live_len() >= members {
                return Ok(current);
            }
            events.next().await.ok_or(NodeError::Stopped)?;
        }
    }

    /// This node's own entry in the member list. `None` while another process holds this node's
    /// name after a name conflict.
    pub fn own(&self) -> Option<Member> {
        self.inner.shared.own(self.name())
    }

    /// The cluster's replicated key-value store. See [`crate::store`].
    pub fn store(&self) -> &Store {
        &self.inner.store
    }

    /// Subscribes to this node's events. The stream yields a snapshot of the members first, then
    /// events as they occur.
    pub fn events(&self) -> Events {
        Events::new(self.inner.shared.subscribe(), Arc::clone(&self.inner.shared))
    }

    /// Returns a handle for reading each member's load, uptime and network link measurements. Only
    /// members in direct contact with this node are included. The handle stays up to date and does
    /// not keep the node running.
    pub fn contacts(&self) -> Contacts {
        Contacts::new(Arc::clone(&self.inner.shared))
    }

    /// The cluster's health level, with the numbers of live and failed members. Refreshed at least
    /// once per protocol period. [`crate::Event::HealthChanged`] reports a change of the level. For
    /// JSON, use [`HealthView::of`](crate::view::HealthView::of).
    pub fn health(&self) -> ClusterHealth {
        self.inner.shared.read().report.health
    }

    /// The names of the members that are proven dead, among those that
    /// [`View::recent`](crate::view::View::recent) lists. They include missing members whose
    /// records have expired.
    pub(crate) fn proven_dead_within(&self, failed_within: Duration) -> Vec<String> {
        let listing = self.inner.shared.read().recent_listing(failed_within);
        let proven = listing.iter().filter(|member| member.is_proven_dead());
        proven.map(|member| member.name().to_string()).collect()
    }

    /// The members that a view lists. Unlike [`Node::members`], they include missing members whose
    /// records have expired.
    pub(crate) fn listed_members(&self) -> Vec<crate::Member> {
        self.listing().iter().cloned().collect()
    }

    pub(crate) fn listing(&self) -> Listing {
        self.inner.shared.read().listing()
    }

    /// The time elapsed since a timestamp that was taken on this node's clock, as in
    /// `node.elapsed(member.since())`.
    pub fn elapsed(&self, since: Time) -> Duration {
        self.now().since(since)
    }

    /// The current time on this node's monotonic clock. Timestamps such as [`Member::since`] use
    /// this clock.
    pub fn now(&self) -> Time {
        self.inner.shared.now()
    }

    /// Returns a copy of the membership events, such as joins and failures, that this node has
    /// recorded about other members. Recent events are kept individually, and older events only as
    /// totals. With [`crate::Builder::history_file`], the history includes events from before this
    /// node restarted. The history lags slightly behind [`Node::events`].
    pub fn history(&self) -> History {
        self.inner.history.history()
    }

    /// The evidence of the latest failures in [`Node::history`], each with the time of its event
    /// and its member.
    pub(crate) fn failure_evidence(&self) -> Vec<(u64, Name, Evidence)> {
        self.inner.history.failures()
    }

    /// Reliability statistics for each peer and for the whole cluster: failure counts,
    /// availability, mean time between failures and mean time to recovery. Computed from
    /// [`Node::history`], in time proportional to the number of members. For JSON, use
    /// [`ReportView::new`](crate::view::ReportView::new).
    pub fn reliability(&self) -> HistoryReport {
        self.inner.history.report()
    }

    /// Counters of the protocol and the sockets.
    pub fn stats(&self) -> NodeStats {
        let shared = &self.inner.shared;
        let store_dropped = self.inner.store.dropped();
        NodeStats {
            calls: self.requester().calls.overload.stats(),
            store_dropped,
            ..shared.read().report.stats
        }
    }

    /// How full each of the protocol's bounded queues and tables is. Refreshed once per protocol
    /// period. [`Event::NearlyFull`](crate::Event::NearlyFull) reports a queue or table that is
    /// close to its limit.
    pub fn occupancy(&self) -> Vec<Part> {
        self.inner.shared.read().samples.parts.clone()
    }

    /// Number of events that the slowest reader of [`Node::events`] has not read yet.
    pub fn unread_events(&self) -> usize {
        self.inner.shared.unread_events()
    }

    /// This node's own health, including whether its protocol task is running.
    pub fn condition(&self) -> Condition {
        self.inner.shared.read().condition()
    }

    /// The problems that this node has detected locally or in the cluster, with suggested remedies.
    /// Empty if there are no problems. `headcount doctor` shows the same problems.
    pub fn problems(&self) -> Vec<Problem> {
        let reading = self.inner.shared.read();
        self.problems_of(&reading, reading.condition(), &reading.listing())
    }

    pub(crate) fn problems_of(
        &self,
        reading: &Reading<'_>,
        condition: Condition,
        listing: &Listing,
    ) -> Vec<Problem> {
        let Inner { name, shared, .. } = &*self.inner;
        let ban = reading.bans.iter().find(|ban| ban.name == *name);
        let report = &reading.report;
        let diagnosis = Diagnosis {
            name,
            tcp_only: self.inner.tcp_only,
            condition,
            members: &listing.recorded,
            seeds: &reading.seed_problems,
            reported: &shared.problems.list(),
            parts: &reading.samples.parts,
            quorum: reading.settled_quorum(),
            ban: ban.map(|ban| (ban.until_ms.saturating_sub(shared.unix_ms()), ban.reason.clone())),
            listing,
            rejoins_at: report.rejoins_at,
            address: report.address,
            health: report.health,
            lost_together: report.lost_together,
            lossy_links: &reading.samples.lossy_links,
            detection_time: report.parameters.detection_time
                + report.period.saturating_sub(report.parameters.period),
            now: self.now(),
        };
        diagnosis.problems()
    }

    /// Lets the application add a problem of its own to [`Node::problems`].
    pub fn problem_reporter(&self) -> ProblemReporter {
        self.inner.shared.problems.reporter()
    }

    /// Whether this node is on the majority side of a network partition. Use the result to guard
    /// work that must not run on both sides: `if node.quorum().is_majority() { .. }`. Configure
    /// [`crate::Builder::voters`] or [`crate::Builder::expected_size`] first; otherwise the node
    /// never reports a majority. [`Quorum`] describes the limitations.
    pub fn quorum(&self) -> Quorum {
        self.inner.shared.read().quorum()
    }

    /// Whether this node is part of its cluster. A node without seeds is ready at once. A node with
    /// seeds is ready once it has joined through a seed. If another member reaches this node first, it is
    /// ready once it has that member's list, or after 13 s.
    ///
    /// A node is not ready if it is leaving, has stopped, has been evicted, or has lost a name
    /// conflict to another process.
    pub fn is_ready(&self) -> bool {
        self.inner.shared.is_ready()
    }

    /// Why [`Node::members`] may not show the cluster, or `None` if the node knows of no reason.
    /// Cheap enough for each request. [`Event::DoubtChanged`](crate::Event::DoubtChanged) follows
    /// each change.
    ///
    /// Nodes that are cut off together have no doubt; only [`Node::quorum`] covers that case. A
    /// restarted node without other seeds and without a [state file](crate::Builder::state_file)
    /// has none either: it is a cluster of one until a peer finds it.
    pub fn doubt(&self) -> Option<Doubt> {
        self.inner.shared.doubt()
    }

    /// Waits until [`Node::is_ready`], without a time limit. Cancel safe.
    ///
    /// # Errors
    /// [`NodeError::Stopped`] if the node stops first.
    pub async fn ready(&self) -> Result<(), NodeError> {
        if self.inner.shared.ready().await { Ok(()) } else { Err(NodeError::Stopped) }
    }

    /// Makes one attempt to join the cluster, contacting all `seeds` (`host` or `host:port`)
    /// concurrently. Returns when one seed accepts this node, when all seeds have failed, or at the
    /// deadline. If this node is leaving, the join fails immediately. Call it within a tokio runtime.
    ///
    /// An attempt with a seed's address goes on after this method returns or its future is dropped,
    /// so this node may still join. If the node knew no other host, [`Store::complete`] then waits
    /// for the cluster's data. A host name that has not resolved by then is not tried.
    ///
    /// The node does not keep these addresses as seeds. If the member at such an address leaves,
    /// and restarts without seeds or a state file, it is taken back only within five minutes, and
    /// only while no configured seed is live. Otherwise call this method again, or pass the address
    /// to the builder as a seed, which the node retries forever.
    pub async fn join<S: ToString>(
        &self,
        seeds: impl IntoIterator<Item = S>,
        deadline: Duration,
    ) -> JoinReport {
        let seeds = seeds.into_iter().map(|seed| seed.to_string()).collect();
        self.join_boxed(seeds, deadline).await
    }

    fn join_boxed(&self, seeds: Vec<String>, deadline: Duration) -> BoxedCall<'_, JoinReport> {
        Box::pin(async move {
            let mut report = JoinReport::default();
            let was_alone = !self.inner.shared.knows_other_host();
            let joined = async {
                join(&self.inner.commands, seeds, &mut report).await;
                self.published().await;
            };
            // At the deadline the report shows which seeds are still pending.
            let _ = timeout(deadline, joined).await;
            if was_alone && report.members() > 1 {
                self.inner.store.sync().catch_up();
            }
            report
        })
    }

    /// Replaces the seeds that were set with [`crate::Builder::seeds`]. The node retries the new
    /// seeds forever. Seeds from a ticket (join token) or a discovery source are kept, and no
    /// member is removed.
    ///
    /// # Errors
    /// [`NodeError::Setting`] if a seed is not a valid address; the old seeds then remain.
    /// [`NodeError::Stopped`] if the node has stopped.
    pub async fn set_seeds<S: ToString>(
        &self,
        seeds: impl IntoIterator<Item = S>,
    ) -> Result<(), NodeError> {
        let seeds = with_ports(seeds.into_iter().map(|seed| seed.to_string()))?;
        self.command(Command::SetSeeds(seeds)).await?;
        self.published().await;
        Ok(())
    }

    /// Replaces this node's tags.
    ///
    /// # Errors
    /// [`NodeError::Protocol`] if the tags take more than 256 bytes or a key is empty; the old tags
    /// then remain. [`NodeError::Stopped`] if the node has stopped.
    pub async fn set_tags<K: Into<String>, V: Into<String>>(
        &self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), NodeError> {
        let tags = tags.into_iter().map(|(key, value)| (key.into(), value.into()));
        self.set_tags_boxed(tags.collect()).await
    }

    fn set_tags_boxed(&self, tags: Vec<(String, String)>) -> BoxedCall<'_, Result<(), NodeError>> {
        self.set_own(OwnAttributes::Tags(BTreeMap::from_iter(tags)))
    }

    /// Sets one of this node's tags. Other tags are kept.
    ///
    /// # Errors
    /// The same as for [`Node::set_tags`].
    pub async fn set_tag(
        &self,
        key: impl Into<String>,
        value: impl Into<String>,
    ) -> Result<(), NodeError> {
        self.change_tags([(key, Some(value))]).await
    }

    /// Removes one of this node's tags. Does nothing if the tag is not set.
    ///
    /// # Errors
    /// [`NodeError::Stopped`] if the node has stopped.
    pub async fn remove_tag(&self, key: impl Into<String>) -> Result<(), NodeError> {
        self.change_tags([(key, None::<String>)]).await
    }

    /// Changes several of this node's tags at once: `Some(value)` sets a tag, and `None` removes
    /// it. Other tags are kept.
    ///
    /// # Errors
    /// Fails if the tags would exceed 256 bytes, a key is empty, or the node has stopped. See
    /// [`Node::set_tags`] for the error variants.
    pub async fn change_tags<K: Into<String>, V: Into<String>>(
        &self,
        changes: impl IntoIterator<Item = (K, Option<V>)>,
    ) -> Result<(), NodeError> {
        let changes = changes.into_iter().map(|(key, value)| (key.into(), value.map(Into::into)));
        self.change_tags_boxed(changes.collect()).await
    }

    fn change_tags_boxed(
        &self,
        changes: Vec<(String, Option<String>)>,
    ) -> BoxedCall<'_, Result<(), NodeError>> {
        self.set_own(OwnAttributes::SomeTags(BTreeMap::from_iter(changes)))
    }

    /// Sets whether the application is ready for work. This does not affect liveness: a node that
    /// is not ready for work remains a live member of the cluster.
    ///
    /// # Errors
    /// [`NodeError::Stopped`] if the node has stopped.
    pub async fn set_serving(&self, serving: Serving) -> Result<(), NodeError> {
        self.set_own(OwnAttributes::Serving(serving)).await
    }

    /// Ends this node's flap damping, until its next outage.
    pub(crate) async fn end_damping(&self) -> Result<(), NodeError> {
        self.command(Command::EndDamping).await?;
        self.published().await;
        Ok(())
    }

    /// Sets the load that this node reports with every heartbeat, in percent; values above 100
    /// count as 100. `None` reports no load.
    ///
    /// Headcount does not measure load, so an agent's own load is always empty.
    /// `headcount members --wide` shows the load of the members that a node is in direct contact
    /// with.
    ///
    /// # Errors
    /// [`NodeError::Stopped`] if the node has stopped.
    pub async fn set_load(&self, percent: Option<u8>) -> Result<(), NodeError> {
        self.command(Command::SetLoad(percent)).await
    }

    /// The cluster-wide failure detector settings.
    pub fn parameters(&self) -> Parameters {
        self.inner.shared.read().report.parameters
    }

    /// The voters or the expected size with which this node has started.
    pub(crate) fn configured_voters(&self) -> VotersView {
        self.inner.voters.clone()
    }

    /// The bans that this node knows of. See [`Node::evict`].
    pub fn bans(&self) -> Vec<Ban> {
        self.inner.shared.read().bans.to_vec()
    }

    /// Runs a census: asks every live member whether it sees the same members as this node. A
    /// census takes one or two protocol periods. With 10,000 members or more, it takes six periods.
    /// Simultaneous callers share one census. For a cheaper estimate, use [`Members::agreement`].
    /// Cancel safe.
    ///
    /// # Errors
    /// [`NodeError::Stopped`] if the node has stopped.
    pub async fn census(&self) -> Result<Census, NodeError> {
        self.execute(Command::Census).await
    }

    /// Fetches another member's member list and link measurements, for example to compare them with
    /// this node's. Takes a round trip or two, or up to 15 protocol periods if the member does not
    /// answer. Cancel safe.
    ///
    /// # Errors
    /// [`NodeError::UnknownMember`], [`NodeError::NoAnswer`], or [`NodeError::Stopped`] if the node
    /// has stopped.
    pub async fn view_of(&self, name: &str) -> Result<RemoteView, NodeError> {
        self.view_of_boxed(name).await
    }

    fn view_of_boxed<'a>(&'a self, name: &'a str) -> BoxedCall<'a, Result<RemoteView, NodeError>> {
        Box::pin(async move {
            if name == self.name() {
                let voters = self.configured_voters();
                return Ok(RemoteView::own(&self.inner.name, &self.inner.shared, voters));
            }
            let no_answer =
                |problem: String| NodeError::NoAnswer { member: name.to_owned(), problem };
            let reply = self.requester().ask(name, Request::View, Delivery::default()).await?;
            let ViewMessage { reply, details, .. } =
                ViewMessage::decode(&reply).map_err(|error| no_answer(error.to_string()))?;
            if reply.name.as_str() != name {
                return Err(no_answer(format!(
                    "another member, {}, is at its address",
                    reply.name
                )));
            }
            Ok(RemoteView::new(reply, details.as_deref(), self.now()))
        })
    }

    /// Lets a new session apply the bans and parameters that its agent has from a state file and
    /// does not gossip.
    pub(crate) async fn borrow_settings_of(&self, agent: &Node) -> Result<(), NodeError> {
        let settings = agent.execute(Command::DoubtfulSettings).await?;
        self.command(Command::BorrowSettings(Box::new(settings))).await
    }

    /// The span that names this node in the log.
    pub(crate) fn span(&self) -> &Span {
        &self.inner.span
    }

    /// Runs a task on the runtime of this node.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.inner.runtime.spawn(boxed(task.instrument(self.span().clone())));
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.inner.runtime
    }

    pub(crate) fn requester(&self) -> &Arc<Requester> {
        &self.inner.requester
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.inner.shared
    }

    pub(crate) fn key_holders(&self) -> &std::sync::OnceLock<Arc<dyn leave::HoldsKeys>> {
        &self.inner.key_holders
    }

    pub(crate) fn expect_keys(&self) {
        self.inner.shared.expects_keys.store(true, std::sync::atomic::Ordering::Release);
        // Only wakes the driver, which a full queue does too.
        let _ = self.inner.commands.try_send(Command::Barrier(oneshot::channel().0));
    }

    pub(crate) fn services(&self) -> &Services {
        &self.inner.services
    }

    fn set_own(&self, change: OwnAttributes) -> BoxedCall<'_, Result<(), NodeError>> {
        Box::pin(
            async move { Ok(self.execute(|reply| Command::SetAttributes(change, reply)).await??) },
        )
    }

    /// Returns the driver's reply to a command, once readers see its effect.
    async fn execute<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
    ) -> Result<T, NodeError> {
        let (reply, answer) = oneshot::channel();
        self.command(command(reply)).await?;
        let answer = answer.await.map_err(|_| NodeError::Stopped)?;
        self.published().await;
        Ok(answer)
    }

    /// Waits until readers see all that the driver has done so far.
    fn published(&self) -> BoxedCall<'_, ()> {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            // Both fail only if the driver has ended, and it publishes everything first.
            let _ = self.command(Command::Barrier(reply)).await;
            let _ = answer.await;
        })
    }

    pub(crate) fn command(&self, command: Command) -> BoxedCall<'_, Result<(), NodeError>> {
        Box::pin(
            async move { self.inner.commands.send(command).await.map_err(|_| NodeError::Stopped) },
        )
    }
}
