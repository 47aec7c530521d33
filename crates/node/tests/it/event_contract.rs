//! A program that follows the documentation of `Events` has the same members as its node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount::member::MemberId;
use headcount::testing::Cluster;
use headcount::{Event, Events, Member, Node};
use tokio::time::{sleep, timeout};

/// The member list, and the unreachable members as the table of conditions gives them.
#[derive(Default)]
struct List {
    members: BTreeMap<MemberId, Member>,
    unreachable: BTreeSet<MemberId>,
}

impl List {
    fn follow(&mut self, event: &Event) {
        self.members.extend(event.member().map(|member| (member.id(), member.clone())));
        match event {
            Event::Snapshot(members) => {
                self.members = members.iter().map(|member| (member.id(), member.clone())).collect()
            }
            Event::Forgotten(id) => _ = self.members.remove(id),
            Event::Removed(name) => _ = self.members.remove(&name.id()),
            Event::Unreachable(member) => _ = self.unreachable.insert(member.id()),
            Event::Reachable(member)
            | Event::Failed(member)
            | Event::Left(member)
            | Event::Restarted(member) => {
                self.unreachable.remove(&member.id());
            }
            _ => {}
        }
    }

    async fn assert_matches(&mut self, events: &mut Events, node: &Node, case: &str) {
        while let Ok(Some(event)) = timeout(Duration::from_millis(1), events.next()).await {
            self.follow(&event);
        }
        let state = |member: &Member| {
            (member.name().to_string(), member.is_serving(), member.tags().clone())
        };
        let (members, live) =
            (node.members(), self.members.values().filter(|member| member.is_live()));
        assert_eq!(
            BTreeSet::from_iter(live.map(state)),
            members.live().map(state).collect(),
            "{case}"
        );
        let unreachable = members.live().filter(|member| member.is_unreachable());
        assert_eq!(self.unreachable, unreachable.map(Member::id).collect(), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_list_that_follows_the_events_equals_the_members() {
    let cases = [
        "freeze thaw",
        "cut heal",
        "cut kill heal start",
        "cut leave heal start",
        "tag kill start",
        "freeze kill start",
    ];
    for (size, gap_s) in [2, 4].into_iter().flat_map(|size| [1, 8, 40].map(|gap_s| (size, gap_s))) {
        for steps in cases {
            let mut cluster = Cluster::start(size).await;
            let node = cluster.node("n0").clone();
            let (mut events, mut list) = (node.events(), List::default());
            for step in ["wait"].into_iter().chain(steps.split(' ')).chain(["wait"; 2]) {
                match step {
                    "freeze" => cluster.freeze("n1").await,
                    "thaw" => cluster.thaw("n1"),
                    "cut" => cluster.cut(["n0"], ["n1"]),
                    "heal" => cluster.heal(),
                    "tag" => cluster.node("n1").set_tag("key", "value").await.unwrap(),
                    "start" => _ = cluster.add("n1", |builder| builder).await,
                    "leave" => _ = cluster.node("n1").leave(Duration::from_secs(3)).await,
                    _ => {}
                }
                if ["kill", "leave"].contains(&step) {
                    cluster.kill("n1").await;
                }
                sleep(Duration::from_secs(gap_s)).await;
                let case = format!("{step} in \"{steps}\", {size} members, {gap_s} s apart");
                list.assert_matches(&mut events, &node, &case).await;
            }
        }
    }
}
