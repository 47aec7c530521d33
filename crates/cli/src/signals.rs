//! The signals that stop a command.
//!
//! SIGQUIT stops every command as SIGTERM does. On Linux, SIGHUP stops a command that reloads
//! nothing, except under `nohup`.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Notify;

use crate::failure::Failure;

/// The command has installed [`Signals`].
static STOPS_GRACEFULLY: Notify = Notify::const_new();

/// The command waits in [`interrupt`].
static STOPS_AT_INTERRUPT: AtomicBool = AtomicBool::new(false);

/// The signal with which the systemd unit stops an agent that it will start again at once.
pub(crate) const RESTART_SIGNAL: &str = "SIGQUIT";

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
        Signals::install().inspect(|_| STOPS_GRACEFULLY.notify_one())
    }

    fn install() -> Result<Signals, Failure> {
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
            _ = self.quit.recv() => RESTART_SIGNAL,
            _ = hangup => "SIGHUP",
        };
        // A closing terminal sends it twice, and a second signal would cut the stop short.
        self.hangup = None;
        name
    }
}

/// Process 1 of a container ignores every signal for which it has no handler. So until the command
/// installs [`Signals`], a thread ends the process, with the exit code that a shell shows for the signal.
///
/// # Errors
/// The operating system refuses a handler or the thread.
pub(crate) fn exit_at_signals_if_process_1() -> Result<(), Failure> {
    if !rustix::process::getpid().is_init() {
        return Ok(());
    }
    let failure = |error| Failure::input("signals", error);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_io().build().map_err(failure)?;
    let mut signals = runtime.block_on(async { Signals::install() })?;
    let wait = async move {
        loop {
            let kind = tokio::select! {
                biased;
                () = STOPS_GRACEFULLY.notified() => return,
                _ = signals.interrupt.recv() => SignalKind::interrupt(),
                _ = signals.terminate.recv() => SignalKind::terminate(),
                _ = signals.quit.recv() => SignalKind::quit(),
            };
            if kind != SignalKind::interrupt() || !STOPS_AT_INTERRUPT.load(Ordering::Relaxed) {
                std::process::exit(128 + kind.as_raw_value());
            }
        }
    };
    thread::Builder::new().spawn(move || runtime.block_on(wait)).map(drop).map_err(failure)
}

/// Waits for SIGINT, for a command that stops gracefully only at that signal.
pub(crate) async fn interrupt() {
    STOPS_AT_INTERRUPT.store(true, Ordering::Relaxed);
    // Without a handler, the signal ends the process.
    if tokio::signal::ctrl_c().await.is_err() {
        pending::<()>().await;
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
