//! A member's interface to the benchmark. It takes the commands "join ADDRESS", "tag VALUE" and
//! "leave", and reports its events.

use std::fmt::Display;
use std::io;
use std::os::fd::AsFd;
use std::time::{Duration, UNIX_EPOCH};

use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::net::unix::pipe::Receiver;

/// The longest time that a command may take.
pub const DEADLINE: Duration = Duration::from_secs(10);

/// The lines of standard input, which must be a pipe. `tokio::io::stdin` would add a thread to the
/// measured memory.
pub fn commands() -> io::Result<Lines<BufReader<Receiver>>> {
    let pipe = Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    Ok(BufReader::with_capacity(64, pipe).lines())
}

/// Prints a status ("up", "updated", "left" or "failed"), a member's name, and the Unix time in
/// microseconds.
pub fn report(status: &str, name: impl Display) {
    println!("{status} {name} {}", UNIX_EPOCH.elapsed().unwrap_or_default().as_micros());
}
