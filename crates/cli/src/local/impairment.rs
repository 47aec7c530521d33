//! Packet loss and delay on the link of a host. Both apply to each direction.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::time::Duration;

use humantime::format_duration;
use tokio::time::Instant;

use crate::input;

const DELAY_MAX: Duration = Duration::from_secs(10);

/// At most this many datagrams wait in one direction of a link.
const WAITING_MAX: usize = 1_024;

/// The state of a link. The default is a healthy one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Impairment {
    pub(crate) loss_percent: u8,
    pub(crate) delay: Duration,
}

/// A change of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkChange {
    LossPercent(u8),
    Delay(Duration),
}

impl LinkChange {
    pub(crate) fn loss(text: &str) -> Result<LinkChange, String> {
        // The percent sign is required, because `1` could mean all packets, as it does in a
        // scenario.
        let number = text.strip_suffix('%').or((text == "0").then_some(text));
        match number.map(|number| number.trim().parse()) {
            Some(Ok(percent @ 0..=100)) => Ok(LinkChange::LossPercent(percent)),
            _ => Err("write a whole percentage from 0% to 100%, as in loss n3 60%".to_owned()),
        }
    }

    pub(crate) fn delay(text: &str) -> Result<LinkChange, String> {
        match input::duration(text)? {
            delay if delay <= DELAY_MAX => Ok(LinkChange::Delay(delay)),
            _ => {
                Err(format!("the longest delay is {DELAY_MAX:?}; use partition to cut a node off"))
            }
        }
    }

    /// What the change has done to the nodes with these names.
    pub(crate) fn message(self, names: &str) -> String {
        match self {
            LinkChange::LossPercent(0) => format!("ended the packet loss of {names}"),
            LinkChange::Delay(Duration::ZERO) => format!("ended the delay of {names}"),
            LinkChange::LossPercent(percent) => {
                format!("{percent}% of the packets to and from {names} are lost, until heal")
            }
            LinkChange::Delay(delay) => format!(
                "packets to and from {names} take {} longer, until heal",
                format_duration(delay)
            ),
        }
    }
}

impl Impairment {
    pub(crate) fn change(&mut self, change: LinkChange) {
        match change {
            LinkChange::LossPercent(percent) => self.loss_percent = percent,
            LinkChange::Delay(delay) => self.delay = delay,
        }
    }

    pub(crate) fn is_none(self) -> bool {
        self == Impairment::default()
    }

    /// Draws whether a packet is lost. Each `RandomState` has other keys, which is random enough
    /// here.
    pub(crate) fn loses_packet(self) -> bool {
        RandomState::new().hash_one(0_u8) % 100 < u64::from(self.loss_percent)
    }
}

impl fmt::Display for Impairment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let loss = (self.loss_percent > 0).then(|| format!("{}% loss", self.loss_percent));
        let delay =
            (!self.delay.is_zero()).then(|| format!("{} delay", format_duration(self.delay)));
        f.write_str(&loss.into_iter().chain(delay).collect::<Vec<_>>().join(", "))
    }
}

/// The datagrams on one direction of an impaired link, each with its peer, in order of arrival.
#[derive(Default)]
pub(crate) struct InFlight {
    waiting: VecDeque<(Instant, SocketAddr, Vec<u8>)>,
    /// The number of datagrams that found no room.
    pub(crate) overflowed: u64,
}

impl InFlight {
    /// Loses a datagram, or holds it for the delay of the link.
    pub(crate) fn push(&mut self, link: Impairment, peer: SocketAddr, datagram: &[u8]) {
        if self.waiting.len() == WAITING_MAX {
            self.overflowed += 1;
        } else if !link.loses_packet() {
            let due = Instant::now() + link.delay;
            let place = self.waiting.partition_point(|(other, ..)| *other <= due);
            self.waiting.insert(place, (due, peer, datagram.to_vec()));
        }
    }

    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.waiting.front().map(|(due, ..)| *due)
    }

    pub(crate) fn pop_due(&mut self) -> Option<(SocketAddr, Vec<u8>)> {
        let (_, peer, datagram) = self.waiting.pop_front_if(|(due, ..)| *due <= Instant::now())?;
        Some((peer, datagram))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_link_loses_its_share_and_holds_a_bounded_number_for_its_delay() {
        for (loss_percent, arrived, overflowed) in
            [(0, 1_024..=1_024, 76), (70, 200..=460, 0), (100, 0..=0, 0)]
        {
            let (link, mut flight) =
                (Impairment { loss_percent, delay: DELAY_MAX }, InFlight::default());
            (0..1_100).for_each(|_| flight.push(link, ([127, 0, 0, 1], 1).into(), b"x"));
            assert_eq!((flight.pop_due(), flight.overflowed), (None, overflowed));
            tokio::time::advance(DELAY_MAX).await;
            assert!(arrived.contains(&std::iter::from_fn(|| flight.pop_due()).count()));
        }
    }
}
