"""Clients that do their own TLS with the proxies of the mesh."""

import socket
import ssl
from contextlib import suppress
from tempfile import NamedTemporaryFile

from workload.calls import read_until

SECONDS = 20


def client_context() -> ssl.SSLContext:
    context = ssl._create_unverified_context()
    context.set_alpn_protocols(["istio"])
    return context


def load_pem(context: ssl.SSLContext, pem: str) -> None:
    with NamedTemporaryFile("w") as file:
        file.write(pem)
        file.flush()
        context.load_cert_chain(file.name)


def is_answered(host: str, port: int, server_name: str, is_http: bool, pem: str) -> bool:
    """Whether the application answers a client with this key and certificate. Without HTTP, the client sends nothing."""
    context = client_context()
    load_pem(context, pem)

    plain = socket.create_connection((host, port), SECONDS)
    try:
        with context.wrap_socket(plain, server_hostname=server_name) as connection:
            if is_http:
                connection.sendall(b"GET / HTTP/1.1\r\nHost: server\r\n\r\n")
            return read_until(connection, "\n").startswith("HTTP/1.1 200" if is_http else "hello")
    except (ConnectionError, ssl.SSLError):
        return False


def is_greeted_after_hello(host: str, port: int, server_name: str, excess: str) -> bool:
    """Whether the application greets a client that sends one record, with a ClientHello and `excess`."""
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        client_context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=server_name).do_handshake()
    record = outgoing.read()
    content = record[5:] + excess.encode()

    with socket.create_connection((host, port), SECONDS) as connection:
        connection.sendall(record[:3] + len(content).to_bytes(2, "big") + content)
        try:
            return connection.recv(5) == b"hello"
        except ConnectionError:
            return False
