//! The tests of membership, on each transport. They are compiled once. In memory, they run in
//! virtual time.

use std::future::Future;
use std::time::Duration;

use headcount::{Builder, Node, NodeError};

use crate::node::harness::{LONG_PERIOD, PERIOD};
use crate::node::{api, events, health, in_memory, membership, quorum, views};

/// The transports on sockets come with the protocol period of their nodes.
#[derive(Clone, Copy)]
pub(crate) enum Transport {
    UdpAndTcp(Duration),
    TcpOnly(Duration),
    Memory,
}

tokio::task_local! {
    pub(crate) static TRANSPORT: Transport;
}

/// Starts a node on the transport of the calling test. All other tests use the default.
pub(crate) async fn start(builder: Builder) -> Result<Node, NodeError> {
    match TRANSPORT.try_with(|transport| *transport) {
        Ok(Transport::UdpAndTcp(period)) => builder.period(period).start().await,
        Ok(Transport::TcpOnly(period)) => builder.period(period).tcp_only().start().await,
        Ok(Transport::Memory) => builder.start_on(in_memory::bind()).await,
        Err(_) => builder.start().await,
    }
}

fn run(transport: Transport, test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(matches!(transport, Transport::Memory));
    runtime.build().expect("a runtime").block_on(TRANSPORT.scope(transport, test));
}

macro_rules! on_each_transport {
    (sockets: $tier:meta, $period:ident; $($module:ident: $($test:ident),+;)+) => {
        $($(mod $test {
            use super::{Transport, $module, run};

            #[$tier]
            #[test]
            fn over_udp_and_tcp() {
                run(Transport::UdpAndTcp(super::$period), $module::$test());
            }

            #[$tier]
            #[test]
            fn over_tcp_only() {
                run(Transport::TcpOnly(super::$period), $module::$test());
            }

            #[test]
            fn in_memory() {
                run(Transport::Memory, $module::$test());
            }
        })+)+
    };
}

// These tests wait for no timer of the protocol.
on_each_transport! {
    sockets: cfg(test), LONG_PERIOD;
    api: events_are_a_stream, a_watch_shows_the_present_members_and_closes_with_the_node,
        a_caller_can_wait_for_a_member_count;
    events: an_event_stream_begins_with_a_snapshot, every_call_is_safe_inside_an_event_loop,
        an_event_stream_ends_when_the_node_stops;
    membership: a_leaving_node_is_acknowledged_and_shown_as_left, the_only_member_leaves_without_waiting,
        tags_and_serving_state_spread_without_affecting_liveness, oversized_tags_are_refused_and_change_nothing;
    quorum: the_error_for_invalid_voters_or_sizes_names_the_remedy;
}

// These tests wait for timers, and assert only what eventually holds.
on_each_transport! {
    sockets: cfg(test), PERIOD;
    api: tags_are_set_and_removed_one_by_one;
    membership: three_nodes_see_each_other_and_agree, a_restarted_node_replaces_its_failed_member_at_a_new_address;
    quorum: a_leaving_node_loses_its_quorum_at_once;
}

// On sockets, these tests fail if the machine stalls for several periods, or if closed ports do not
// refuse.
on_each_transport! {
    sockets: cfg(feature = "system-tests"), PERIOD;
    events: a_slow_reader_receives_a_gap_and_does_not_slow_the_protocol;
    health: the_new_health_is_visible_when_its_event_arrives;
    quorum: a_majority_is_reported_and_ends_when_voters_stop, a_blocked_runtime_does_not_extend_a_lease,
        without_voters_or_expected_size_no_majority_is_asserted;
    views: a_member_tells_what_it_sees_and_how_good_its_links_are,
        a_dead_or_unknown_member_gives_an_error_that_says_why;
}
