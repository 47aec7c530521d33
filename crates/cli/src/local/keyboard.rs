//! Reads typed lines, but only while this process is in the foreground of its terminal: a read in the background
//! would stop the whole process.

use std::io;
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use tokio::sync::mpsc;

/// Interval between two checks for the foreground, in milliseconds.
const CHECK_EVERY_MS: u32 = 200;

/// A terminal delivers no longer line.
const LINE_BYTES: usize = 4_096;

/// What happens at the terminal.
pub(crate) enum Input {
    /// This process has come to the foreground.
    Foreground,
    Line(String),
    /// Ctrl-D. More lines may follow.
    End,
}

/// Whether the standard input is a terminal that has this process in the foreground.
pub(crate) fn is_foreground() -> bool {
    rustix::termios::tcgetpgrp(io::stdin()).is_ok_and(|group| group == rustix::process::getpgrp())
}

/// Starts a thread that reads the standard input until the result is dropped.
pub(crate) fn listen() -> io::Result<mpsc::Receiver<Input>> {
    let (sender, inputs) = mpsc::channel(1);
    thread::Builder::new().name("keyboard".to_owned()).spawn(move || read(&sender))?;
    Ok(inputs)
}

fn read(sender: &mpsc::Sender<Input>) -> Option<()> {
    let rest = || thread::sleep(Duration::from_millis(CHECK_EVERY_MS.into()));
    let (mut was_foreground, mut buffer) = (false, [0; LINE_BYTES]);
    while !sender.is_closed() {
        if !is_foreground() {
            was_foreground = false;
            rest();
        } else if !std::mem::replace(&mut was_foreground, true) {
            sender.blocking_send(Input::Foreground).ok()?;
        } else if has_input() && is_foreground() {
            match rustix::io::read(io::stdin(), &mut buffer) {
                Ok(0) => {
                    sender.blocking_send(Input::End).ok()?;
                    rest();
                }
                Ok(length) => {
                    for line in String::from_utf8_lossy(&buffer[..length]).lines() {
                        sender.blocking_send(Input::Line(line.to_owned())).ok()?;
                    }
                }
                Err(Errno::INTR | Errno::AGAIN) => {}
                Err(_) => return None,
            }
        }
    }
    None
}

/// Waits a moment for a line.
fn has_input() -> bool {
    let timeout = Timespec { tv_sec: 0, tv_nsec: (CHECK_EVERY_MS * 1_000_000).into() };
    let stdin = io::stdin();
    poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&timeout)).is_ok_and(|ready| ready > 0)
}
