//! Distance between hosts. It needs no `tc netem`, which not every kernel has.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::host::{Host, ip};
use crate::namespace::Namespace;

/// Creates a network interface for each name, and passes each frame to all others after a delay.
/// Ends with its standard input, and so with the test.
const RELAY: &str = r#"
import fcntl, heapq, os, select, struct, sys, time

TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
delay, taps = float(sys.argv[1]), []
for name in sys.argv[2:]:
    tap = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    taps.append(tap)
print("ready", flush=True)
frames, count = [], 0
while True:
    pause = max(0, frames[0][0] - time.monotonic()) if frames else None
    readable = select.select([0, *taps], [], [], pause)[0]
    if 0 in readable:
        break
    now = time.monotonic()
    for tap in readable:
        frame = os.read(tap, 65536)
        for other in taps:
            if other != tap:
                count += 1
                heapq.heappush(frames, (now + delay, count, other, frame))
    while frames and frames[0][0] <= now:
        try:
            os.write(frames[0][2], frames[0][3])
        except OSError:
            pass  # The interface is down.
        heapq.heappop(frames)
"#;

/// Carries the frames between distant hosts until it is dropped.
#[derive(Debug)]
pub struct Distance(Child);

impl Namespace {
    /// Starts hosts as [`Namespace::hosts`] does. Whatever they send takes `delay` to arrive. Needs
    /// Python.
    pub fn distant_hosts<const N: usize>(
        &self,
        delay: Duration,
        hosts: [(&str, &str); N],
    ) -> ([Host; N], Distance) {
        let interface = |name: &str| format!("far-{name}");
        let relay = Command::new("python3")
            .args(["-c", RELAY, &delay.as_secs_f64().to_string()])
            .args(hosts.map(|(name, _)| interface(name)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut relay = Distance(relay.expect("python3 runs"));
        let mut line = String::new();
        let output = relay.0.stdout.take().expect("piped");
        BufReader::new(output).read_line(&mut line).expect("text");
        assert_eq!(line, "ready\n", "root may create interfaces");
        let hosts = hosts.map(|(name, address)| {
            let host = Host::start(name);
            ip(&format!("link set {} netns {} name eth0", interface(name), host.id()));
            host.configure(address);
            host
        });
        (hosts, relay)
    }
}

impl Drop for Distance {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
