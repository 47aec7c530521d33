//! A process of this host, as Linux shows it in `/proc`.

use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};

/// A process at the moment when it was read.
#[derive(Clone, Debug)]
pub(crate) struct Process {
    pub(super) id: i32,
    pub(super) parent: i32,
    pub(super) group: i32,
    pub(super) session: i32,
    /// Clock ticks between the boot and its start. A later process with the same id has another
    /// value.
    pub(super) started_ticks: u64,
    is_zombie: bool,
    name: String,
}

impl Process {
    /// Whether `/proc` exists, and has the process ids of this PID namespace.
    pub(super) fn can_be_read() -> bool {
        let own = fs::read_link("/proc/self");
        own.is_ok_and(|own| own.as_os_str() == std::process::id().to_string().as_str())
    }

    /// All processes that have not exited.
    pub(super) fn all() -> impl Iterator<Item = Process> {
        Process::listed().filter(|process| !process.is_zombie)
    }

    /// The processes that have exited, and whose parents have not taken their statuses.
    pub(super) fn zombies() -> impl Iterator<Item = Process> {
        Process::listed().filter(|process| process.is_zombie)
    }

    fn listed() -> impl Iterator<Item = Process> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        ids.filter_map(Process::read)
    }

    pub(super) fn read(id: i32) -> Option<Process> {
        let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // The name may contain spaces and parentheses. proc_pid_stat(5) lists the fields.
        let (name, fields) = stat.split_once('(')?.1.rsplit_once(')')?;
        let fields: Vec<&str> = fields.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3).copied();
        Some(Process {
            id,
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            session: field(6)?.parse().ok()?,
            started_ticks: field(22)?.parse().ok()?,
            // A process whose first thread has exited also has this state.
            is_zombie: field(3)? == "Z" && field(20)? == "1",
            name: name.replace(char::is_control, " "),
        })
    }

    /// The other processes that hold the lock on this file, and have `subcommand` as their first
    /// argument. The children of this process are left out, because they share its lock once it has
    /// taken that.
    pub(crate) fn lock_holders(path: &Path, subcommand: &str) -> impl Iterator<Item = Process> {
        let own = std::process::id().cast_signed();
        let all = Process::can_be_read().then(Process::all).into_iter().flatten();
        all.filter(move |process| {
            process.id != own
                && process.parent != own
                && process.runs(subcommand)
                && process.holds_lock(path)
        })
    }

    fn runs(&self, subcommand: &str) -> bool {
        let arguments = fs::read(format!("/proc/{}/cmdline", self.id)).unwrap_or_default();
        arguments.split(|byte| *byte == 0).nth(1) == Some(subcommand.as_bytes())
    }

    /// proc_pid_fdinfo(5) lists a lock only for the descriptors that hold it.
    fn holds_lock(&self, path: &Path) -> bool {
        let inode = |file: fs::Metadata| (file.dev(), file.ino());
        let Ok(wanted) = fs::symlink_metadata(path).map(inode) else { return false };
        let mut links =
            fs::read_dir(format!("/proc/{}/fd", self.id)).into_iter().flatten().flatten();
        links.any(|link| {
            let info = fs::read_to_string(format!(
                "/proc/{}/fdinfo/{}",
                self.id,
                link.file_name().display()
            ));
            info.is_ok_and(|info| info.contains("FLOCK"))
                && fs::metadata(link.path()).is_ok_and(|file| inode(file) == wanted)
        })
    }

    /// Whether this very process still runs.
    pub(crate) fn is_running(&self) -> bool {
        let now = Process::read(self.id);
        now.is_some_and(|now| now.started_ticks == self.started_ticks && !now.is_zombie)
    }

    /// Whether it was started with this `NAME=VALUE`. False if its environment cannot be read.
    pub(super) fn has_variable(&self, variable: &str) -> bool {
        let all = fs::read(format!("/proc/{}/environ", self.id)).unwrap_or_default();
        all.split(|byte| *byte == 0).any(|it| it == variable.as_bytes())
    }

    /// Whether it has one of the pipes with these inode numbers open for writing. Any descriptor
    /// counts, because a shell moves its output to another descriptor while it runs a redirected
    /// command.
    pub(super) fn writes_to(&self, pipes: &[u64]) -> bool {
        let targets: Vec<_> = pipes.iter().map(|inode| format!("pipe:[{inode}]")).collect();
        let mut links =
            fs::read_dir(format!("/proc/{}/fd", self.id)).into_iter().flatten().flatten();
        links.any(|link| {
            let target = fs::read_link(link.path()).unwrap_or_default();
            targets.iter().any(|it| target.as_os_str() == it.as_str())
                && link.metadata().is_ok_and(|it| !it.permissions().readonly())
        })
    }

    /// Whether this process lacks the permission to signal it. Sends no signal.
    pub(super) fn refuses_signals(&self) -> bool {
        Pid::from_raw(self.id).is_some_and(|id| test_kill_process(id) == Err(Errno::PERM))
    }

    /// Sends SIGKILL, unless the id belongs to another process by now. Returns false if that is not
    /// permitted.
    pub(crate) fn kill(&self) -> bool {
        let Some(id) = Pid::from_raw(self.id) else { return true };
        // The descriptor is opened before the check, so the signal reaches the checked process or
        // none.
        #[cfg(target_os = "linux")]
        if let Ok(handle) = rustix::process::pidfd_open(id, rustix::process::PidfdFlags::empty())
            && (!self.is_running()
                || rustix::process::pidfd_send_signal(handle, Signal::KILL).is_ok())
        {
            return true;
        }
        // Linux before 5.3 and some containers have no such descriptors.
        !self.is_running() || kill_process(id, Signal::KILL) != Err(Errno::PERM)
    }
}

impl fmt::Display for Process {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({})", self.id, self.name)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn a_process_that_has_taken_over_an_id_is_not_killed() {
        let mut child = std::process::Command::new("sleep").arg("600").spawn().unwrap();
        let process = Process::read(child.id().cast_signed()).unwrap();
        let earlier = Process { started_ticks: process.started_ticks - 1, ..process.clone() };
        assert!(earlier.kill() && !earlier.is_running() && process.is_running());
        kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    }
}
