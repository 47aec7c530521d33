//! The counts that the example `rooms` has confirmed.

use std::sync::mpsc::{self, Sender, TryRecvError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use headcount_tests::{eventually, request};

const ROOMS: usize = 30;

/// Covers the second loss of a node that was declared failed.
const RETURN_TIME: Duration = Duration::from_secs(8);

#[derive(Default)]
pub(super) struct Counts {
    confirmed: [u64; ROOMS],
    may_be_reset: bool,
}

/// A client that adds messages until it ends.
pub(super) struct Load(Sender<()>, JoinHandle<Counts>);

fn count(http: &str, method: &str, room: usize) -> Result<u64, String> {
    let (status, text) = request(http, method, &format!("/rooms/room-{room}"), "");
    text.trim().parse().ok().filter(|_| status == 200).ok_or(text)
}

impl Counts {
    /// Adds a message to each room. No request may fail, and no count may differ.
    pub(super) fn add(&mut self, http: &str) {
        for (room, confirmed) in self.confirmed.iter_mut().enumerate() {
            *confirmed += 1;
            assert_eq!(count(http, "POST", room), Ok(*confirmed), "room {room} through {http}");
        }
    }

    /// The next check accepts rooms that begin anew.
    pub(super) fn allow_reset(&mut self) {
        self.may_be_reset = true;
    }

    pub(super) fn check(&mut self, http: &str) {
        if std::mem::take(&mut self.may_be_reset) {
            self.read(http);
        }
        self.add(http);
    }

    /// Each room has its count, or none.
    fn read(&mut self, http: &str) {
        for (room, confirmed) in self.confirmed.iter_mut().enumerate() {
            let mut answer = Ok(0);
            eventually("the room has an owner", || {
                answer = count(http, "GET", room);
                answer.is_ok()
            });
            assert!(answer == Ok(*confirmed) || answer == Ok(0), "room {room}: {answer:?}");
            *confirmed = answer.unwrap_or_default();
        }
    }

    /// Waits until stand-ins have the rooms of a silent owner, and gives those rooms new counts.
    pub(super) fn await_reset(&mut self, http: &str) {
        self.read(http);
        assert!(self.confirmed.contains(&0));
        self.add(http);
    }

    pub(super) fn assert_none_returns(&mut self, http: &str) {
        let began = Instant::now();
        while began.elapsed() < RETURN_TIME {
            self.read(http);
            thread::sleep(Duration::from_millis(50));
        }
        self.allow_reset();
    }

    pub(super) fn load(mut self, http: &str) -> Load {
        let (http, (running, ended)) = (http.to_owned(), mpsc::channel());
        let client = thread::spawn(move || {
            while ended.try_recv() == Err(TryRecvError::Empty) {
                self.add(&http);
                thread::sleep(Duration::from_millis(20));
            }
            self
        });
        Load(running, client)
    }
}

impl Load {
    pub(super) fn end(self) -> Counts {
        drop(self.0);
        self.1.join().expect("no request has failed")
    }
}
