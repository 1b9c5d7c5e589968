"""What applications do. Each public function is a row of the differential test: it calls a host, and returns what it observed.

Long rows start in the order of this file. Those that close at once come first, while the proxies are idle.
"""

import asyncio
import io
import ipaddress
import select
import socket
import subprocess
import time
import uuid
from http.client import HTTPConnection
from typing import Any

import grpc
import psycopg2
import redis
import websockets

from workload import (
    BULK_BYTES,
    GREETING,
    GRPC,
    GRPC_AS_HTTP,
    GRPC_GO,
    HTTP,
    HTTPS,
    NGINX,
    PAUSE_SECONDS,
    QUIET_SECONDS,
    TCP,
    UNDECLARED,
    WEBSOCKET,
)
from workload.calls import read_until, received, request, send

_END = "\r\n\r\n"


def _run(*command: str, stdin: bytes = b"") -> str:
    result = subprocess.run(command, input=stdin, capture_output=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout.decode()


def _status(connection: socket.socket) -> str:
    return read_until(connection, _END).split()[1]


def _channel(host: str, port: int = GRPC) -> Any:
    return grpc.insecure_channel(f"{host}:{port}")


def _database(host: str) -> Any:
    connection = psycopg2.connect(host=host, user="postgres")
    connection.autocommit = True
    return connection.cursor()


def tcp_send_and_close(host: str) -> object:
    note = uuid.uuid4().hex
    send(host, TCP, f"note {note}\n").close()
    time.sleep(PAUSE_SECONDS)
    return read_until(send(host, TCP, f"noted {note}\n"), "\n")


def tcp_server_half_closes_first(host: str) -> object:
    note, connection = uuid.uuid4().hex, send(host, TCP, "finish\n")
    assert connection.recv(1) == b""
    # Until each proxy has reacted to the FIN.
    time.sleep(2)
    connection.sendall(f"note {note}\n".encode())
    time.sleep(PAUSE_SECONDS)
    return read_until(send(host, TCP, f"noted {note}\n"), "\n")


def tcp_half_closed(host: str) -> object:
    connection = send(host, TCP, f"count {QUIET_SECONDS}\nabc")
    connection.shutdown(socket.SHUT_WR)
    return int(read_until(connection, "\n"))


def tcp_half_closed_without_response(host: str) -> object:
    connection = send(host, TCP, f"close {QUIET_SECONDS}\n")
    connection.shutdown(socket.SHUT_WR)
    return connection.recv(1) == b""


def grpc_quiet_call(host: str) -> object:
    return int(_channel(host).unary_unary("/test/Delay")(b"%d" % QUIET_SECONDS))


def grpc_quiet_stream(host: str) -> object:
    return [int(message) for message in _channel(host).stream_stream("/test/Stream")(iter([b"0", b"%d" % QUIET_SECONDS]))]


def grpc_go_quiet_call(host: str) -> object:
    return _run("grpc-go", "check", f"{host}:{GRPC_GO}", f"{QUIET_SECONDS}s")


def grpc_go_quiet_stream(host: str) -> object:
    return _run("grpc-go", "watch", f"{host}:{GRPC_GO}", f"{QUIET_SECONDS}s")


def server_sent_events(host: str) -> object:
    return request(host, f"/events/{QUIET_SECONDS}").read().decode()


def websocket_idle(host: str) -> object:
    async def talk() -> object:
        async with websockets.connect(f"ws://{host}:{WEBSOCKET}/") as connection:
            await asyncio.sleep(QUIET_SECONDS)
            await connection.send("a" * 500_000)
            return len(await connection.recv())

    return asyncio.run(talk())


def postgres_long_query(host: str) -> object:
    cursor = _database(host)
    cursor.execute("SELECT 1, pg_sleep(%s)", [QUIET_SECONDS])
    return cursor.fetchone()[0]


def postgres_listen(host: str) -> object:
    cursor, channel = _database(host), f"c{uuid.uuid4().hex}"
    cursor.execute(f"LISTEN {channel}")
    time.sleep(QUIET_SECONDS)
    _database(host).execute(f"NOTIFY {channel}, 'news'")
    select.select([cursor.connection], [], [])
    cursor.connection.poll()
    return cursor.connection.notifies[0].payload


def redis_subscription(host: str) -> object:
    subscription, channel = redis.Redis(host).pubsub(ignore_subscribe_messages=True), uuid.uuid4().hex
    subscription.subscribe(channel)
    time.sleep(QUIET_SECONDS)
    return redis.Redis(host).publish(channel, "news"), next(subscription.listen())["data"].decode()


def http_idle_connection(host: str) -> object:
    connection = HTTPConnection(host, HTTP)
    for pause in (0, QUIET_SECONDS):
        time.sleep(pause)
        connection.request("GET", "/")
        seen = received(connection.getresponse())
    return seen["path"]


def tcp_slow_server(host: str) -> object:
    connection = send(host, TCP, f"count {PAUSE_SECONDS}\n")
    connection.sendall(bytes(BULK_BYTES))
    connection.shutdown(socket.SHUT_WR)
    return int(read_until(connection, "\n"))


def tcp_slow_client(host: str) -> object:
    connection = send(host, TCP, f"download {BULK_BYTES}\n")
    time.sleep(PAUSE_SECONDS)
    return len(connection.makefile("rb").read())


def http_slow_server(host: str) -> object:
    return received(request(host, f"/pause/{PAUSE_SECONDS}", "POST", body=bytes(BULK_BYTES)))["size"]


def http_slow_client(host: str, connection: str = "keep-alive") -> object:
    response, size = request(host, f"/download/{BULK_BYTES}", headers={"Connection": connection}), 0
    # The proxies also hold the end of the response for some time.
    for pause, length in ((PAUSE_SECONDS, BULK_BYTES - 12_000_000), *[(2, 500_000)] * 24):
        time.sleep(pause)
        size += len(response.read(length))
    return size


def http_slow_client_without_keep_alive(host: str) -> object:
    return http_slow_client(host, "close")


def grpc_unread_streams(host: str) -> object:
    channel = _channel(host)
    unread = [channel.unary_stream("/test/Flood")(b"") for _ in range(3)]
    time.sleep(PAUSE_SECONDS)
    return int(channel.unary_unary("/test/Delay")(b"0", timeout=20)), [stream.cancel() for stream in unread]


def grpc_error_with_trailers(host: str) -> object:
    error = _channel(host).unary_unary("/test/Fail").future(b"").exception()
    return error.code().name, error.details(), dict(error.trailing_metadata())["cause-bin"].hex()


def grpc_on_http_port(host: str) -> object:
    return int(_channel(host, GRPC_AS_HTTP).unary_unary("/test/Delay")(b"0"))


def postgres_copy(host: str) -> object:
    cursor, rows, copy = _database(host), ("a" * 999 + "\n") * 5_000, io.StringIO()
    cursor.execute("CREATE TEMPORARY TABLE lines (line text)")
    cursor.copy_from(io.StringIO(rows), "lines")
    cursor.copy_to(copy, "lines")
    return copy.getvalue() == rows


def nginx_range(host: str) -> object:
    return _run("curl", "-sS", "-r", "2-20", "-w", "%{http_code} %header{server}", f"http://{host}:{NGINX}/html/index.html")


def nginx_early_response(host: str) -> object:
    return _run("curl", "-sS", "-H", "Expect:", "--data-binary", "@-", f"http://{host}:{NGINX}/", stdin=bytes(5_000_000))


def http_early_response_before_a_close(host: str) -> object:
    curl = ("curl", "-sS", "-w", "%{http_code}", "--data-binary", "@-", f"http://{host}:{HTTP}/unauthorized")
    return sorted({str(_run(*curl, stdin=bytes(30_000))) for _ in range(30)})


def nginx_early_response_to_blocking_upload(host: str) -> object:
    return request(host, "/", "POST", body=bytes(10_000_000), port=NGINX).status


def nginx_http_10_without_host(host: str) -> object:
    return _status(send(host, NGINX, f"GET /html/ HTTP/1.0{_END}"))


def nginx_pipelining(host: str) -> object:
    connection = send(host, NGINX, "".join(f"HEAD {path} HTTP/1.1\r\nHost: a{_END}" for path in ("/html/", "/missing")))
    return _status(connection), _status(connection)


def nginx_many_request_headers(host: str) -> object:
    return request(host, "/html/", headers={f"X-{index}": "a" for index in range(500)}, port=NGINX).status


def nginx_declines_h2c_upgrade(host: str) -> object:
    return _run("curl", "-sS", "--http2", f"http://{host}:{NGINX}/html/")


def http_request_headers(host: str) -> object:
    sent = {"X-MiXed": "a", "api_key": "b", "X-Empty": "", "X-Latin": "\xe9", "X-One": "a" * 60_000, "X-Two": "b" * 60_000}
    seen = received(request(host, headers=sent))["headers"]
    return [name for name in sent if seen.get(name) == sent[name]], seen.get("x-forwarded-proto", "http")


def http_response_headers(host: str) -> object:
    return _run("curl", "-sSi", f"http://{host}:{HTTP}/headers/500x300").count("X-Test-")


def http_odd_request_line(host: str) -> object:
    seen = [received(request(host, "/a%2Fb//c;d=e?f=%20&g[]=|", "REINDEX", port=port)) for port in (HTTP, UNDECLARED)]
    return [(one["method"], one["path"]) for one in seen]


def http_trailers(host: str) -> object:
    connection = send(
        host, HTTP, f"POST /trailers HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked{_END}1\r\na\r\n0\r\nsum: 1{_END}"
    )
    return _status(connection), read_until(connection, _END)


def http_expectation_fails(host: str) -> object:
    return _status(send(host, HTTP, f"POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 9{_END}"))


def http_early_hints(host: str) -> object:
    return _status(send(host, HTTP, f"GET /hints HTTP/1.1\r\nHost: a{_END}"))


def http_custom_upgrade(host: str) -> object:
    connection = send(host, HTTP, f"GET /upgrade HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: custom/1{_END}")
    head = read_until(connection, _END)
    connection.sendall(b"raw\n")
    return head.split()[1], "custom/1" in head, read_until(connection, "\n")


def http_connect(host: str) -> object:
    connection = send(host, UNDECLARED, f"CONNECT a.test:443 HTTP/1.1\r\nHost: a.test:443{_END}")
    assert _status(connection) == "200"
    connection.sendall(b"raw\n")
    return read_until(connection, "\n")


def application_tls(host: str) -> object:
    return _run("curl", "-sSk", "-w", "%{http_code}", f"https://{host}:{HTTPS}/status/204")


def tcp_server_speaks_first(host: str) -> object:
    return read_until(send(host, GREETING, ""), "\n")


def tcp_short_message_and_half_close(host: str) -> object:
    connection = send(host, GREETING, "hi\n")
    connection.shutdown(socket.SHUT_WR)
    return connection.makefile().read()


def tcp_half_close_without_data(host: str) -> object:
    connection = send(host, GREETING, "")
    connection.shutdown(socket.SHUT_WR)
    return connection.makefile().read()


def tcp_client_is_not_the_host_of_the_server(host: str) -> object:
    connection = send(host, TCP, "addresses\n")
    client, server = read_until(connection, "\n").split()
    # The client of the machine does run beside its server.
    return connection.getsockname()[0] == server or not (client == server or ipaddress.ip_address(client).is_loopback)
