//! A value that the leader keeps for clients, as a service would. The leader answers reads from its
//! memory. It writes to a disk that all nodes share, and that refuses requests with an older token
//! than it has seen.

use headcount_lead::Token;
use rand::RngExt;
use stateright::semantics::register::{Register, RegisterOp, RegisterRet};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester};

use crate::model::{Event, MS, Omitted, World};

/// At most this many wait or ask at a time.
const CLIENTS: usize = 4;

/// Time between two requests of a client.
const PAUSE: u64 = 800 * MS;

/// The leader repeats a request to the disk after this time.
const RETRY: u64 = 100 * MS;

pub(crate) struct Service {
    disk: Disk,
    /// What each node has in memory, with the token of its last seat.
    copies: Vec<Option<Copy>>,
    history: LinearizabilityTester<usize, Register<u64>>,
    clients: usize,
    values: u64,
}

struct Disk {
    token: Token,
    /// The number of the last write with this token.
    write: u64,
    value: u64,
}

#[derive(Clone)]
struct Copy {
    token: Token,
    /// `None` until the disk has answered.
    value: Option<u64>,
    writes: u64,
    /// A client waits for this write.
    writing: Option<(usize, u64)>,
}

/// What a leader asks the disk, and what it hears.
#[derive(Clone)]
pub(crate) struct Request {
    node: usize,
    token: Token,
    /// Zero reads.
    write: u64,
    value: u64,
}

impl Service {
    pub(crate) fn new(nodes: usize) -> Service {
        Service {
            disk: Disk { token: Token(0), write: 0, value: 0 },
            copies: vec![None; nodes],
            history: LinearizabilityTester::new(Register(0)),
            clients: CLIENTS,
            values: 0,
        }
    }

    /// Whether all that clients saw could come from a single value.
    pub(crate) fn is_linearizable(&self) -> bool {
        self.history.is_consistent()
    }
}

impl World {
    pub(crate) fn start_clients(&mut self) {
        (0..CLIENTS).for_each(|client| self.after(PAUSE, Event::Client(client)));
        (0..self.nodes.len()).for_each(|node| self.after(RETRY, Event::AskDisk(node)));
    }

    /// A client asks a node that leads for the value, or to change it. Then it waits for the
    /// answer.
    pub(crate) fn client(&mut self, client: usize) {
        let pause = self.random.random_range(0..PAUSE * 2);
        let leaders = self.leaders();
        let Service { copies, history, values, .. } = &mut self.service;
        let mut serving = copies.iter_mut().flatten().filter(|copy| leaders.contains(&copy.token));
        let Some((value, copy)) = serving.find_map(|copy| Some((copy.value?, copy))) else {
            return self.after(pause, Event::Client(client));
        };
        if self.random.random() {
            history.on_invoke(client, RegisterOp::Read).unwrap();
            history.on_return(client, RegisterRet::ReadOk(value)).unwrap();
        } else if copy.writing.is_none() {
            *values += 1;
            history.on_invoke(client, RegisterOp::Write(*values)).unwrap();
            (copy.writes, copy.writing) = (copy.writes + 1, Some((client, *values)));
            return;
        }
        self.after(pause, Event::Client(client));
    }

    /// A leader repeats what the disk has not answered.
    pub(crate) fn ask_disk(&mut self, node: usize) {
        let token = self.token_of(node);
        let copy = &mut self.service.copies[node];
        let lost = copy.take_if(|copy| Some(copy.token) != token);
        if lost.is_some_and(|copy| copy.writing.is_some()) {
            // Its client never gets an answer.
            self.service.clients += 1;
            self.after(PAUSE, Event::Client(self.service.clients));
        }
        if let Some(token) = token {
            let new = Copy { token, value: None, writes: 0, writing: None };
            let copy = self.service.copies[node].get_or_insert(new);
            let write = copy.writing.map(|(_, value)| (copy.writes, value));
            if copy.value.is_none() || write.is_some() {
                let (write, value) = write.unwrap_or_default();
                let request = Request { node, token, write, value };
                self.send(|| Event::Disk(request.clone()));
            }
        }
        self.after(RETRY, Event::AskDisk(node));
    }

    /// A request arrives at the disk.
    pub(crate) fn disk(&mut self, request: Request) {
        let Request { node, token, write, value } = request;
        let (disk, checks) = (&mut self.service.disk, self.omitted != Omitted::Fencing);
        if checks && (token, write) < (disk.token, disk.write) {
            return;
        }
        if write > 0 {
            disk.value = value;
        }
        (disk.token, disk.write) = (token, write);
        let answer = Request { node, token, write, value: disk.value };
        self.send(|| Event::DiskAnswers(answer.clone()));
    }

    pub(crate) fn disk_answers(&mut self, answer: &Request) {
        let Request { node, token, write, value } = *answer;
        let leads = self.token_of(node) == Some(token);
        let Service { copies, history, .. } = &mut self.service;
        let Some(copy) = copies[node].as_mut().filter(|copy| leads && copy.token == token) else {
            return;
        };
        if write == copy.writes && (write > 0) == copy.writing.is_some() {
            copy.value = Some(value);
            if let Some((client, _)) = copy.writing.take() {
                history.on_return(client, RegisterRet::WriteOk).unwrap();
                self.after(PAUSE, Event::Client(client));
            }
        }
    }
}
