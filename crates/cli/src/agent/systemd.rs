//! Reports readiness, liveness and a status line to systemd, for units with `Type=notify`.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use headcount::Node;
use sd_notify::NotifyState;
use tracing::{Level, event};

use crate::agent::probes::is_healthy;

/// How often the status line is refreshed, unless the watchdog needs a shorter interval.
const STATUS_INTERVAL: Duration = Duration::from_secs(2);

/// The watchdog is fed at least this many times within its timeout.
const FEEDS_PER_TIMEOUT: u32 = 4;

/// Call this once the HTTP API answers. Returns at once if systemd expects no notifications.
pub(crate) async fn notify(node: Node) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let interval = sd_notify::watchdog_enabled()
        .map_or(STATUS_INTERVAL, |timeout| STATUS_INTERVAL.min(timeout / FEEDS_PER_TIMEOUT));
    let mut is_announced = false;
    let mut has_failed = false;
    loop {
        let sent =
            send(socket.clone(), status(&node), !is_announced, is_healthy(&node.condition())).await;
        is_announced |= sent.is_ok();
        if let Err(error) = &sent
            && !has_failed
        {
            // Only logged, because systemd restarts an agent that stays silent.
            event!(Level::WARN, "cannot notify systemd: {error}; check the path in NOTIFY_SOCKET");
        }
        has_failed = sent.is_err();
        tokio::time::sleep(interval).await;
    }
}

async fn send(
    socket: OsString,
    status: String,
    is_first: bool,
    feeds_watchdog: bool,
) -> io::Result<()> {
    // The send blocks while systemd's queue is full.
    let sent = tokio::task::spawn_blocking(move || {
        let mut states = vec![NotifyState::Status(&status)];
        states.extend(is_first.then_some(NotifyState::Ready));
        states.extend(feeds_watchdog.then_some(NotifyState::Watchdog));
        // `sd_notify::notify` does not support abstract sockets.
        let lines: Vec<String> = states.iter().map(|state| format!("{state}\n")).collect();
        UnixDatagram::unbound()?
            .send_to_addr(lines.concat().as_bytes(), &address(&socket)?)
            .map(drop)
    });
    sent.await?
}

/// As in sd_notify(3), a leading `@` stands for the abstract namespace of Linux.
fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}

fn status(node: &Node) -> String {
    let count = node.members().live_len();
    let members = if count == 1 { "1 member".to_owned() } else { format!("{count} members") };
    match node.is_ready() {
        true => members,
        false => format!("{members}; not joined, see `headcount doctor`"),
    }
}
