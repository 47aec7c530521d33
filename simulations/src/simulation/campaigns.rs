//! Leader election for one group: candidates, and the voters that grant the lease (the seat).
//!
//! Both follow the rules of `headcount-lead`. The consensus of the voters is a model: a term has
//! one leader, and an entry is in the log as soon as a second voter has it.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount_lead::{
    Answer, ArbiterError, Campaign, Candidate, Claim, Decision, Desk, GrantedSeat, Token,
};
use headcount_state::Time;

use crate::network::SegmentKind;
use crate::simulation::action::{Action, AppendReason, ClaimRequest, SeatContent, SeatMessage};
use crate::simulation::world::World;

/// The hosts of the first nodes are the voters.
const VOTERS: usize = 3;

/// The first nodes compete for the seat.
const CANDIDATES: usize = 5;

/// How often candidates and voters look at their clocks.
const STEP: Duration = Duration::from_millis(50);

/// Time between two heartbeats of the Raft leader.
const HEARTBEAT: Duration = Duration::from_millis(200);

/// The first voter starts an election after this long without a Raft leader. The n-th voter waits n
/// times as long.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(700);

/// A voter that has heard from a Raft leader within this time refuses to vote.
const LEADER_STICKINESS: Duration = Duration::from_millis(400);

/// The state of one candidate.
#[derive(Debug)]
struct Candidacy {
    campaign: Campaign,
    /// The number of the pending claim; 0 if there is none.
    asked: u64,
    /// The voter to which the candidate sends its claims.
    voter: usize,
}

/// The voters, and what they agreed on.
#[derive(Debug)]
pub(crate) struct Seats {
    lease: Duration,
    voters: [Voter; VOTERS],
    /// The candidacy of each node's latest process.
    candidacies: [Option<Candidacy>; CANDIDATES],
    /// The latest term that had a Raft leader.
    term: u64,
    seat: Option<GrantedSeat>,
    last_token: u64,
    /// Distinguishes messages.
    messages: u64,
    /// Planted bug: a new Raft leader ignores when leases may last have been renewed.
    forgets_renewals: bool,
}

#[derive(Debug, Default)]
struct Voter {
    /// Survives a restart.
    term: u64,
    /// When the voter last heard from a Raft leader, or received a claim as the leader, by its own
    /// clock.
    heard: Time,
    /// When the voter last started an election.
    last_election: Time,
    leads: Option<RaftLeader>,
}

/// The state of a voter while it is the Raft leader.
#[derive(Debug)]
struct RaftLeader {
    desk: Desk,
    /// The latest applied grant. Answers arrive in any order, but a state machine never goes back.
    applied: Option<GrantedSeat>,
    next_heartbeat: Time,
    /// The messages that no other voter has answered yet.
    waiting: BTreeSet<u64>,
}

impl Seats {
    pub(crate) fn new(lease: Duration) -> Seats {
        Seats {
            lease,
            voters: Default::default(),
            candidacies: Default::default(),
            term: 0,
            seat: None,
            last_token: 0,
            messages: 0,
            forgets_renewals: false,
        }
    }

    #[cfg(feature = "planted-bugs")]
    pub(crate) fn forget_renewals(&mut self) {
        self.forgets_renewals = true;
    }

    fn number(&mut self) -> u64 {
        self.messages += 1;
        self.messages
    }

    /// Starts a new campaign for the process of `node`.
    fn candidacy(&mut self, node: usize, voter: usize) -> Candidacy {
        let candidate = Candidate { name: format!("n{node}"), term: self.number() };
        let claim = Claim { group: "g".to_owned(), candidate, lease: self.lease };
        Candidacy { campaign: Campaign::new(claim), asked: 0, voter }
    }

    /// Adds an entry to the log. A leader that was replaced cannot do that any more.
    fn grant(&mut self, term: u64, ask: &ClaimRequest, replaces: Option<Token>) {
        let token = self.seat.as_ref().map(|seat| seat.token);
        if term == self.term && token == replaces {
            self.last_token += 1;
            let holder = ask.claim.candidate.clone();
            let token = Token(self.last_token);
            self.seat = Some(GrantedSeat { holder, token, lease: ask.claim.lease });
        }
    }

    /// Starts the candidate and the voter of a new process.
    pub(crate) fn start(&mut self, world: &World, index: usize) {
        let Some(running) = &world.nodes[index].running else { return };
        if let Some(voter) = self.voters.get_mut(index) {
            let now = running.clock.local(world.now);
            *voter = Voter { term: voter.term, heard: now, last_election: now, leads: None };
        }
        if index < CANDIDATES {
            self.candidacies[index] = Some(self.candidacy(index, index % VOTERS));
        }
    }

    /// Fires the due timers of all running candidates and voters.
    pub(crate) fn step(&mut self, world: &mut World) {
        for index in 0..CANDIDATES.min(world.nodes.len()) {
            let node = &world.nodes[index];
            if node.running.is_some() && !node.freeze.as_ref().is_some_and(|it| it.is_frozen()) {
                self.step_voter(world, index);
                self.step_candidate(world, index);
            }
        }
        let members = |first| world.nodes.iter().take(first).filter(|node| node.is_member());
        let can_lead = members(VOTERS).count() * 2 > VOTERS && members(CANDIDATES).count() > 0;
        let is_led = (0..CANDIDATES).any(|index| self.leads(world, index).is_some());
        world.checkers.leaders.sampled(world.now, is_led, can_lead);
        world.queue.push(world.now + STEP, Action::StepCampaigns);
    }

    /// The token with which a node leads.
    fn leads(&self, world: &World, index: usize) -> Option<Token> {
        let running = world.nodes.get(index)?.running.as_ref()?;
        self.candidacies.get(index)?.as_ref()?.campaign.leads(running.clock.local(world.now))
    }

    fn step_candidate(&mut self, world: &mut World, index: usize) {
        let Some(running) = &world.nodes[index].running else { return };
        let now = running.clock.local(world.now);
        let Some(mut own) = self.candidacies[index].take_if(|_| !running.leaving) else { return };
        if own.campaign.deadline().is_some_and(|until| until <= now) {
            own = self.candidacy(index, own.voter);
        }
        if let Some(claim) = own.campaign.poll_claim(now).cloned() {
            self.send_claim(world, index, &mut own, claim);
        }
        self.candidacies[index] = Some(own);
    }

    fn send_claim(&mut self, world: &mut World, index: usize, own: &mut Candidacy, claim: Claim) {
        let number = self.number();
        own.asked = number;
        let voter = own.voter;
        // A real holder waits until its deadline, but hedges. This one asks one voter at a time.
        let timeout = if own.campaign.deadline().is_some() { self.lease / 4 } else { self.lease };
        let problem = Err(ArbiterError::Unreachable("timeout".to_owned()));
        let late = SeatContent::Answer { number, answer: problem };
        deliver(world, timeout, SeatMessage { to: index, from: index, content: late });
        post(world, index, voter, SeatContent::Claim(ClaimRequest { node: index, number, claim }));
    }

    fn step_voter(&mut self, world: &mut World, index: usize) {
        let Some(running) = &world.nodes[index].running else { return };
        let now = running.clock.local(world.now);
        let Some(voter) = self.voters.get_mut(index) else { return };
        if let Some(leads) = &mut voter.leads {
            if leads.next_heartbeat <= now {
                leads.next_heartbeat = now + HEARTBEAT;
                self.append(world, index, AppendReason::Heartbeat);
            }
        } else if now.since(voter.heard.max(voter.last_election))
            > ELECTION_TIMEOUT * (index as u32 + 1)
        {
            voter.term += 1;
            voter.last_election = now;
            let vote = SeatContent::Vote { term: voter.term };
            post_to_voters(world, index, &vote);
        }
    }

    /// Sends an `Append` to the other voters, if voter `index` is the Raft leader.
    fn append(&mut self, world: &mut World, index: usize, reason: AppendReason) {
        let number = self.number();
        let voter = &mut self.voters[index];
        if let Some(leads) = &mut voter.leads {
            leads.waiting.insert(number);
            let append = SeatContent::Append { term: voter.term, number, reason };
            post_to_voters(world, index, &append);
        }
    }

    pub(crate) fn receive(&mut self, world: &mut World, message: SeatMessage) {
        let running = world.nodes.get(message.to).and_then(|node| node.running.as_ref());
        let Some(now) = running.map(|running| running.clock.local(world.now)) else { return };
        match message.content {
            SeatContent::Answer { number, answer } => {
                self.answer(world, message.to, now, number, answer)
            }
            _ => self.receive_as_voter(world, now, message),
        }
    }

    fn receive_as_voter(&mut self, world: &mut World, now: Time, message: SeatMessage) {
        let SeatMessage { to, from, content } = message;
        let Some(voter) = self.voters.get_mut(to) else { return };

        match content {
            SeatContent::Answer { .. } => {}
            SeatContent::Claim(ask) if voter.leads.is_some() => {
                voter.heard = now;
                self.append(world, to, AppendReason::Confirm(ask));
            }
            SeatContent::Claim(ClaimRequest { node, number, .. }) => {
                let answer = Err(ArbiterError::Unreachable("it does not lead".to_owned()));
                post(world, to, node, SeatContent::Answer { number, answer });
            }
            SeatContent::Append { term, number, reason } => {
                if term >= voter.term {
                    voter.term = term;
                    voter.heard = now;
                    voter.leads = None;
                    if let AppendReason::Grant(ask, replaces) = &reason {
                        self.grant(term, ask, *replaces);
                    }
                }
                let term = self.voters[to].term;
                let seat = self.seat.clone();
                post(world, to, from, SeatContent::Appended { term, number, reason, seat });
            }
            SeatContent::Appended { term, .. } if term > voter.term => {
                voter.term = term;
                voter.leads = None;
            }
            SeatContent::Appended { term, number, reason, seat } => {
                let Some(leads) = voter.leads.as_mut().filter(|_| term == voter.term) else {
                    return;
                };
                if !leads.waiting.remove(&number) {
                    return;
                }
                if let AppendReason::Confirm(ask) | AppendReason::Grant(ask, _) = reason {
                    let known = leads.applied.take().into_iter().chain(seat);
                    leads.applied = known.max_by_key(|seat| seat.token);
                    let decision = leads.desk.decide(now, &ask.claim, leads.applied.as_ref());
                    self.carry_out(world, to, ask, decision);
                }
            }
            SeatContent::Vote { term } => {
                let silence = now.since(voter.heard);
                if term > voter.term && voter.leads.is_none() && silence > LEADER_STICKINESS {
                    voter.term = term;
                    post(world, to, from, SeatContent::Voted { term, silence });
                }
            }
            SeatContent::Voted { term, silence } => {
                if term == voter.term && voter.leads.is_none() && term > self.term {
                    let heard = voter.heard.max(now - silence);
                    let heard = if self.forgets_renewals { Time::ZERO } else { heard };
                    let desk = Desk::new(heard);
                    let waiting = BTreeSet::new();
                    voter.leads =
                        Some(RaftLeader { desk, applied: None, next_heartbeat: now, waiting });
                    self.term = term;
                }
            }
        }
    }

    /// Carries out the Raft leader's decision about a claim.
    fn carry_out(
        &mut self,
        world: &mut World,
        voter: usize,
        ask: ClaimRequest,
        decision: Decision,
    ) {
        match decision {
            Decision::Answer(answer) => {
                let answer = SeatContent::Answer { number: ask.number, answer: Ok(answer) };
                post(world, voter, ask.node, answer);
            }
            Decision::Grant { replaces } => {
                self.append(world, voter, AppendReason::Grant(ask, replaces))
            }
        }
    }

    /// Passes an answer to a candidate. If the candidate then leads, checks that no other candidate
    /// does.
    fn answer(
        &mut self,
        world: &mut World,
        index: usize,
        now: Time,
        number: u64,
        answer: Result<Answer, ArbiterError>,
    ) {
        let Some(Some(own)) = self.candidacies.get_mut(index) else { return };
        if own.asked != number {
            return;
        }
        own.asked = 0;
        if answer.is_err() {
            own.voter = (own.voter + 1) % VOTERS;
        }
        own.campaign.answered(now, answer);
        if let Some(token) = self.leads(world, index) {
            let others = (0..CANDIDATES).filter(|other| *other != index);
            let other = others.filter_map(|other| Some((other, self.leads(world, other)?))).next();
            world.checkers.leaders.leads(world.now, (index, token), other);
        }
    }
}

fn post_to_voters(world: &mut World, from: usize, content: &SeatContent) {
    (0..VOTERS).filter(|to| *to != from).for_each(|to| post(world, from, to, content.clone()));
}

fn post(world: &mut World, from: usize, to: usize, content: SeatContent) {
    let message = SeatMessage { to, from, content };
    let after = match from == to {
        true => Some(Duration::ZERO),
        false => world.transit(from, to, &[SegmentKind::Body]),
    };
    after.into_iter().for_each(|after| deliver(world, after, message.clone()));
}

fn deliver(world: &mut World, after: Duration, message: SeatMessage) {
    world.queue.push(world.now + after, Action::SeatMessage(Box::new(message)));
}
