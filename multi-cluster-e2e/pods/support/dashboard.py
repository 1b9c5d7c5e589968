"""Requests to the dashboard through a forwarded port."""

import json
from contextlib import closing
from http.client import HTTPConnection, HTTPResponse
from typing import Any
from urllib.parse import urlsplit


def request(port: int, path: str, body: Any = None, **headers: str) -> HTTPResponse:
    connection = HTTPConnection("127.0.0.1", port, timeout=30)
    headers |= {"Content-Type": "application/json", "Connection": "close"}
    connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
    response = connection.getresponse()
    response.read()
    return response


def sign_in(url: str) -> str:
    link = urlsplit(url)
    response = request(link.port or 0, "/dashboard/api/v1/session", {"link": link.fragment.removeprefix("link=")})
    assert response.status == 204
    return response.headers["Set-Cookie"].partition(";")[0]


def read(port: int, path: str, cookie: str) -> str:
    with closing(HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request("GET", path, headers={"Cookie": cookie})
        return connection.getresponse().read().decode()
