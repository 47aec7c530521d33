//! Collects the views of a cluster's members, for the census, `wait` and the web UI.
//!
//! A partition shows only in the answers of members that are listed as down, so a survey can ask
//! them too.
//!
//! Only a survey with `--node` does that, because an agent is itself cut off from the other side.
//! It asks the 32 members that failed last, for 0.9 s, and then the live members of any side that
//! it finds. An answer counts only if it comes from a joined member of that name and cluster, which
//! has the listed generation or knows the inspected node. In the JSON of a census, `down_members`
//! has the numbers `asked` and `not_asked`. Its list `not_joined` names the members that run but
//! have not joined.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use headcount::view::RemoteDocument;
use headcount::view::{MemberView, View};
use tokio::time::{Instant, timeout_at};

use crate::assessment::{Seen, State, Views, successor};

/// This many live members are asked at a time.
const ASKED_AT_ONCE: usize = 16;

/// At most this many of the members that are listed as down are asked, all at once.
pub(crate) const DOWN_ASKED_MAX: usize = 32;

/// How long a member that is listed as down may take to answer. Dead members thus cost a command
/// less than a second.
pub(crate) const DOWN_DEADLINE: Duration = Duration::from_millis(900);

/// Asks members for their views.
pub(crate) trait Asker: Sync {
    /// What `member` sees. `view` is that of the surveyed node. `None` if the member does not
    /// answer.
    fn ask<'a>(
        &'a self,
        view: &'a View,
        member: &'a MemberView,
    ) -> BoxFuture<'a, Option<RemoteDocument>>;

    /// Whether members that are listed as down can be asked. A node cannot ask them, because it is
    /// cut off itself.
    fn reaches_down_members(&self) -> bool;
}

/// What a member has said.
pub(crate) struct Answer {
    pub(crate) name: String,
    /// `None` if the member is live in some view, and has not answered.
    pub(crate) view: Option<RemoteDocument>,
}

/// A survey in progress. Call [`Survey::next`] until it returns `None`.
pub(crate) struct Survey<'a> {
    asker: &'a dyn Asker,
    view: &'a View,
    /// Live members that have not answered by then count as silent.
    deadline: Instant,
    /// Only these members are asked, all at once. `None`: any member.
    sample: Option<&'a BTreeSet<&'a str>>,
    waiting: VecDeque<MemberView>,
    running: FuturesUnordered<BoxFuture<'a, (MemberView, Option<RemoteDocument>)>>,
    /// The members that have answered, or were asked as live members.
    settled: BTreeSet<String>,
    /// The live members in the answers of members that are listed as down.
    other_side: BTreeMap<String, MemberView>,
    pub(crate) views: Views,
    /// The members that are listed as down, and answer that they have not joined.
    pub(crate) not_joined: BTreeSet<String>,
}

impl<'a> Survey<'a> {
    /// Begins with `view`, and asks the other members that are live in it.
    pub(crate) fn new(
        asker: &'a dyn Asker,
        view: &'a View,
        sample: Option<&'a BTreeSet<&'a str>>,
        deadline: Instant,
    ) -> Survey<'a> {
        let (waiting, running, other_side, not_joined) = Default::default();
        let settled = BTreeSet::from([view.node.clone()]);
        let views = Views::of(view);
        let mut survey = Survey {
            asker,
            view,
            deadline,
            sample,
            waiting,
            running,
            settled,
            other_side,
            views,
            not_joined,
        };
        live(&view.members).for_each(|member| survey.enqueue(member.clone()));
        survey
    }

    /// Also asks the members that have failed last, if the asker can. Returns how many it asks, and
    /// how many more there are.
    pub(crate) fn ask_down_members(&mut self) -> (usize, usize) {
        if !self.asker.reaches_down_members() {
            return (0, 0);
        }
        let view = self.view;
        let in_use: BTreeSet<_> = live(&view.members).map(|member| member.address).collect();
        let may_run = |member: &&MemberView| {
            State::of(member) == State::Down
                && !self.settled.contains(&member.name)
                && !in_use.contains(&member.address)
                && successor(member, view).is_none()
                && self.is_in_sample(member)
        };
        let mut down: Vec<&MemberView> = view.members.iter().filter(may_run).collect();
        down.sort_by(|one, other| one.since_s.total_cmp(&other.since_s));
        let omitted = down.len().saturating_sub(DOWN_ASKED_MAX);
        down.truncate(DOWN_ASKED_MAX);
        let deadline = Instant::now() + DOWN_DEADLINE;
        down.iter().for_each(|member| self.start(MemberView::clone(member), deadline));
        (down.len(), omitted)
    }

    /// The next answer, which is in `views` by now. A member that is listed as down and proves
    /// nothing gives none.
    pub(crate) async fn next(&mut self) -> Option<Answer> {
        loop {
            if self.waiting.is_empty() && self.running.is_empty() {
                std::mem::take(&mut self.other_side)
                    .into_values()
                    .for_each(|member| self.enqueue(member));
            }
            while (self.sample.is_some() || self.running.len() < ASKED_AT_ONCE)
                && let Some(member) = self.waiting.pop_front()
            {
                self.start(member, self.deadline);
            }

            let (member, view) = self.running.next().await?;
            match (&view, State::of(&member).is_live()) {
                (None, false) => continue,
                (Some(answer), false) if !answer.joined => {
                    self.not_joined.insert(member.name);
                    continue;
                }
                (None, true) => self.views.add_silent(&member.name, "no answer"),
                (Some(answer), is_live) => {
                    let members = &answer.members;
                    self.views.add(&member.name, members.iter().map(Seen::from));
                    if !is_live {
                        self.settled.insert(member.name.clone());
                        self.other_side
                            .extend(live(members).map(|it| (it.name.clone(), it.clone())));
                    }
                }
            }
            return Some(Answer { name: member.name, view });
        }
    }

    /// Waits for all answers.
    pub(crate) async fn finish(&mut self) {
        while self.next().await.is_some() {}
    }

    fn is_in_sample(&self, member: &MemberView) -> bool {
        self.sample.is_none_or(|sample| sample.contains(member.name.as_str()))
    }

    fn enqueue(&mut self, member: MemberView) {
        if self.is_in_sample(&member) && self.settled.insert(member.name.clone()) {
            self.waiting.push_back(member);
        }
    }

    fn start(&self, member: MemberView, deadline: Instant) {
        let Survey { asker, view, .. } = *self;
        self.running.push(Box::pin(async move {
            let answer = timeout_at(deadline, asker.ask(view, &member)).await.ok().flatten();
            (member, answer)
        }));
    }
}

fn live(members: &[MemberView]) -> impl Iterator<Item = &MemberView> {
    members.iter().filter(|member| State::of(member).is_live())
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use serde_json::json;

    use super::*;
    use crate::show::summary::tests::{member, view};

    /// The members that run, each with its view. All others are silent.
    #[derive(Default)]
    struct Cluster {
        running: BTreeMap<String, Vec<MemberView>>,
        asked: Mutex<Vec<String>>,
    }

    impl Asker for Cluster {
        fn ask<'a>(
            &'a self,
            _: &'a View,
            member: &'a MemberView,
        ) -> BoxFuture<'a, Option<RemoteDocument>> {
            self.asked.lock().unwrap().push(member.name.clone());
            Box::pin(async move {
                let Some(members) = self.running.get(&member.name).cloned() else {
                    return std::future::pending().await;
                };
                let (node, view_id, contacts) = (member.name.clone(), String::new(), Vec::new());
                Some(RemoteDocument {
                    node,
                    joined: true,
                    view_id,
                    members,
                    contacts,
                    ..Default::default()
                })
            })
        }

        fn reaches_down_members(&self) -> bool {
            true
        }
    }

    /// The members n1 and following, each at its own address. A higher number has changed its
    /// status earlier.
    fn members(count: u16, status: impl Fn(u16) -> &'static str) -> Vec<MemberView> {
        let numbered = |number: u16| MemberView {
            address: ([127, 0, 0, 1], number).into(),
            since_s: number.into(),
            ..member(&format!("n{number}"), status(number))
        };
        (1..=count).map(numbered).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn many_dead_members_cost_one_deadline_and_change_no_verdict() {
        let mut listed = members(204, |number| match number {
            1 => "alive",
            2 => "left",
            _ => "failed",
        });
        listed[2].address = listed[0].address;
        let (cluster, view, start) = (Cluster::default(), view(listed), Instant::now());
        let mut survey = Survey::new(&cluster, &view, None, start + Duration::from_secs(30));
        assert_eq!(survey.ask_down_members(), (32, 169));
        assert!(survey.next().await.is_none());
        assert_eq!(start.elapsed(), DOWN_DEADLINE);
        assert_eq!(
            *cluster.asked.lock().unwrap(),
            Vec::from_iter((4..36).map(|number| format!("n{number}")))
        );
        assert!(survey.views.is_converged() && json!(survey.views)["silent"] == json!([]));
    }

    #[tokio::test(start_paused = true)]
    async fn the_whole_other_side_is_asked_once_although_it_exceeds_the_limit() {
        let side = |is_first: bool| {
            members(50, |number| if (number <= 2) == is_first { "alive" } else { "failed" })
        };
        let running = (2..=50).map(|number| (format!("n{number}"), side(number == 2))).collect();
        let (cluster, view) = (Cluster { running, ..Cluster::default() }, view(side(true)));
        let mut survey =
            Survey::new(&cluster, &view, None, Instant::now() + Duration::from_secs(30));
        survey.ask_down_members();
        survey.finish().await;
        assert_eq!(cluster.asked.lock().unwrap().len(), 49);
        assert_eq!(json!(survey.views)["summary"], "50 nodes: partitioned into 2 views");
    }
}
