"""Scenes of the HTTP port's files."""

import re

from tests.simulation.pairs.aws import TIMES, parse
from tests.simulation.pairs.scene import Door, Request, Scene

DOOR = Door("http", errors="^[45]")
_ETAG = r'(?<=etag: )"[^"]*"'


def request(line, body="", header=""):
    head = f"{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n{header}"
    return Request(f"{head}\r\n{body}".encode(), parse)


def files(stage):
    reply = stage.prepare(request("PUT /files/f", "o" * 5_000))
    unchanged = f"If-Match: {re.search(_ETAG, reply)[0]}\r\n"
    reads = {
        "get": request("GET /files/f"),
        "range": request("GET /files/f", header="Range: bytes=800-4500\r\n"),
    }
    writes = {
        "put": request("PUT /files/f", "n" * 4_700),
        "put small": request("PUT /files/f", "s" * 900),
        "put if match": request("PUT /files/f", "m" * 60, unchanged),
        "put if absent": request("PUT /files/f", "a" * 60, "If-None-Match: *\r\n"),
        "delete": request("DELETE /files/f"),
    }
    return Scene(reads, writes, [reads["get"]], TIMES, settle_ms=250)
