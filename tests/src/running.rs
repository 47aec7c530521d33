//! A child process that ends with its test.

use std::io::Read;
use std::process::Child;
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::HANG_TIMEOUT;

/// A process that is killed when its test ends.
#[derive(Debug)]
pub struct Running(pub Child);

impl Running {
    /// The process id.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Waits until the process writes a line with this text to its standard error.
    pub fn says(&mut self, text: &str) {
        let stderr = self.0.stderr.as_mut().expect("piped");
        let (begun, mut said) = (Instant::now(), Vec::new());
        while !(said.ends_with(b"\n") && String::from_utf8_lossy(&said).contains(text)) {
            let left = HANG_TIMEOUT.saturating_sub(begun.elapsed());
            let timeout = Timespec::try_from(left).expect("a short time");
            let wait = || poll(&mut [PollFd::new(stderr, PollFlags::IN)], Some(&timeout));
            let is_ready = !left.is_zero() && rustix::io::retry_on_intr(wait) == Ok(1);
            // Byte by byte, because a buffer would take lines away from the next call.
            let mut byte = [0];
            assert!(
                is_ready && stderr.read_exact(&mut byte).is_ok(),
                "the process did not say {text:?}, but:\n{}",
                String::from_utf8_lossy(&said)
            );
            said.extend(byte);
        }
    }

    /// Kills the process alone, and waits for its exit. Until then, it holds its locks and ports.
    pub fn kill(&mut self) {
        self.0.kill().expect("it runs");
        self.wait();
    }

    /// Waits until the process exits and returns the exit code.
    pub fn wait(&mut self) -> Option<i32> {
        let begun = Instant::now();
        loop {
            if let Some(status) = self.0.try_wait().expect("a child") {
                return status.code();
            }
            assert!(begun.elapsed() < HANG_TIMEOUT, "the program hangs");
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
