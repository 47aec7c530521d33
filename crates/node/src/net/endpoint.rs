//! A transport with counters. Its errors never end the node.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use crate::base::stats::SocketStats;
use crate::diagnosis::{LogFields, ProblemKind, RecurringFault, ReportedProblems};
use crate::transport::{PortNotShared, Transport};

/// After this many consecutive errors, a transport is not asked for [`ERROR_PAUSE`].
const CONSECUTIVE_ERRORS_MAX: u32 = 8;

/// Pause after [`CONSECUTIVE_ERRORS_MAX`] errors, so that a broken socket does not cause a busy
/// loop.
const ERROR_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Endpoint<T> {
    pub(crate) transport: T,
    pub(crate) stats: SocketStats,
    send_errors: ErrorBackoff,
    receive_errors: ErrorBackoff,
    accept_errors: ErrorBackoff,
    has_logged_port_sharing: bool,
}

impl<T: Transport> Endpoint<T> {
    pub(crate) fn new(transport: T, problems: &ReportedProblems) -> Endpoint<T> {
        Endpoint {
            transport,
            stats: SocketStats::default(),
            send_errors: ErrorBackoff::new("send", problems),
            receive_errors: ErrorBackoff::new("receive", problems),
            accept_errors: ErrorBackoff::new("accept", problems),
            has_logged_port_sharing: false,
        }
    }

    /// The counters, with those of the transport.
    pub(crate) fn current_stats(&self) -> SocketStats {
        SocketStats { inbox_dropped: self.transport.dropped(), ..self.stats }
    }

    /// Waits until datagrams may be available. Cancel safe.
    pub(crate) async fn readable(&self) {
        self.receive_errors.pause().await;
        self.transport.readable().await;
    }

    /// Receives one datagram; `None` if there is none or receiving failed.
    pub(crate) fn receive(&mut self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        loop {
            let error = match self.transport.receive(buffer) {
                Ok(received) => {
                    self.receive_errors.reset();
                    return Some(received);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) => error,
            };
            self.stats.receive_errors += 1;
            if !error.get_ref().is_some_and(|cause| cause.is::<PortNotShared>()) {
                self.receive_errors.record(&error, None);
                return None;
            }
            if !std::mem::replace(&mut self.has_logged_port_sharing, true) {
                // Not a `Problem`: the operator cannot change the rules of the host, and normal
                // detection applies.
                tracing::event!(
                    tracing::Level::WARN,
                    "{error}; a crash takes the full detection time to detect"
                );
            }
        }
    }

    /// Sends one datagram. If the transport would block, the datagram is dropped and counted.
    pub(crate) fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        match self.transport.send(to, datagram) {
            Ok(()) => self.send_errors.reset(),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.stats.send_blocked += 1;
            }
            Err(error) => {
                self.stats.send_errors += 1;
                self.send_errors.record(&error, Some(to));
            }
        }
    }

    /// Waits for the next stream from a peer. Cancel safe.
    pub(crate) async fn accept(&self) -> io::Result<(T::Incoming, SocketAddr)> {
        self.accept_errors.pause().await;
        self.transport.accept().await
    }

    pub(crate) fn accept_failed(&mut self, error: &io::Error) {
        self.stats.accept_errors += 1;
        self.accept_errors.record(error, None);
    }

    pub(crate) fn accept_succeeded(&mut self) {
        self.accept_errors.reset();
    }
}

/// Whether the host or the process has run out of file descriptors.
pub(crate) fn lacks_descriptors(error: &io::Error) -> bool {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    cfg!(unix) && matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

/// Consecutive errors of one direction. Reports them, and pauses the socket
/// after several in a row.
#[derive(Debug)]
struct ErrorBackoff {
    direction: &'static str,
    consecutive: u32,
    paused_until: Option<Instant>,
    fault: RecurringFault,
}

impl ErrorBackoff {
    fn new(direction: &'static str, problems: &ReportedProblems) -> ErrorBackoff {
        ErrorBackoff {
            direction,
            consecutive: 0,
            paused_until: None,
            fault: RecurringFault::new(problems),
        }
    }

    fn reset(&mut self) {
        self.consecutive = 0;
        self.paused_until = None;
    }

    fn record(&mut self, error: &io::Error, peer: Option<SocketAddr>) {
        let now = Instant::now();
        self.consecutive = self.consecutive.saturating_add(1);
        self.paused_until = (self.consecutive >= CONSECUTIVE_ERRORS_MAX).then(|| now + ERROR_PAUSE);
        let direction = self.direction;
        let fields = LogFields { peer, direction: Some(direction), error: Some(error) };
        self.fault.occurred(fields, || {
            let to = peer.map_or_else(String::new, |peer| format!(" to {peer}"));
            let message = format!("a socket of this node cannot {direction}{to}: {error}");
            let remedy =
                "check the routes and the firewall of this host, and its limit of open files";
            ProblemKind::Socket.public(message, remedy)
        });
    }

    async fn pause(&self) {
        if let Some(until) = self.paused_until {
            tokio::time::sleep_until(until).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Network;
    use crate::transport::Udp;

    fn at(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    #[tokio::test]
    async fn a_failed_send_is_counted_and_the_socket_keeps_working() {
        let udp = Udp::bind(at("127.0.0.1:0")).await.expect("free ports");
        let mut endpoint = Endpoint::new(udp, &ReportedProblems::default());
        endpoint.send(at("[::1]:9"), b"hello");
        assert_eq!(endpoint.stats.send_errors, 1);
        let own = endpoint.transport.local();
        endpoint.send(own, b"hello");
        endpoint.readable().await;
        assert_eq!(endpoint.receive(&mut [0; 16]), Some((5, own)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_socket_with_repeated_errors_is_paused() {
        let problems = ReportedProblems::default();
        let mut backoff = ErrorBackoff::new("receive", &problems);
        let error = io::Error::from(io::ErrorKind::NetworkDown);
        let start = Instant::now();
        for _ in 1..CONSECUTIVE_ERRORS_MAX {
            backoff.record(&error, None);
            backoff.pause().await;
        }
        assert_eq!(start.elapsed(), Duration::ZERO);
        backoff.record(&error, None);
        backoff.pause().await;
        assert_eq!(start.elapsed(), ERROR_PAUSE);
        tokio::time::advance(Duration::from_secs(1)).await;
        backoff.record(&error, None);
        assert!(problems.list()[0].text.contains("cannot receive"));
        backoff.reset();
        assert_eq!(backoff.paused_until, None);
    }

    #[tokio::test(start_paused = true)]
    async fn errors_between_successes_cause_no_pause() {
        let transport = Network::new(0).bind(at("127.0.0.1:1"));
        let mut endpoint = Endpoint::new(transport, &ReportedProblems::default());
        for _ in 0..CONSECUTIVE_ERRORS_MAX {
            endpoint.accept_succeeded();
            endpoint.accept_failed(&io::ErrorKind::ConnectionAborted.into());
        }
        assert_eq!(endpoint.accept_errors.paused_until, None);
    }
}
