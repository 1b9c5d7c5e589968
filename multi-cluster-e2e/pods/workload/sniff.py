"""Prints which of its arguments occur in the packets of eth0, until the last one has."""

import socket
import sys
from pathlib import Path

ALL_PROTOCOLS = 3

with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as packets:
    packets.bind(("eth0", ALL_PROTOCOLS))
    Path("/tmp/listening").touch()
    seen: set[str] = set()
    while sys.argv[-1] not in seen:
        packet = packets.recv(1 << 16)
        seen.update(word for word in sys.argv[1:] if word.encode() in packet)
    print(*sorted(seen))
