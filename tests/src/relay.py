"""Creates a network interface for each name, and passes each frame to all others after a delay.

Arguments: SECONDS NAME... Ends with its standard input.
"""

import fcntl
import heapq
import os
import select
import struct
import sys
import time
from contextlib import suppress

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
        with suppress(OSError):  # The interface is down.
            os.write(frames[0][2], frames[0][3])
        heapq.heappop(frames)
