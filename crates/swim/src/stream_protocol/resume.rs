//! Resume points: how much of a peer's table arrived before its stream broke. The next stream
//! continues there.
//!
//! ```text
//!   peer's table, in id order   ├── received ──┤ stream breaks
//!   next stream                 hello(after)   ├── received ──┤
//! ```
//! Later changes in the first part arrive by gossip. If one is missed, the hashes of the tables
//! still differ, and another exchange follows.

use std::collections::VecDeque;
use std::net::SocketAddr;

use headcount_state::{MemberId, Time};

/// At most this many resume points. The oldest one makes room.
const RESUME_POINTS_MAX: usize = 16;

/// How much of one peer's table has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ResumePoint {
    peer: MemberId,
    /// The remote address of the broken stream.
    address: SocketAddr,
    /// The last member that arrived.
    up_to: MemberId,
    expires: Time,
}

/// The tables that arrived in part.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResumePoints {
    points: VecDeque<ResumePoint>,
}

impl ResumePoints {
    /// A stream broke after the table of `peer` had arrived up to the member `up_to`.
    pub(crate) fn add(
        &mut self,
        peer: MemberId,
        address: SocketAddr,
        up_to: MemberId,
        expires: Time,
    ) {
        self.forget(peer);
        if self.points.len() == RESUME_POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(ResumePoint { peer, address, up_to, expires });
    }

    /// The whole table of `peer` has arrived.
    pub(crate) fn forget(&mut self, peer: MemberId) {
        self.points.retain(|point| point.peer != peer);
    }

    /// The last member that arrived from `peer`.
    pub(crate) fn of_peer(&self, now: Time, peer: MemberId) -> Option<MemberId> {
        self.find(now, |point| point.peer == peer)
    }

    /// The last member that arrived from the node at `address`.
    pub(crate) fn at_address(&self, now: Time, address: SocketAddr) -> Option<MemberId> {
        self.find(now, |point| point.address == address)
    }

    fn find(&self, now: Time, matches: impl Fn(&ResumePoint) -> bool) -> Option<MemberId> {
        let point = self.points.iter().find(|point| matches(point))?;
        (point.expires > now).then_some(point.up_to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> MemberId {
        MemberId::from_u64(number).unwrap()
    }

    fn address(number: u64) -> SocketAddr {
        ([10, 0, 0, 1], number as u16).into()
    }

    #[test]
    fn a_resume_point_lasts_until_it_expires_or_the_whole_table_has_arrived() {
        let mut points = ResumePoints::default();
        points.add(id(7), address(7), id(100), Time::from_millis(10));
        points.add(id(7), address(7), id(200), Time::from_millis(20));
        points.add(id(8), address(8), id(300), Time::from_millis(20));
        let now = Time::from_millis(19);
        assert_eq!(points.of_peer(now, id(7)), Some(id(200)));
        assert_eq!(points.at_address(now, address(8)), Some(id(300)));
        assert_eq!(points.of_peer(Time::from_millis(20), id(7)), None);
        points.forget(id(7));
        assert_eq!(points.of_peer(now, id(7)), None);
        assert_eq!(points.of_peer(now, id(8)), Some(id(300)));
    }

    #[test]
    fn the_oldest_resume_point_makes_room() {
        let mut points = ResumePoints::default();
        for number in 1..=RESUME_POINTS_MAX as u64 + 1 {
            points.add(id(number), address(number), id(9), Time::MAX);
        }
        assert_eq!(points.points.len(), RESUME_POINTS_MAX);
        assert_eq!(points.of_peer(Time::ZERO, id(1)), None);
        assert_eq!(points.of_peer(Time::ZERO, id(2)), Some(id(9)));
    }
}
