use std::future::pending;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::Failure;

/// The signals that stop a command. After [`Signals::listen`] they no longer kill the process.
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
    quit: Signal,
    hangup: Option<Signal>,
}

impl Signals {
    /// Installs the handlers of SIGINT, SIGTERM, SIGQUIT and SIGHUP. Under `nohup`, SIGHUP stays
    /// ignored.
    ///
    /// # Errors
    /// The operating system refuses a handler.
    pub(crate) fn listen() -> Result<Signals, Failure> {
        let hangup = is_killed_by_hangup().then(hangups).transpose()?;
        Ok(Signals { hangup, ..Signals::listen_except_hangup()? })
    }

    /// As [`Signals::listen`], for a command that reloads at [`hangups`].
    ///
    /// # Errors
    /// The operating system refuses a handler.
    pub(crate) fn listen_except_hangup() -> Result<Signals, Failure> {
        let listen = |kind| signal(kind).map_err(|error| Failure::input("signals", error));
        Ok(Signals {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            quit: listen(SignalKind::quit())?,
            hangup: None,
        })
    }

    /// Waits for the next signal and returns its name.
    pub(crate) async fn next(&mut self) -> &'static str {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => pending().await,
            }
        };
        let name = tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.quit.recv() => "SIGQUIT",
            _ = hangup => "SIGHUP",
        };
        // A closing terminal sends it twice, and a second signal would cut the stop short.
        self.hangup = None;
        name
    }
}

/// False if SIGHUP is ignored, and without Linux's `/proc`, where only unsafe code could tell.
fn is_killed_by_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // The lowest bit stands for signal 1.
    mask.is_some_and(|mask| u128::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 0))
}

/// SIGHUP, which people send to daemons when a file has changed. From now on it does not kill the
/// process.
///
/// # Errors
/// The operating system refuses the handler.
pub(crate) fn hangups() -> Result<Signal, Failure> {
    signal(SignalKind::hangup()).map_err(|error| Failure::input("signals", error))
}
