"""Watches devices that send their name by UDP, without a cluster. Ctrl-C prints how reliable each was.

python devices.py [PORT [INTERVAL]]
while sleep 1; do echo sensor-17 >/dev/udp/127.0.0.1/9999; done   # in bash
"""

import contextlib
import socket
import sys

from headcount.heartbeat import HeartbeatMonitor, History


def main(port: str = "9999", interval: str = "1") -> None:
    monitor, history = HeartbeatMonitor(interval=float(interval), policy="phi"), History()
    with socket.socket(type=socket.SOCK_DGRAM) as receiver, contextlib.suppress(KeyboardInterrupt):
        receiver.bind(("127.0.0.1", int(port)))
        receiver.settimeout(0.1)
        print(f"listening on port {port}")
        while True:
            with contextlib.suppress(TimeoutError):
                name = receiver.recv(64).decode(errors="replace").strip()
                if name.replace("-", "").isalnum():
                    monitor.record(name)
            for event in monitor.poll_events():
                history.record(*event)
                print(event.name, event.kind)
    for name, reliability in history.report().items():
        print(name, reliability)


if __name__ == "__main__":
    main(*sys.argv[1:])
