use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use headcount_state::{Serving, Tags};
use headcount_swim::{Config, Detector, Electorate, Exchange, GossipMode};
use headcount_wire::ClusterId;

use crate::base::text::DEFAULT_BIND;
use crate::diagnosis::watchers::Given;
use crate::files::keys::{KeySettings, Secret};
use crate::handle::Node;
use crate::seeds::discovery::Discovery;
use crate::seeds::source::Source;
use crate::store::{InitialKeys, Key, Limits, Store};

/// Configures and starts a [`Node`]. Every setting has a default. [`Builder::start`] checks all
/// settings.
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until it is started"]
pub struct Builder {
    pub(crate) cluster: String,
    pub(crate) name: Option<String>,
    pub(crate) bind: String,
    pub(crate) advertise: Option<String>,
    pub(crate) seeds: Vec<String>,
    pub(crate) sources: Vec<Source>,
    pub(crate) bootstrap_expect: usize,
    pub(crate) tags: Tags,
    pub(crate) zone: String,
    pub(crate) serving: Serving,
    pub(crate) load: Option<u8>,
    pub(crate) event_buffer: usize,
    pub(crate) store_bytes: usize,
    pub(crate) shared_bytes: usize,
    pub(crate) initial_keys: InitialKeys,
    pub(crate) agent_store: Option<Store>,
    pub(crate) voters: Option<Vec<String>>,
    pub(crate) history_file: Option<PathBuf>,
    pub(crate) state_file: Option<PathBuf>,
    pub(crate) saves_maps: bool,
    pub(crate) takeover_note: Option<String>,
    pub(crate) boot_id: String,
    pub(crate) keys: KeySettings,
    pub(crate) tcp_only: bool,
    pub(crate) will: Option<bool>,
    pub(crate) quiet: bool,
    pub(crate) is_agent: bool,
    pub(crate) dedicated_thread: bool,
    pub(crate) config: Config,
    pub(crate) given: Given,
}

impl Node {
    /// Returns a builder for a node that belongs to the cluster named `cluster`.
    pub fn builder(cluster: impl Into<String>) -> Builder {
        Builder::new(cluster.into())
    }
}

impl Builder {
    fn new(cluster: String) -> Builder {
        Builder {
            config: Config {
                cluster_name: cluster.clone(),
                ..Config::new(ClusterId::of(&cluster))
            },
            cluster,
            name: None,
            bind: DEFAULT_BIND.to_string(),
            advertise: None,
            seeds: Vec::new(),
            sources: Vec::new(),
            bootstrap_expect: 0,
            tags: Tags::new(),
            zone: String::new(),
            serving: Serving::default(),
            load: None,
            event_buffer: 1_024,
            store_bytes: Limits::default().member_bytes,
            shared_bytes: Limits::default().shared_bytes,
            initial_keys: InitialKeys::default(),
            agent_store: None,
            voters: None,
            history_file: None,
            state_file: None,
            saves_maps: true,
            takeover_note: None,
            boot_id: String::new(),
            keys: KeySettings::default(),
            tcp_only: false,
            will: None,
            quiet: false,
            is_agent: false,
            given: Given::default(),
            dedicated_thread: false,
        }
    }

    /// Sets this node's name: 1 to 255 bytes, unique in the cluster. A restarted process can reuse
    /// its previous name. Default: the host name, so several nodes on one host need explicit names.
    pub fn name(mut self, name: impl Into<String>) -> Builder {
        self.name = Some(name.into());
        self
    }

    /// The address to listen on, for UDP and TCP: `host`, `host:port` or `:port`. Port 0 takes a
    /// free port. With `0.0.0.0`, `[::]` or no host, the node listens on all interfaces, over both
    /// IPv4 and IPv6. Default: `0.0.0.0:7946`.
    pub fn bind(mut self, address: impl ToString) -> Builder {
        self.bind = address.to_string();
        self
    }

    /// Sends all traffic over TCP, for networks that block UDP. All members of the cluster must use
    /// the same setting.
    pub fn tcp_only(mut self) -> Builder {
        self.tcp_only = true;
        self
    }

    /// Turns fast crash detection on or off. Default: on.
    ///
    /// Three peers each keep a connection open to this process. A crash closes the connections, so
    /// the cluster learns of the crash within milliseconds. This node also watches other members in
    /// the same way. If a proxy carries all traffic between members, turn the feature off: a
    /// restart of the proxy looks like a crash.
    ///
    /// The feature needs [`Detector::Observers`]. With another detector, turning it on is a
    /// [problem](Node::problems).
    pub fn will(mut self, will: bool) -> Builder {
        self.will = Some(will);
        self
    }

    /// Runs the membership protocol and its sockets on a dedicated thread, so that blocking code in
    /// the application cannot cause peers to declare this node failed. The price is that a hung
    /// application still looks alive to its peers. Default: off.
    ///
    /// Handlers, discovery sources, leader election and the gossip of the key-value store stay on
    /// the runtime that calls [`Builder::start`], so blocking still delays them. The thread ends
    /// when the node stops or that runtime shuts down. The thread also reads the store, so the
    /// closure of `SharedMap::update`, which locks the store, must never block.
    ///
    /// [`Builder::start_on`] rejects this option, and `testing::Cluster` ignores it.
    pub fn dedicated_thread(mut self) -> Builder {
        self.dedicated_thread = true;
        self
    }

    /// Makes a session answer its peers from the store of its agent, and hold no copy.
    pub(crate) fn share_store_of(mut self, agent: &Node) -> Builder {
        self.agent_store = Some(agent.store().clone());
        self
    }

    /// Lowers the log level of membership events to debug. Use it when one process runs many nodes,
    /// which would all log the same events.
    pub fn quiet(mut self) -> Builder {
        self.quiet = true;
        self
    }

    /// The address that this node advertises to other members: `host`, `host:port` or `:port`.
    /// Default port: the port that the node listens on. Put an IPv6 address in brackets if a port
    /// follows.
    ///
    /// With a subnet such as `10.2.0.0/24`, or an interface such as `interface:eth1`, the node
    /// advertises a matching address of its host, so all hosts can share the setting. Among several
    /// matches it prefers an interface that is up, then IPv4, then the first address that the
    /// system lists. Until an address matches, the node neither contacts nor answers members, is
    /// not ready, and reports a [problem](Node::problems). If [`Builder::bind`] names one address,
    /// that address must match.
    ///
    /// By default, the node advertises its bind address. If the node is bound to all addresses, it
    /// advertises the first available address in this list:
    /// - the local address that has a route to the first remote seed,
    /// - loopback, if all seeds are loopback addresses,
    /// - the local address that has a route to other networks,
    /// - loopback.
    ///
    /// The log says which address was chosen and why.
    ///
    /// The host may lose the advertised address, for example with DHCP. If the address was chosen
    /// automatically, the node then switches to another local address that can reach a member. If
    /// the address came from a host name, the node resolves the name again. With a subnet or an
    /// interface, the node switches only to another match. An IP address given here or to
    /// [`Builder::bind`] never changes.
    pub fn advertise(mut self, address: impl ToString) -> Builder {
        self.advertise = Some(address.to_string());
        self
    }

    /// Adds seeds: the members through which this node joins the cluster. Each seed is `host:port`,
    /// or `host` for port 7946. Put an IPv6 address in brackets: an ambiguous one, such as
    /// `::1:7001`, is refused. By default there are no seeds, and the node starts a new cluster that other
    /// nodes can join.
    ///
    /// The node tries a few seed addresses at random, then more while none answers, and retries
    /// forever. It resolves host names for each attempt, and every minute after joining. A member
    /// that disappears from DNS stays in the cluster. The node is ready once it has joined through
    /// a seed or has learned of another member.
    ///
    /// The node skips its own address in the list, so all nodes can share one list. If the list
    /// contains only the node's own IP address and port, the node starts a new cluster. If the only
    /// seed is a host name that resolves to this node alone, the node does not start a cluster. It
    /// logs a warning and waits, because DNS may soon list other members.
    ///
    /// On several hosts, use one DNS name as the seed, with
    /// [`bootstrap_expect(1)`](Builder::bootstrap_expect). The name must list all instances, also
    /// those that are not ready. An instance that finds only itself starts a cluster and runs
    /// everything. Use fixed addresses only with a [state file](Builder::state_file), and change the
    /// seeds (or the ticket) on every host before the last seed host is replaced.
    pub fn seeds<S: ToString>(mut self, seeds: impl IntoIterator<Item = S>) -> Builder {
        self.seeds.extend(seeds.into_iter().map(|seed| seed.to_string()));
        self
    }

    /// Sets how long a failed member counts as *missing* if it does not rejoin. Missing members
    /// lower the cluster's health level. The value must be between the detection time and one year,
    /// but a node uses at most 49 days and reports a longer time as a problem. Default: 24 h.
    /// Choose a shorter time if failed machines are replaced under new names.
    pub fn missing_ttl(mut self, ttl: Duration) -> Builder {
        self.config.missing_ttl = ttl;
        self
    }

    /// Adds a source of seeds that may change while the node runs, such as a
    /// [`SeedFile`](crate::discovery::SeedFile). If the source lists no seeds, the node waits for
    /// seeds to appear instead of starting a new cluster.
    pub fn discover(mut self, discovery: impl Discovery) -> Builder {
        self.sources.push(Source::new(discovery));
        self
    }

    /// Sets how many members this node must see, including itself, before it becomes ready. Use
    /// this if all nodes of a new cluster start at once and must find each other before they begin
    /// work. A restarted node does not wait if its [state file](Builder::state_file) shows that the
    /// cluster had reached this size, and lists a peer that the node has met under its present
    /// name, and that had not left.
    ///
    /// After a graceful stop of all members, the nodes wait for this many members again. If fewer
    /// may return, lower the value to 1 once the cluster has formed.
    ///
    /// Default: 0. With 0 or 1, a joining node is ready as soon as it has found another member. The
    /// two values differ only if the seeds are host names that all resolve to this node. In that
    /// case, 1 starts a new cluster, and 0 keeps waiting for another member.
    pub fn bootstrap_expect(mut self, members: usize) -> Builder {
        self.bootstrap_expect = members;
        self
    }

    /// Sets the ticket, a join token that contains encryption keys and seeds. The ticket's seeds
    /// are added to [`Builder::seeds`]. All nodes use the same ticket, including the first node.
    /// Keep it secret.
    ///
    /// If other hosts can reach the node, set a ticket or an encryption key, or turn encryption off
    /// with [`Builder::plain`]. On a loopback address, encryption is optional.
    pub fn ticket(mut self, text: impl Into<String>) -> Builder {
        self.keys.ticket = Some(Secret(text.into()));
        self
    }

    /// Reads the cluster's encryption keys from a file, one key per line. `headcount keygen`
    /// generates a key. The file takes precedence over the keys in a ticket (join token).
    ///
    /// The node reloads the file after each change, so you can rotate keys while the cluster runs.
    pub fn key_file(mut self, path: impl Into<PathBuf>) -> Builder {
        self.keys.file = Some(path.into());
        self
    }

    /// Sets the cluster's encryption keys as text, in the format of [`Builder::key_file`]. A key
    /// file takes precedence over this setting, and this setting takes precedence over the keys in
    /// a ticket (join token).
    pub fn keys(mut self, text: impl Into<String>) -> Builder {
        self.keys.keys = Some(Secret(text.into()));
        self
    }

    /// Uses no encryption. Every host that reaches this node can then read and change the member
    /// list.
    pub fn plain(mut self) -> Builder {
        self.keys.plain = true;
        self
    }

    /// Adds a tag, visible to all members. All tags together are limited to 256 bytes.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Builder {
        self.tags.insert(key.into(), value.into());
        self
    }

    /// Adds tags to this node. Tags are key-value pairs that all members can see.
    pub fn tags<K: Into<String>, V: Into<String>>(
        mut self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Builder {
        self.tags.extend(tags.into_iter().map(|(key, value)| (key.into(), value.into())));
        self
    }

    /// Sets this node's failure zone, such as a rack or an availability zone: at most 32 bytes.
    /// Default: none.
    pub fn zone(mut self, zone: impl Into<String>) -> Builder {
        self.zone = zone.into();
        self
    }

    /// Sets the initial serving state, which tells peers whether the application is ready for work.
    /// Default: [`Serving::Serving`].
    pub fn serving(mut self, serving: Serving) -> Builder {
        self.serving = serving;
        self
    }

    /// The initial load of this node, in percent. Default: not reported.
    pub fn load(mut self, percent: u8) -> Builder {
        self.load = Some(percent);
        self
    }

    /// Sets the failure detector. All members must use the same detector. Default:
    /// [`Detector::Observers`].
    pub fn detector(mut self, detector: Detector) -> Builder {
        self.config.detector = detector;
        self.given.detector = true;
        self
    }

    /// Sets how long a member may be silent before [`Detector::Observers`] declares it failed:
    /// 800 ms to 150 s, default 5 s. The other detectors add what exceeds five periods to their
    /// suspicion timeout. Use the same value on all members.
    ///
    /// This method also sets the protocol period to a fifth of the detection time. The resulting
    /// period is at least 200 ms and at most 5 s. Intervals that depend on the period are rescaled.
    ///
    /// A process can pause briefly without being declared failed. The longest safe pause is the
    /// detection time minus one protocol period.
    pub fn detection_time(mut self, detection_time: Duration) -> Builder {
        self.config = self.config.with_detection_time(detection_time);
        self.given.detection_time = true;
        self
    }

    /// Sets the protocol period (the probe interval): 10 ms to 60 s, default 1 s. Use the same
    /// value on all members. This also resets the intervals that depend on the period, and sets the
    /// failure detection time to five periods.
    pub fn period(mut self, period: Duration) -> Builder {
        self.config = self.config.with_period(period);
        self.given.period = true;
        self
    }

    /// Sets what this node gossips: changed records, or its whole member table. Members with
    /// different modes form one cluster. Default: [`GossipMode::Changes`].
    pub fn gossip(mut self, mode: GossipMode) -> Builder {
        self.config.gossip = mode;
        self
    }

    /// Sets the number of random peers in each gossip round: 1 to 64, default 3.
    pub fn fanout(mut self, peers: usize) -> Builder {
        self.config.gossip_fanout = peers;
        self
    }

    /// The anti-entropy method with which two nodes synchronize their member tables. Default:
    /// [`Exchange::Auto`].
    pub fn exchange(mut self, exchange: Exchange) -> Builder {
        self.config.exchange = exchange;
        self
    }

    /// Sets the names of the voters: the members that count towards [`Node::quorum`]. The list must
    /// have 1 to 101 names. Overrides an earlier call to [`Builder::expected_size`]. If neither
    /// method is called, the node never reports a majority.
    ///
    /// All nodes need the same list, whether they are voters or not. An odd number of voters is
    /// best. A majority means more than half of the whole list, including voters that failed or
    /// left. Two processes with the same voter name must never run at the same time.
    pub fn voters<S: Into<String>>(mut self, names: impl IntoIterator<Item = S>) -> Builder {
        self.voters = Some(names.into_iter().map(Into::into).collect());
        self
    }

    /// Sets the expected number of members, 1 to 101. [`Node::quorum`] requires a majority of this
    /// number. Overrides an earlier call to [`Builder::voters`]. If neither method is called, the
    /// node never reports a majority.
    ///
    /// Use the same number on all nodes, and never run more nodes than that. If the cluster has
    /// more members than expected, no node has a majority. Failed members count toward this limit.
    pub fn expected_size(mut self, members: usize) -> Builder {
        self.voters = None;
        self.config.electorate = Electorate::ExpectedSize(members);
        self
    }

    /// Sets the maximum datagram size in bytes, excluding IP and UDP headers: 512 to 65,507. With
    /// encryption, the minimum is 530. Default: 1,400.
    pub fn datagram_budget(mut self, bytes: usize) -> Builder {
        self.config.datagram_budget = bytes;
        self
    }

    /// Sets how long the node keeps and gossips a tombstone: the record of a member that has left
    /// or failed. Default: 5 minutes.
    pub fn tombstone_ttl(mut self, ttl: Duration) -> Builder {
        self.config.limits.tombstone_ttl = ttl;
        self
    }

    /// Edits the protocol settings directly, including settings that have no builder method. Call
    /// this after [`Builder::period`], which would otherwise overwrite your intervals. The cluster
    /// id cannot be changed here.
    pub fn config(mut self, change: impl FnOnce(&mut Config)) -> Builder {
        let before = self.config.clone();
        change(&mut self.config);
        self.config.cluster = before.cluster;

        let (new, default) = (&self.config, Config::new(before.cluster));
        let times = [before.detection_time, default.detection_time];
        self.given.detection_time |= !times.contains(&new.detection_time);
        self.given.period |= ![before.period, default.period].contains(&new.period);
        self.given.detector |= ![before.detector, default.detector].contains(&new.detector);
        self
    }

    /// Sets how many events are buffered for a reader of [`Node::events`]: 1 to 65,536, default
    /// 1,024. A reader that falls further behind misses events.
    pub fn event_buffer(mut self, events: usize) -> Builder {
        self.event_buffer = events;
        self
    }

    /// Sets the size limit of each member's data in the [store](crate::store): up to 16 MiB,
    /// default 1 MiB. An entry's size is its key length plus its value length plus 32 bytes of
    /// overhead. All nodes must have the same limit.
    pub fn store_bytes(mut self, bytes: usize) -> Builder {
        self.store_bytes = bytes;
        self
    }

    /// For tests: the limit of all shared maps. Remembered deletions get a quarter as much.
    pub(crate) fn shared_bytes(mut self, bytes: usize) -> Builder {
        self.shared_bytes = bytes;
        self
    }

    /// Writes a key to the [key-value store](crate::store) before this node joins. All initial keys
    /// reach each peer in one atomic batch. See
    /// [`Store::watch_serving`](crate::store::Store::watch_serving).
    pub fn initial_key(mut self, key: impl Into<Key>, value: impl Into<Bytes>) -> Builder {
        self.initial_keys.batch.set(key, value);
        self
    }

    /// Publishes this process's start time, so that other members can detect a restart.
    /// [Before it joins](Builder::initial_key), the node writes the time to the key-value store
    /// under `key`, in Unix milliseconds as decimal text. The value increases with each restart.
    /// Unlike `life().generation`, it never changes while the process runs.
    ///
    /// If the clock was set back, the value increases only under two conditions: the node has a
    /// [state file](Builder::state_file), and the previous process ran for ten seconds or shut down
    /// cleanly.
    pub fn process_number_key(mut self, key: impl Into<Key>) -> Builder {
        self.initial_keys.process_number = Some(key.into());
        self
    }

    /// Sets the file that persists [`Node::history`] across restarts. By default there is no file,
    /// and each process starts with an empty history.
    ///
    /// Each node needs a file of its own, in a writable folder. The file is created if it does not
    /// exist. If the file has unreadable lines, the node logs a warning and keeps a backup copy of
    /// the file.
    ///
    /// A power failure loses at most one minute of the history. The node does not start if the file
    /// cannot be opened, is in use, or belongs to another cluster.
    pub fn history_file(mut self, path: impl Into<PathBuf>) -> Builder {
        self.history_file = Some(path.into());
        self
    }

    /// Sets the file in which this node persists its state across restarts: the known members, the
    /// node's generation number (which increases with each restart or rejoin), and the cluster's
    /// bans and failure detector settings. The [shared maps](Builder::save_maps) are kept beside it.
    /// Default: none.
    ///
    /// A restarted node then finds its cluster even if no seed runs. If none of the saved peers
    /// answers within five protocol periods, a node without other seeds starts a new cluster, which
    /// merges with those peers once they answer. Each node needs a file of its own, in a writable
    /// folder.
    ///
    /// Configure seeds as well. Peers that left before this node began its own leave are not saved,
    /// so the file may list no peer after a graceful stop of all members.
    ///
    /// A node takes over a file that has another member's name, as in a machine image, and logs a
    /// warning. [`Builder::bootstrap_expect`] then applies. The file of another cluster or of a
    /// running node is refused.
    pub fn state_file(mut self, path: impl Into<PathBuf>) -> Builder {
        self.state_file = Some(path.into());
        self
    }

    /// Sets whether a node with a [state file](Builder::state_file) keeps the shared maps in a
    /// second file, whose name ends in `.maps`. Default: true.
    ///
    /// The maps then survive a stop of all members. The file is not encrypted, and only its owner
    /// can read it. Await [`Store::complete`](crate::store::Store::complete) before you read the
    /// maps.
    pub fn save_maps(mut self, save: bool) -> Builder {
        self.saves_maps = save;
        self
    }

    /// This node is an agent, so the commands in its log need no `--node`.
    pub(crate) fn agent(mut self) -> Builder {
        self.is_agent = true;
        self
    }

    /// Lets the state file keep the [overrides](crate::published::overrides) within this boot.
    pub(crate) fn boot_id(mut self, boot_id: String) -> Builder {
        self.boot_id = boot_id;
        self
    }

    /// Adds to the warning about the state file of another member what else this node inherits with
    /// the file.
    pub(crate) fn takeover_note(mut self, note: impl Into<String>) -> Builder {
        self.takeover_note = Some(note.into());
        self
    }
}
