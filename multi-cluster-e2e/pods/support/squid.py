"""The Squid of this machine, as an HTTP proxy with Basic authentication."""

import secrets
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from support.lab import DEPLOY, ENVIRONMENT, run, wait_for

# With `-n`, an ACL makes no DNS lookup. Squid finds the allowed names in its hosts file.
CONFIG = """
http_port {address}:{port}
auth_param basic program /bin/sh {directory}/auth.sh
acl users proxy_auth REQUIRED
acl addresses dst -n {addresses}
acl names dstdomain -n {names}
http_access allow CONNECT addresses users
http_access allow CONNECT names users
http_access deny all
hosts_file {directory}/hosts
dns_nameservers 127.0.0.1
udp_incoming_address 127.0.0.1
logformat tunnels %ru %>Hs %>st %<st
access_log stdio:{directory}/access.log tunnels
cache_log /dev/null
pid_filename none
cache_mem 0
pinger_enable off
visible_hostname squid
shutdown_lifetime 0 seconds
"""


class Tunnel(NamedTuple):
    """The bytes are counted as the client of the proxy sees them."""

    port: str
    sent: int
    received: int


class Squid:
    def __init__(self, address: str, targets: dict[str, list[str]], directory: Path) -> None:
        with socket.create_server((address, 0)) as unused:
            self.address, self.port, self.directory = address, unused.getsockname()[1], directory
        # Percent-encoded, both in a URL and in the requests of Squid to its helper.
        password = f"open%20{secrets.token_hex()}"
        self.url = f"http://west:{password}@{address}:{self.port}"
        allowed = {"names": " ".join(targets), "addresses": " ".join(one for of_host in targets.values() for one in of_host)}
        files = {
            "squid.conf": CONFIG.format(address=address, port=self.port, directory=directory, **allowed),
            "auth.sh": f"""while read -r line; do [ "$line" = 'west {password}' ] && echo OK || echo ERR; done""",
            "hosts": "".join(f"{addresses[0]} {name}\n" for name, addresses in targets.items()),
            "access.log": "",
        }
        # If root starts Squid, it changes to another user.
        directory.chmod(0o755)
        for name, text in files.items():
            (directory / name).write_text(text)
            (directory / name).chmod(0o666 if name == "access.log" else 0o644)
        self.process: subprocess.Popen[bytes] | None = None

    def listens(self) -> bool:
        assert self.process and self.process.poll() is None, (self.directory / "output.log").read_text()
        with socket.socket() as connection:
            return connection.connect_ex((self.address, self.port)) == 0

    def start(self) -> None:
        # The service name keeps its shared memory apart from other instances.
        command = ["squid", "-N", "-d1", "-n", f"isthmus{self.port}", "-f", f"{self.directory}/squid.conf"]
        with (self.directory / "output.log").open("a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env={"PATH": f"{ENVIRONMENT['PATH']}:/usr/sbin"})
        wait_for(self.listens, True)

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait(60)

    def tunnels(self) -> list[Tunnel]:
        """Squid logs a tunnel when it ends."""
        rows = map(str.split, (self.directory / "access.log").read_text().splitlines())
        return [Tunnel(to.rpartition(":")[2], int(sent), int(received)) for to, status, sent, received in rows if status == "200"]


@contextmanager
def running(address: str, targets: dict[str, list[str]], log_directory: Path) -> Iterator[Squid]:
    """Listens only on `address`, and opens tunnels only to `targets`, which maps host names to their addresses."""
    if not shutil.which("squid", path=f"{ENVIRONMENT['PATH']}:/usr/sbin"):
        run(DEPLOY / "setup/network-tools.sh")
    with TemporaryDirectory() as directory:
        squid = Squid(address, targets, Path(directory))
        try:
            squid.start()
            yield squid
        finally:
            squid.stop()
            for log in squid.directory.glob("*.log"):
                shutil.copyfile(log, log_directory / f"squid-{log.name}")
