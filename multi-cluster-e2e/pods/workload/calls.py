"""Small clients for the behaviors and for the other tests."""

import json
import socket
import ssl
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPResponse
from pathlib import Path
from typing import Any

from workload import GREETING, HTTP, TCP, UDP

CONNECT_SECONDS = 10


def connect(host: str, port: int) -> socket.socket:
    """The kernel would repeat a dropped SYN for two minutes."""
    connection = socket.create_connection((host, port), CONNECT_SECONDS)
    connection.settimeout(None)
    return connection


def request(
    host: str,
    path: str = "/",
    method: str = "GET",
    headers: dict[str, str] | None = None,
    body: bytes | None = None,
    port: int = HTTP,
) -> HTTPResponse:
    connection = HTTPConnection(host, port)
    connection.sock = connect(host, port)
    connection.request(method, path, body, headers or {})
    return connection.getresponse()


def received(response: HTTPResponse) -> Any:
    """The request, as the server saw it."""
    body = response.read()
    assert response.status == 200, (response.status, body)
    return json.loads(body)


def send(host: str, port: int, data: str) -> socket.socket:
    connection = connect(host, port)
    connection.sendall(data.encode())
    return connection


def read_until(connection: socket.socket, end: str) -> str:
    text = ""
    while not text.endswith(end) and (byte := connection.recv(1)):
        text += byte.decode()
    return text


def status(host: str, path: str = "/", headers: dict[str, str] | None = None) -> int:
    return request(host, path, headers=headers).status


def seen(host: str, headers: dict[str, str], path: str = "/") -> Any:
    return received(request(host, path, headers=headers))


def responder(host: str, name: str = "", path: str = "/", port: int = HTTP) -> str | int:
    """The Deployment that answers a request with the `Host` header `name`, or else the status."""
    with closing(HTTPConnection(host, port, timeout=CONNECT_SECONDS)) as connection:
        connection.request("GET", path, headers={"Host": name} if name else {})
        response = connection.getresponse()
        return str(received(response)["pod"].rsplit("-", 2)[0]) if response.status == 200 else response.status


def first_line(host: str, port: int, data: str) -> str:
    with send(host, port, data) as connection:
        connection.settimeout(CONNECT_SECONDS)
        return read_until(connection, "\n")


def page_status(host: str, port: int, path: str) -> int:
    return request(host, path, port=port).status


def seen_after_pause(host: str, port: int, seconds: float, headers: dict[str, str]) -> Any:
    """Pauses between the connection and its request."""
    with closing(HTTPConnection(host, port, timeout=CONNECT_SECONDS)) as connection:
        connection.connect()
        time.sleep(seconds)
        connection.request("GET", "/", headers=headers)
        return received(connection.getresponse())


def stay_silent(host: str, port: int, seconds: int) -> str:
    """Completes a TLS handshake, and then sends nothing. A failed handshake is an error."""
    context = ssl._create_unverified_context()
    context.set_alpn_protocols(["h2"])
    with context.wrap_socket(socket.create_connection((host, port), seconds), server_hostname=host) as connection:
        try:
            while connection.recv(4096):
                pass
        except TimeoutError:
            return "open"
        except (ConnectionError, ssl.SSLError):
            pass
    return "closed"


def addresses(host: str) -> list[str]:
    return sorted({str(entry[4][0]) for entry in socket.getaddrinfo(f"{host}.", HTTP)})


def pods(host: str) -> list[str]:
    return sorted({received(request(host))["pod"] for _ in range(20)})


def pods_on_one_connection(host: str) -> list[str]:
    """The pods that answer. A failed request adds its status."""
    connection, seen = HTTPConnection(host, HTTP, timeout=20), set()
    for _ in range(30):
        connection.request("GET", "/")
        response = connection.getresponse()
        body = response.read()
        seen.add(json.loads(body)["pod"] if response.status == 200 else str(response.status))
    return sorted(seen)


def post(host: str, port: int, path: str, body: object) -> Any:
    connection = HTTPConnection(host, port, timeout=20)
    connection.request("POST", path, json.dumps(body))
    return received(connection.getresponse())


def is_answered(host: str, port: int, data: str, expected: str, uses_tls: bool) -> bool:
    """Whether the application answers. Anything else than a closed connection or status 403 is an error."""
    try:
        connection = socket.create_connection((host, port), 20)
        if uses_tls:
            connection = ssl._create_unverified_context().wrap_socket(connection, server_hostname="server.test")
        connection.sendall(data.encode())
        line = read_until(connection, "\n")
    except (ConnectionError, ssl.SSLError):
        return False
    # The sidecar of a client reports a closed connection as 503.
    assert not line or line.startswith((expected, "HTTP/1.1 403", "HTTP/1.1 503")), line
    return line.startswith(expected)


def is_running(flag: str) -> bool:
    """Tells the test that the call has begun. The test ends it with another file."""
    Path(f"/tmp/{flag}.begun").touch()
    time.sleep(0.05)
    return not Path(f"/tmp/{flag}.end").exists()


def hold(host: str, flag: str) -> str:
    connection = send(host, TCP, "ping\n")
    try:
        while read_until(connection, "\n"):
            if not is_running(flag):
                return "open"
            connection.sendall(b"ping\n")
    except ConnectionError:
        pass
    return "closed"


def load(host: str, keeps_connection: bool, flag: str) -> dict[str, int]:
    """Sends requests without retries, and counts their results."""
    results: Counter[str] = Counter()
    connection = HTTPConnection(host, HTTP, timeout=10)
    while is_running(flag):
        try:
            connection.request("GET", "/")
            response = connection.getresponse()
            response.read()
            results[str(response.status)] += 1
        except (OSError, HTTPException) as error:
            results[type(error).__name__] += 1
            connection.close()
        if not keeps_connection:
            connection.close()
    return results


def destination(host: str, path: str = "/") -> str:
    """The first word in the name of the pod that answers, or else the error."""
    try:
        return str(received(request(host, path))["pod"].split("-")[0])
    except (AssertionError, OSError, HTTPException) as error:
        return repr(error)


def destinations(host: str, flag: str) -> dict[str, int]:
    """Counts the destinations of requests that overlap and take a second, so that a pod which ends with traffic fails some."""
    with ThreadPoolExecutor(32) as pool:
        requests = []
        while is_running(flag):
            requests.append(pool.submit(destination, host, "/pause/1"))
            time.sleep(0.15)
    return Counter(one.result() for one in requests)


def route(host: str, services: str = "") -> str:
    """The first word in the name of each pod on the way through the services `a/b`. An error ends the way."""
    try:
        response = request(host, f"/via/{services}")
        return response.read().decode() if response.status == 200 else str(response.status)
    except (OSError, HTTPException) as error:
        return type(error).__name__


def routes(host: str, services: str, flag: str) -> list[tuple[float, str]]:
    """The start and the route of up to 20 requests a second."""
    results = []
    while is_running(flag):
        results.append((time.time(), route(host, services)))
    return results


def udp_destination(host: str) -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(2)
        client.sendto(b"who", (host, UDP))
        return client.recv(100).decode().split("-")[0]


def repeat(calls: list[list[Any]], flag: str) -> None:
    """Runs functions of this module side by side, at most once a second, and ignores their results."""
    while is_running(flag):
        with ThreadPoolExecutor(len(calls)) as pool:
            for name, *arguments in calls:
                pool.submit(globals()[name], *arguments)
            time.sleep(1)


def stall(host: str, count: int, flag: str) -> int:
    """Opens downloads and does not read them. The small buffers keep the kernel from taking megabytes of each one."""
    connections = [socket.socket() for _ in range(count)]
    for connection in connections:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.connect((host, TCP))
        connection.sendall(b"download 16000000\n")
    while is_running(flag):
        pass
    return len(connections)


def statuses(host: str, path: str, count: int) -> dict[int, int]:
    """Sends requests on one connection, and counts their statuses."""
    connection, seen = HTTPConnection(host, HTTP, timeout=20), Counter[int]()
    for _ in range(count):
        connection.request("GET", path)
        response = connection.getresponse()
        response.read()
        seen[response.status] += 1
    return seen


def latencies(host: str, count: int) -> list[float]:
    """Sends requests on one connection, one at a time. Returns their times in microseconds, without that of the first request."""
    connection, times = HTTPConnection(host, HTTP, timeout=20), []
    for _ in range(count + 1):
        start = time.perf_counter()
        connection.request("GET", "/status/200")
        response = connection.getresponse()
        response.read()
        assert response.status == 200, response.status
        times.append((time.perf_counter() - start) * 1e6)
    return times[1:]


def text(host: str, port: int, path: str) -> str:
    return request(host, path, port=port).read().decode()


def greeting(host: str) -> str:
    with connect(host, GREETING) as connection:
        return read_until(connection, "\n")


def command(host: str, line: str) -> str:
    return read_until(send(host, TCP, f"{line}\n"), "\n")


def status_with_ttl(address: str, port: int, ttl: int) -> str:
    with socket.socket() as connection:
        connection.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, ttl)
        connection.connect((address, port))
        connection.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        return read_until(connection, "\n")


def handshakes(host: str, port: int) -> list[str]:
    """The results of ten TCP handshakes."""
    results = set()
    for _ in range(10):
        try:
            connect(host, port).close()
            results.add("accepted")
        except ConnectionRefusedError:
            results.add("refused")
        time.sleep(0.2)
    return sorted(results)
