//! Runs a user's template in a child process with resource limits.
//!
//! One line of a template can exhaust the memory or the stack, and MiniJinja has no limit for
//! either. The abort then ends only the child, `headcount watch-render`. Its input and its output
//! are one JSON document each.

use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::task::block_in_place;

use super::rendering::Rendering;
use crate::child::reaper;
use crate::failure::Failure;
use crate::output;

const MEMORY_MIB_MAX: u64 = 512;
const CPU_SECONDS_MAX: u64 = 10;

/// The exit code of a dynamic loader that cannot find its program.
const NOT_FOUND_CODE: i32 = 127;

/// Like [`Rendering::run`], within the limits. The limit of CPU time also bounds the wait.
pub(super) fn run_limited(rendering: &Rendering) -> Result<String, String> {
    let request = serde_json::to_vec(rendering).map_err(|error| error.to_string())?;
    block_in_place(|| {
        // Where no process can be started, such as without /proc, the file must still be written.
        let Ok((mut child, _awaited)) = reaper::spawn(spawn, |child| Some(child.id())) else {
            return rendering.run();
        };
        let reply = exchange(&mut child, &request);
        // If the dynamic loader was run as a command, /proc/self/exe is the loader.
        if child.wait().is_ok_and(|status| status.code() == Some(NOT_FOUND_CODE)) {
            return rendering.run();
        }
        reply.unwrap_or_else(|| {
            Err(format!(
                "it is nested too deeply, or exceeds the limit of {MEMORY_MIB_MAX} MiB of memory or \
                 {CPU_SECONDS_MAX} s of CPU time; simplify the template"
            ))
        })
    })
}

fn spawn() -> io::Result<Child> {
    // The same version as this process, also after an upgrade has replaced its file.
    let program =
        if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
    let mut command = Command::new(program);
    // In its own group, so that a SIGHUP for `watch` does not end the child.
    command.arg0("headcount").arg("watch-render").process_group(0).env_remove("RUST_BACKTRACE");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()
}

fn exchange(child: &mut Child, request: &[u8]) -> Option<Result<String, String>> {
    child.stdin.take()?.write_all(request).ok()?;
    let mut reply = Vec::new();
    child.stdout.take()?.read_to_end(&mut reply).ok()?;
    serde_json::from_slice(&reply).ok()
}

/// The child process.
pub(crate) fn serve_rendering() -> Result<(), Failure> {
    for (resource, most) in [
        (Resource::Data, MEMORY_MIB_MAX << 20),
        (Resource::Cpu, CPU_SECONDS_MAX),
        (Resource::Core, 0),
    ] {
        let mut limit = getrlimit(resource);
        limit.current = Some(limit.current.map_or(most, |current| current.min(most)));
        limit.maximum = limit.current;
        // A sandbox may forbid the call. An abort still ends only this process.
        let _ = setrlimit(resource, limit);
    }
    let invalid = |error| Failure::input("standard input", error);
    let rendering: Rendering = serde_json::from_reader(io::stdin().lock()).map_err(invalid)?;
    output::raw(&serde_json::to_string(&rendering.run()).map_err(invalid)?)
}
