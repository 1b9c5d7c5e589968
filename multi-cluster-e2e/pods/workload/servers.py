"""Runs the servers of a pod. With the argument `all`, these include nginx, PostgreSQL, Redis, gRPC and WebSockets."""

import asyncio
import json
import os
import signal
import socket
import socketserver
import ssl
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

from workload import CERTIFICATE, GREETING, GRPC, GRPC_AS_HTTP, GRPC_GO, HTTP, HTTPS, KEY, NGINX, TCP, UDP, UNDECLARED, WEBSOCKET
from workload.calls import route

NOTES: set[str] = set()
PROBE_ADDRESSES: set[str] = set()
NGINX_CONFIG = f"""daemon off; pid /tmp/nginx.pid; events {{}}
http {{
  access_log off;
  {" ".join(f"{name}_temp_path /tmp/{name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))}
  server {{ listen {NGINX}; root /usr/share/nginx; }}
}}"""


def ip(address: Any) -> str:
    return str(address[0]).removeprefix("::ffff:")


class Http(BaseHTTPRequestHandler):
    """The first segment of the path selects the behavior. By default, the response describes the request."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def reply(self, status: int, headers: dict[str, str], body: bytes | None = b"") -> None:
        self.send_response(status)
        for name, value in (headers if body is None else {**headers, "Content-Length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body or b"")

    def handle_expect_100(self) -> bool:
        self.reply(417, {"Connection": "close"})
        return False

    def do_CONNECT(self) -> None:
        self.reply(200, {}, None)
        self.wfile.write(self.rfile.readline())

    def do_GET(self) -> None:
        if self.headers.get("User-Agent", "").startswith("kube-probe"):
            PROBE_ADDRESSES.add(ip(self.client_address))

        verb, _, argument = self.path[1:].partition("/")
        match verb:
            case _ if Path("/tmp/fail").exists() and not self.headers.get("User-Agent", "").startswith("kube-probe"):
                self.reply(500, {})
            case _ if Path("/tmp/unready").exists() and verb == "ready":
                self.reply(503, {})
            case "status":
                self.reply(int(argument), {})
            case "addresses":
                self.reply(200, {}, json.dumps({"client": ip(self.client_address), "probes": sorted(PROBE_ADDRESSES)}).encode())
            case "metrics":
                self.reply(200, {}, b"".join(b'orders_total{shop="%d"} 1\n' % shop for shop in range(5000)))
            case "redirect":
                self.reply(
                    302,
                    {"Location": argument.replace("POD", ip(self.connection.getsockname())) or self.path},
                )
            case "host":
                self.reply(200 if self.headers["Host"].endswith(argument) else 500, {})
            case "headers":
                count, size = map(int, argument.split("x"))
                self.reply(200, {f"X-Test-{index}": "a" * size for index in range(count)})
            case "hints":
                self.reply(103, {"Link": "</a.css>"}, None)
                self.reply(200, {})
            case "trailers":
                self.reply(200, {"Transfer-Encoding": "chunked"}, None)
                self.wfile.write(b"".join(iter(self.rfile.readline, b"\r\n")) + b"\r\n")
            case "upgrade":
                self.reply(101, {"Connection": "Upgrade", "Upgrade": self.headers["Upgrade"]}, None)
                self.wfile.write(self.rfile.readline())
            case "events":
                self.reply(200, {"Content-Type": "text/event-stream", "Connection": "close"}, None)
                self.wfile.write(b"data: first\n\n")
                time.sleep(int(argument))
                self.wfile.write(b"data: second\n\n")
            case "unauthorized":
                self.reply(401, {"Connection": "close"})
            case "via":
                service, _, rest = argument.partition("/")
                later = route(service, rest) if service else ""
                self.reply(200, {}, f"{socket.gethostname().split('-')[0]} {later}".strip().encode())
            case "download":
                self.reply(200, {}, bytes(int(argument)))
            case _:
                time.sleep(int(argument) if verb == "pause" else 0)
                size = len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
                # `self.path` lacks repeated slashes at its start.
                seen = {"pod": socket.gethostname(), "method": self.command, "path": self.requestline.split()[1], "size": size}
                self.reply(200, {}, json.dumps({**seen, "headers": dict(self.headers)}).encode())

    do_POST = do_REINDEX = do_GET


class Tcp(socketserver.StreamRequestHandler):
    """Each line is a command. By default, the response is the line."""

    def handle(self) -> None:
        for line in self.rfile:
            match line.decode().split():
                case ["count", seconds]:
                    time.sleep(int(seconds))
                    self.wfile.write(b"%d\n" % sum(map(len, iter(lambda: self.rfile.read(1 << 16), b""))))
                case ["close", seconds]:
                    time.sleep(int(seconds))
                    return
                case ["download", size]:
                    self.wfile.write(bytes(int(size)))
                    return
                case ["reset", *lines]:
                    self.wfile.write("".join(f"{line}\n" for line in lines).encode())
                    self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    os.close(self.connection.detach())
                    return
                case ["addresses"]:
                    self.wfile.write(f"{ip(self.client_address)} {ip(self.connection.getsockname())}\n".encode())
                case ["finish"]:
                    self.connection.shutdown(socket.SHUT_WR)
                case ["note", text]:
                    NOTES.add(text)
                case ["noted", text]:
                    self.wfile.write(b"yes\n" if text in NOTES else b"no\n")
                case _:
                    self.wfile.write(line)


class Greeting(Tcp):
    def handle(self) -> None:
        self.wfile.write(b"hello\n")
        super().handle()


class Udp(socketserver.DatagramRequestHandler):
    def handle(self) -> None:
        self.wfile.write(socket.gethostname().encode())


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = allow_reuse_address = True
    request_queue_size = 1024
    # Also accepts IPv4.
    address_family = socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Clients close connections on purpose."""


def start_grpc() -> Any:
    import grpc

    def delay(seconds: bytes, _: Any) -> bytes:
        time.sleep(int(seconds))
        return seconds

    def stream(requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
        return (delay(request, context) for request in requests)

    def fail(_: bytes, context: Any) -> None:
        context.set_trailing_metadata([("cause-bin", b"\0\xff")])
        context.abort(grpc.StatusCode.NOT_FOUND, "no such thing")

    methods = {
        "Delay": grpc.unary_unary_rpc_method_handler(delay),
        "Fail": grpc.unary_unary_rpc_method_handler(fail),
        "Stream": grpc.stream_stream_rpc_method_handler(stream),
        "Flood": grpc.unary_stream_rpc_method_handler(lambda *_: (bytes(1 << 20) for _ in range(12))),
    }
    server = grpc.server(ThreadPoolExecutor(500), [grpc.method_handlers_generic_handler("test", methods)])
    for port in (GRPC, GRPC_AS_HTTP):
        server.add_insecure_port(f"0.0.0.0:{port}")
    server.start()
    return server


async def serve_all() -> None:
    import websockets

    async def echo(connection: Any) -> None:
        async for message in connection:
            await connection.send(message)

    Path("/tmp/nginx.conf").write_text(NGINX_CONFIG)
    subprocess.Popen(["/usr/sbin/nginx", "-e", "stderr", "-c", "/tmp/nginx.conf"])
    subprocess.Popen(["/usr/lib/postgresql/15/bin/postgres", "-D", "/var/lib/postgresql/data", "-h", "*"])
    subprocess.Popen(["redis-server", "--protected-mode", "no"], cwd="/tmp")
    _running = start_grpc()
    async with websockets.serve(echo, "", WEBSOCKET):
        await asyncio.Future()


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    subprocess.Popen(["grpc-go", "serve", f":{GRPC_GO}"])
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.minimum_version = ssl.TLSVersion.TLSv1_3
    tls.load_cert_chain(CERTIFICATE, KEY)
    for port, handler in ((TCP, Tcp), (GREETING, Greeting), (UNDECLARED, Http), (HTTPS, Http), (HTTP, Http)):
        server = Server(("", port), handler)
        if port == HTTPS:
            server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever).start()
    threading.Thread(target=socketserver.UDPServer(("", UDP), Udp).serve_forever).start()
    if "all" in sys.argv:
        asyncio.run(serve_all())


main()
