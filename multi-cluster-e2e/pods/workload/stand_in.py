"""Stands in for the servers of Istio's Bookinfo sample and for external hosts. The name of the pod selects the role.

A response is JSON with that name, the headers of the request, and what the dependencies of the role have answered.
"""

import json
import socket
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import Request, urlopen

NAME = socket.gethostname()
DEPENDENCIES = {
    "productpage": {"details": "details:9080", "reviews": "reviews:9080"},
    "reviews-v2": {"ratings": "ratings:9080"},
    "reviews-v3": {"ratings": "ratings:9080"},
    "details-v2": {"books": "www.googleapis.com"},
}
# As in Bookinfo.
TIMEOUT_SECONDS = 3 if NAME.startswith("productpage") else 10


def get(host: str, user: str) -> object:
    try:
        with urlopen(Request(f"http://{host}/", headers={"end-user": user}), timeout=TIMEOUT_SECONDS) as response:
            return json.load(response)
    except HTTPError as error:
        return error.code
    except OSError as error:
        return type(error).__name__


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        hosts = next((hosts for role, hosts in DEPENDENCIES.items() if NAME.startswith(role)), {})
        answers = {name: get(host, self.headers.get("end-user", "")) for name, host in hosts.items()}
        own = {"pod": NAME, "headers": dict(self.headers), "tls": isinstance(self.connection, ssl.SSLSocket)}
        body = json.dumps(own | answers).encode()
        # As an external authorizer, it denies this user.
        self.send_response(403 if self.path.startswith("/check/") and self.headers.get("end-user") == "guest" else 200)
        # As a login proxy, it returns the token in a session cookie.
        if self.path.startswith("/check/") and (token := self.headers.get("cookie", "").partition("session=")[2]):
            self.send_header("authorization", f"Bearer {token}")
            self.send_header("x-login-user", "ana")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    for port in map(int, sys.argv[1:]):
        server = ThreadingHTTPServer(("", port), Handler)
        if port == 443:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain("/tls/tls.crt", "/tls/tls.key")
            server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever).start()
