//! What the inspection tools say in situations whose truth is known. A new situation is one row of
//! the table.
//!
//! A row has the steps that make the situation (see [`Scene::run`]), and what each tool must say at
//! some members. The digits 1 to 5 stand for the members a1 to a5, and `o` for the operator's host.
//!
//! A demand names a tool, optionally with `@agent` or `@node`, and then has terms. `path=value`
//! needs such a field in the JSON, where `*` is any value and `|` separates alternatives. `!`
//! negates a term. For each tool and source, the last demand counts.

mod scene;
mod tools;

use headcount_tests::in_namespace;
use scene::Scene;

type Demands = &'static [&'static str];

const AGREE: Demands = &["census exit=0 views.verdict=converged", "wait exit=0"];
const WELL: Demands = &[
    "members exit=0 live=5 !problems.kind=*",
    "view exit=0",
    "health exit=0 level=HEALTHY !problems.kind=*",
    "doctor exit=0",
    "explain exit=0 status=alive",
    "diff exit=0",
    "rtt exit=0",
    "events exit=0 event=joined",
    "report exit=0 members.presence=up",
    "metrics !problems=*",
    "page verdict.tone=alive",
];
const DOWN: Demands = &[
    "members exit=0 live=4 members.status=failed !problems.kind=cut_off",
    "health exit=1 level=DEGRADED cause=members_failed",
    "doctor exit=1 about=a5 !kind=cut_off",
    "explain exit=0 status=failed",
    "diff exit=2",
    "rtt exit=2",
    "events event=failed",
    "report members.presence=down",
    "metrics problems=failed !problems=cut_off",
    "page verdict.tone=failed",
];
const SPLIT: Demands = &[
    "members exit=0 problems.kind=cut_off",
    "view exit=0 problems.kind=cut_off",
    "health exit=1 cause=cut_off problems.kind=cut_off",
    "doctor exit=1 kind=cut_off !forgets=*",
    "census exit=0 problems.kind=cut_off !views.verdict=partitioned",
    "metrics problems=cut_off",
    "page verdict.tone=failed problems.kind=cut_off",
    "log event=cut_off",
];
const BOTH_SIDES: Demands = &[
    "census@node exit=1 views.verdict=partitioned",
    "wait@node exit=1",
    "diff@node exit=1",
    "rtt@node exit=0|1",
    "links@node reports.node=a1 reports.node=a5",
];
const IN_DOUBT: Demands = &[
    "members exit=1",
    "health exit=1",
    "doctor exit=1",
    "census exit=1",
    "wait exit=1",
    "page sure=false",
];
const CUT_LINK: Demands = &[
    "doctor exit=1 about=a5 !kind=cut_off",
    "census views.unreachable_from.a5=a1 !views.verdict=partitioned",
    "page verdict.tone=suspect",
];
const LOSSY: Demands = &[
    "health exit=0 problems.kind=lossy_link",
    "doctor exit=1 kind=lossy_link",
    "metrics problems=lossy_link",
    "page verdict.tone=suspect",
];
const FEWER: Demands =
    &["members exit=0", "health exit=0 level=HEALTHY", "diff exit=2", "rtt exit=2"];

macro_rules! situations {
    ($($name:ident: $steps:literal => $($member:literal: [$($demands:expr),+]),+;)+) => {$(
        #[test]
        fn $name() {
            in_namespace(stringify!($name), |net| {
                let scene = Scene::run(net, $steps);
                $(tools::judge(&scene, $member, &[$(&$demands[..]),+].concat());)+
            });
        }
    )+};
}

#[rustfmt::skip]
situations! {
    all_are_well: "start 12345" => '1': [AGREE, WELL];
    a_process_is_killed: "start 12345; signal KILL 5" => '1': [DOWN, AGREE, ["events reason=refused"]];
    a_host_is_dead: "start 12345; cut 5 1234o; signal KILL 5" => '1': [DOWN, AGREE, ["doctor forgets=a5"]];
    a_process_was_frozen: "start 12345; signal STOP 5; await 1 failed; signal CONT 5" =>
        '1': [["log event=recovered !word=partition"], AGREE, WELL], '5': [["log word=declared"], WELL];
    the_operator_reaches_both_sides: "start 12345; cut 123 45" => '1': [SPLIT, BOTH_SIDES], '5': [SPLIT, BOTH_SIDES];
    the_operator_reaches_one_side: "start 12345; cut 123o 45" => '1': [SPLIT, ["census@node down_members.asked=2"]];
    an_encrypted_cluster_is_split: "start 12345 key; cut 123 45" => '1': [SPLIT, BOTH_SIDES];
    a_partition_has_healed: "start 12345; cut 123 45; await 15 cut_off; heal" =>
        '1': [["log event=healed"], AGREE, WELL], '5': [WELL];
    a_member_is_isolated: "start 12345; cut 5 1234" => '1': [DOWN, BOTH_SIDES], '5': [IN_DOUBT, BOTH_SIDES];
    a_member_has_restarted_behind_a_cut: "start 12345; cut 5 1234; await 1 failed; stranger --seed 127.0.0.11" =>
        '1': [["census@node exit=0 down_members.not_joined=a5"]], '5': [IN_DOUBT, ["members exit=1 doubt.reason=joining"]];
    one_link_is_cut: "start 12345; cut 1 5" => '1': [CUT_LINK, ["health problems.kind=unreachable"]], '2': [CUT_LINK];
    one_link_is_lossy: "start 12345; lose 5 1" => '1': [LOSSY], '5': [LOSSY], '2': [["health !problems.kind=lossy_link"]];
    a_member_has_no_udp: "start 12345; cut 5 1234 udp" => '1': [["doctor kind=no_datagrams !kind=lossy_link"], AGREE];
    a_member_has_no_tcp: "start 12345; cut 5 1234 tcp" => '1': [["census exit=0 views.verdict=converged"]];
    a_member_drains: "start 12345; run 5 drain" => '1': [AGREE, WELL, ["explain serving=draining", "log word=draining"]];
    all_members_drain: "start 12345; run 12345 drain" =>
        '1': [["health exit=0 problems.kind=none_serving", "doctor exit=1", "metrics problems=none_serving", "page verdict.tone=suspect"]];
    a_member_has_left: "start 12345; run 5 leave --yes" => '1': [FEWER, AGREE, ["explain status=left", "events event=left"]];
    a_member_has_the_wrong_key: "start 1234 key; start 5 wrong 1" => '1': [FEWER, ["doctor kind=refused_peer"]], '5': [IN_DOUBT];
    two_clusters_share_a_name: "start 123; start 45" => '1': [FEWER, AGREE];
    another_cluster_has_a_dead_address: "start 12345; signal KILL 5; await 1234 failed; stranger --cluster other" => '1': [DOWN, AGREE];
    many_members_are_dead: "start 12345; graves 40" =>
        '1': [["health missing=40"], AGREE, ["census@node exit=0 down_members.asked=32 down_members.not_asked=8"]];
}
