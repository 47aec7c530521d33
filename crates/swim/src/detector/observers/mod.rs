//! The detector `observers`: a few members observe each one, and reach a verdict together.
//!
//! ```text
//!   watch.rs          one subject a period is pinged ── silence ──> investigation       clock.rs
//!   lost_ping.rs      the other observers are asked ── one vouches ──> dropped          round.rs, query.rs
//!   decision.rs          ├─ half of the detection time ──> suspect
//!                        └─ all of it, and nobody vouches ──> failed
//!   trust.rs          the verdict of another member is accepted, or verified first
//!   neighbor.rs       a member that reaches both sides of a cut is asked too
//!   link_test.rs      some vouch and some do not, or a suspicion was refuted: all vote on the link
//!   closed_ports.rs   fast crash detection
//! ```
//! Two parts complete it. `../links/` finds the members that are unreachable from this node, and
//! `../rejoin/` decides when this node returns after its own failure. Their rules are listed here
//! too.
//!
//! Begin with `lost_ping.rs`. `../timing.rs` has the durations, and the numbers that several files
//! share. `docs/detection.md` states the guarantees. D is the detection time, and T the period.
//!
//! Only acks show that a member is alive, because a member that cannot receive may still send. A
//! node that cannot trust its own condition (`../condition.rs`) withholds accusations, but never
//! discards an ack.
//!
//! # Rules
//! Each rule has its reason, and the test that fails without it: a scenario in
//! `simulations/scenarios`, a regression in `simulations/regressions`, a row of
//! `headcount-lab detect`, or a test in `crates/swim/tests/it`. A new rule needs such an entry, and
//! replaces the rule that it improves on. `../records/link.rs` has the rules for ping timeouts, and
//! `trust.rs` says which observers are *credible*.
//!
//! ## Pinging
//! - Observers align their period clocks, and take turns.
//!   - Why: Each member is pinged once in every period.
//!   - Test: `rumour-storm-churn`.
//! - A stream is opened once to each subject.
//!   - Why: Only a port that was open can prove a crash.
//!   - Test: `blast-radius-mass-kill`.
//! - If nobody vouches, the next members on the ring are pinged for 2 T; after a refusal in a small
//!   cluster, at once.
//!   - Why: Their observers may be dead too.
//!   - Test: `survivors-2-of-100`, `refusals-of-nine-ports`.
//! - If all subjects are silent, or over three quarters unreachable, that search covers 64 members
//!   a period.
//!   - Why: Most members may be dead, or invented.
//!   - Test: `survivors-2-of-100`, `ack-that-ends-a-silence`.
//! - After 1.1 T without any message, two members are pinged.
//!   - Why: A node whose subjects are all silent may still accuse.
//!   - Test: `invented_members_do_not_hide_a_death` of the node crate, in most runs.
//!
//! ## Asking
//! - A node that loses a tenth of its pings repeats a missed one. Three observers are asked first.
//!   - Why: Less traffic under loss.
//!   - Test: `lossy-25`.
//! - A missed ping is repeated over TCP.
//!   - Why: UDP may be blocked.
//!   - Test: `udp-blocked-out`.
//! - An observer leaves a member to the observer that has asked about it.
//!   - Why: One investigation is enough.
//!   - Test: `a_member_that_half_of_the_others_cannot_reach_stays_alive_and_is_reported`.
//! - If no observer answers, recently heard members are asked.
//!   - Why: The observers may be dead too.
//!   - Test: `a_death_among_2000_invented_members_is_known_within_30_periods`.
//! - The member that last vouched across a cut is asked too. Without one, random members are.
//!   - Why: No observer may reach both sides.
//!   - Test: `no_work_crosses_a_cut_between_zones_of_30_members` of the simulator.
//! - While reachable members keep vouching, random members are asked once in ten periods, and the
//!   last two vouchers in between.
//!   - Why: Among many cuts, every investigation would ask random members.
//!   - Test: `searches_are_ten_periods_apart_only_while_members_keep_vouching`.
//! - If nobody answers, the questions are repeated, and late answers count.
//!   - Why: Answers over TCP, or about a member that the witness has never pinged, take longer.
//!   - Test: `answers-after-the-round`.
//! - A quarter of the streams is reserved for recently heard members.
//!   - Why: Streams to dead hosts must not use them all.
//!   - Test: `ack-that-ends-a-silence`.
//!
//! ## Accusing
//! - A member is suspected only after D/2.
//!   - Why: A brief stall causes no gossip.
//!   - Test:
//!     `a_crashed_member_is_suspected_after_half_of_the_detection_time_and_failed_after_all_of_it`.
//! - A suspicion lasts at least D/4.
//!   - Why: The member can refute it.
//!   - Test: `a_suspicion_can_be_refuted_for_a_while_however_old_the_last_ack_is`.
//! - An observer that reaches a suspect, but not the accuser, forwards the suspicion to the
//!   suspect.
//!   - Why: Gossip may spend all its copies on cut links.
//!   - Test: `the_members_of_a_chain_refute_in_time`.
//! - The other observers reach a verdict slightly later.
//!   - Why: The first one may die.
//!   - Test: `members_that_die_one_after_another_are_no_partition`.
//! - In a cluster of two, a member fails after 2 D without a witness.
//!   - Why: Nobody can confirm.
//!   - Test: `in_a_cluster_of_two_a_silent_member_fails_after_twice_the_detection_time`.
//! - If another process answers, the member fails after T/2, unless one vouches.
//!   - Why: It may have moved, or share its address.
//!   - Test: `a_member_fails_at_once_if_another_process_answers_at_its_address`.
//! - A suppressed node accuses nobody. After 2 T without an ack, a node opens at most three
//!   inquiries.
//!   - Why: Its accusations only cause traffic.
//!   - Test: `one-way-accuser-brief`, `half-cannot-send`.
//! - After a stall, a node postpones its inquiries by D/25, or drops them and
//!   restarts its verifications if the stall was longer than D.
//!   - Why: Answers may wait in its socket, and older evidence is outdated.
//!   - Test: `stalls-of-all-survivors`, `stall-during-a-verification`,
//!     `a_brief_stall_postpones_a_verification`.
//! - Only a node in normal condition names witnesses in a `silent` verdict.
//!   - Why: Older releases would accept the verdict across a partition.
//!   - Test: `the_verdicts_of_a_partitioned_node_name_no_witness`.
//!
//! ## Refused ports
//! - A member fails at once if two members see its port refuse.
//!   - Why: Its process is gone.
//!   - Test: `kill-first-noticed-by-a-non-observer`.
//! - Four more pings follow a refusal.
//!   - Why: One ack shows a firewall.
//!   - Test: `refusals-under-loss`.
//! - A lone node needs refusals that go on for D.
//!   - Why: All firewalls may reload at once.
//!   - Test: `blast-radius-mass-kill`.
//! - A firewall on one port makes all ports unconfirmed.
//!   - Why: It may cover them too.
//!   - Test: `after_a_firewall_is_found_on_one_port_a_refusal_of_another_fails_no_member`.
//! - A watcher objects to a verdict from refusals alone.
//!   - Why: It would have seen the crash.
//!   - Test: `a_firewall_that_rejects_for_a_moment_fails_no_member_whose_will_is_kept`.
//! - Only a watcher in normal condition uses a crash secret.
//!   - Why: Its evidence may otherwise be old.
//!   - Test: `a_watcher_that_stalled_during_a_port_probe_fails_no_member`.
//!
//! ## Unreachable members
//! - A member with neither an ack nor a vouch for 3 D is unreachable.
//!   - Why: A witness may never come.
//!   - Test: `a_node_that_no_member_can_inform_stops_sending_work_to_a_dead_host`.
//! - A silent member is pinged each period after D, and each D once it is unreachable.
//!   - Why: It may answer again.
//!   - Test: random scenarios.
//! - An ack on a stream counts however late it is.
//!   - Why: A connection outlasts a cut.
//!   - Test: `ack-on-a-slow-connection`.
//! - Each ack of an unreachable member causes pings to two more.
//!   - Why: A heal is noticed in a few round trips.
//!   - Test: `cut-1-99`.
//! - A node that is isolated for D shows all members as unreachable.
//!   - Why: It can send them no work.
//!   - Test: `an_isolated_node_sends_no_work_to_others_after_the_detection_time`.
//! - A node reports members that have been unreachable for 15 T. Only their observers investigate.
//!   - Why: All views show a partial partition, with little traffic.
//!   - Test: `gray-link-partial`.
//! - A node without another report reports one silent member that reports it, unless another node
//!   does.
//!   - Why: That member may have no observer on this side of the cut.
//!   - Test: `a_zone_avoids_a_lost_host_that_it_does_not_observe`.
//! - Reported members and lasting suspects are pinged every 2 D, or every 4 D while they answer.
//!   - Why: A report alone changes nothing.
//!   - Test: `a_report_of_a_peer_only_makes_a_node_ping_the_member_itself`.
//!
//! ## Lossy links
//! - A link test starts if one member vouches and two confirm, after a refuted suspicion, or if an
//!   observer finds its link bad.
//!   - Why: The member may be lossy.
//!   - Test: `gray-out-2-of-100`, `a_refuted_suspicion_starts_a_link_test`,
//!     `an_observer_with_a_bad_link_starts_one_link_test`.
//! - An observer measures its link to a silent member for which others vouch.
//!   - Why: The link may be bad only from here.
//!   - Test: `a_member_that_half_of_the_others_cannot_reach_stays_alive_and_is_reported`.
//! - A link without any ack is marked whatever the node's other links lose. Links that are known to
//!   be bad do not count against the node.
//!   - Why: Several bad links would hide each other.
//!   - Test: `ring`, `dead_links_hide_neither_each_other_nor_a_lossy_link`,
//!     `two_lossy_members_of_five_are_marked_and_do_not_protect_each_other`.
//! - A congested node that loses a fifth of its pings neither measures links for itself nor marks
//!   them.
//!   - Why: The pings and reports would keep the queue full.
//!   - Test: `link-between-large-sites`.
//! - If two thirds of the observers vote bad, 24 random members test.
//!   - Why: Eight cannot tell loss from a partial partition.
//!   - Test: `one-way-accuser-half`.
//! - The member fails if more than four fifths of all that were asked, and at least two, vote bad.
//!   - Why: A member with a path is alive, and the missing votes may be those of its neighbors.
//!   - Test: `bridge`, `a_member_stays_if_a_fifth_of_the_others_reach_it_and_fails_if_fewer_do`.
//! - A tester whose link is lossy, but not dead, does not count if it abstains.
//!   - Why: Lossy members would protect each other.
//!   - Test: `two_lossy_members_of_five_are_marked_and_do_not_protect_each_other`.
//! - Queries and votes are repeated on a lossy link, and a missing vote still counts for the
//!   member.
//!   - Why: The tester may be healthy, and the member's only neighbor.
//!   - Test: `a_small_site_behind_a_lossy_link_stays`, `a_lost_vouch_does_not_expel_a_small_site`.
//! - After heavy loss, a mark ends only with five acks almost in a row, or with two good
//!   measurements.
//!   - Why: Five acks may be luck.
//!   - Test: `lossy_members_get_little_work_and_harm_no_healthy_member` of the simulator.
//! - A node with a bad link, or that others report, pings all members.
//!   - Why: It may have lost a whole zone.
//!   - Test: `no_work_crosses_a_cut_between_zones_of_30_members` of the simulator.
//! - After a long silent member has answered, the other such members are pinged in each of two
//!   periods.
//!   - Why: The network may have healed onto a lossy link.
//!   - Test: `a_ping_that_is_lost_after_a_heal_does_not_cost_a_detection_time` of the simulator.
//! - The sweep pauses during congestion and after a partition, and ends with its cause.
//!   - Why: Its pings can fill a slow link.
//!   - Test: `link-between-large-sites`.
//! - Sessions do not vote, nor does an agent on its own sessions.
//!   - Why: They share one host's links.
//!   - Test: `sessions_do_not_outvote_the_only_host_that_reaches_a_member`.
//! - If only two thirds vote bad, the testers without a bad vote measure once more.
//!   - Why: Five acks may be chance, and votes may get lost.
//!   - Test: `a_member_fails_for_a_bad_link_only_after_two_votes`.
//!
//! ## Accepting verdicts
//! - A verdict is accepted if this node has found the member silent too.
//!   - Why: Verifying takes time.
//!   - Test: `crash-1-of-8`.
//! - Above 33 members, a node in normal condition accepts `refused` and `link` from two credible
//!   observers.
//!   - Why: Verifying takes time.
//!   - Test: `a_failure_is_known_to_nearly_all_within_milliseconds`.
//! - A node accepts `silent` from two credible observers if it knew of the suspicion before the
//!   accuser sent its last pings.
//!   - Why: Any partition had healed by then.
//!   - Test: `a_zone_outage_is_known_in_seconds_and_few_verdicts_are_verified`.
//! - `silent` is verified if any member has refuted within D.
//!   - Why: A dead zone refutes nothing.
//!   - Test: `a_verdict_with_a_witnessed_suspicion_is_verified_after_any_refutation`.
//! - A verdict is verified if the member was heard after it.
//!   - Why: It is wrong or forged.
//!   - Test: `a_verdict_with_a_witnessed_suspicion_is_verified_if_the_member_was_heard`.
//!
//! ## Verifying
//! - Two pings suffice if the suspicion could have been refuted, or if the accuser is credible and
//!   nothing is refuted.
//!   - Why: Faster detection.
//!   - Test:
//!     `a_crashed_member_is_suspected_after_half_of_the_detection_time_and_failed_after_all_of_it`,
//!     `crash-50-of-100` (5 % slower).
//! - A refusing port ends a verification early.
//!   - Why: Faster detection.
//!   - Test: `a_crashed_process_is_failed_at_thirty_nodes_within_two_and_a_half_seconds`.
//! - Any frame on a stream counts as an ack.
//!   - Why: This node may lose most datagrams.
//!   - Test: `a_member_that_sends_frames_over_a_stream_passes_a_verification_whose_pings_get_lost`.
//! - Later pings go through other members.
//!   - Why: Only this node's link may be bad.
//!   - Test: `an_old_death_claim_is_dropped_if_the_member_answers_through_relays`.
//!
//! ## Rejoining
//! - A member that failed for its link waits until the link is good, and longer after each outage.
//!   It pings all members in turn.
//!   - Why: It would fail again, and it gets no gossip.
//!   - Test: `gray-link-out`, `flip-flop-2-of-100`, `death-during-back-off-without-tcp`.
//! - It waits only if it loses a fifth of its own pings.
//!   - Why: The verdict may be false.
//!   - Test: `a_broken_node_cannot_make_live_members_fail`.
//! - A node that no ping reaches does not refute.
//!   - Why: It would fail again.
//!   - Test: `a_node_with_a_wrong_address_fails_once_and_returns_when_the_address_works`.
//! - From its fourth outage in ten minutes, a member publishes `starting`, unless under half of its
//!   pool would then serve.
//!   - Why: Each flap moves work and keys.
//!   - Test: `flap-damping`, `flap-damping-most`, `flap-damping-last`.
//! - At most a tenth of the members recover at a time.
//!   - Why: The rest must serve after a heal.
//!   - Test: `at_most_a_tenth_of_the_members_recovers_after_a_partition_heals`.
//! - Seeds and lost members are also tried over streams.
//!   - Why: UDP may be blocked, or a seed may be a load balancer.
//!   - Test: `load-balanced-seed`.

mod clock;
mod closed_ports;
mod decision;
pub(super) mod link_test;
mod lost_ping;
pub(super) mod neighbor;
pub(crate) mod query;
mod round;
pub(super) mod trust;
pub(super) mod watch;
