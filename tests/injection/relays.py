"""Servers whose requests are points too: a bucket in a folder, and relays to the node."""

import ctypes
import os
import signal
import socket
import threading
import time
from contextlib import closing, suppress
from functools import cache
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler
from socketserver import BaseRequestHandler, ThreadingTCPServer
from urllib.parse import parse_qs, unquote

from tests.injection.points import Fault
from tests.injection.stage import Process

_REFUSAL = 400, {}, b"<Error><Code>ExpiredToken</Code><Message>Expired.</Message></Error>"


class _Server(ThreadingTCPServer):
    request_queue_size = 128

    def __init__(self, stage, name, handler):
        super().__init__(("127.0.0.1", 0), handler)
        self.stage, self.name = stage, name

    def finish_request(self, *request):
        with suppress(ConnectionError):  # Its client was killed.
            super().finish_request(*request)

    def fault_at(self, call, what):
        return ctypes.CDLL(None).fault_at(call.encode(), f"{self.name}:{what}".encode())

    def kill_command(self):
        os.kill(int((self.stage.home / "command").read_text()), signal.SIGKILL)


class _HttpRelay(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def _handle(self):
        size = int(self.headers["Content-Length"] or 0)
        if len(data := self.rfile.read(size)) < size:
            raise ConnectionResetError
        path, _, query = self.path.partition("?")
        query = parse_qs(query, keep_blank_values=True)
        what = f"{path}?{'&'.join(query.get('prefix', sorted(query)))}"
        fault = self.server.fault_at(self.command, what)
        status, headers, body = _REFUSAL
        for _ in range({Fault.REFUSE: 0, Fault.TWICE: 2}.get(fault, 1)):
            status, headers, body = self.answer(unquote(path), query, data)
        if fault == Fault.ABORT:
            self.server.kill_command()
        if fault not in (Fault.DROP, Fault.ABORT):
            self.send_response_only(status)
            for header in ({"content-length": len(body)} | headers).items():
                self.send_header(*header)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body[: len(body) // 2] if fault == Fault.CUT else body)
        self.close_connection |= fault in (Fault.DROP, Fault.CUT, Fault.ABORT)

    do_GET = do_PUT = do_POST = do_HEAD = do_DELETE = _handle  # noqa: N815

    def answer(self, path, query, data):
        with closing(HTTPConnection(*self.server.stage.addresses["aws"])) as link:
            del self.headers["Expect"]
            link.request(self.command, self.path, data, dict(self.headers))
            reply = link.getresponse()
            headers = {name.lower(): value for name, value in reply.getheaders()}
            headers.pop("transfer-encoding", None)
            return reply.status, headers, reply.read()


class _Bucket(_HttpRelay):
    """Serves a target's folder, so that the same checks read it with and without S3."""

    def answer(self, path, query, data):
        file = self.server.stage.work / path[1:]
        if "list-type" in query:
            rows = "".join(
                f"<Contents><Key>{it.relative_to(file)}</Key><Size>{it.stat().st_size}</Size>"
                f"<LastModified>{time.strftime('%FT%TZ', time.gmtime(it.stat().st_mtime))}"
                "</LastModified></Contents>"
                for it in sorted((file / query["prefix"][0]).rglob("*"))
                if it.is_file()
            )
            page = f"<IsTruncated>false</IsTruncated>{rows}"
            return 200, {}, f"<ListBucketResult>{page}</ListBucketResult>".encode()
        if self.command == "PUT":
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(data)
        elif self.command == "DELETE":
            file.unlink(missing_ok=True)
        elif file.exists():
            return 200, {}, file.read_bytes()
        else:
            return 404, {}, b"<Error><Code>NoSuchKey</Code></Error>"
        return 200, {}, b""


class _RedisRelay(BaseRequestHandler):
    def handle(self):
        with socket.create_connection(self.server.stage.addresses["resp"]) as node:
            replies = threading.Thread(target=self._pass_replies, args=(node,))
            replies.start()
            fault = 0
            while not fault and (data := self.request.recv(1 << 20)):
                word = [*data.split(b"\r\n", 3), b"", b""][2]
                fault = self.server.fault_at(
                    "RESP", word.decode() if word.isalpha() else "more"
                )
                if fault == Fault.ABORT:
                    self.server.kill_command()
                elif fault:
                    self.request.shutdown(socket.SHUT_RDWR)
                node.sendall(data[: len(data) // 2] if fault == Fault.CUT else data)
            node.shutdown(socket.SHUT_WR)
            replies.join()

    def _pass_replies(self, node):
        with suppress(OSError):
            while data := node.recv(1 << 20):
                self.request.sendall(data)


@cache
def _server(stage, name):
    handler = {"bucket": _Bucket, "objects": _HttpRelay, "redis": _RedisRelay}
    return _Server(stage, name, handler[name.partition("-")[0]])


def relay(stage, name):
    """Serve `bucket`, `objects-ANY` or `redis-ANY` during this play; return its host and port."""
    server = _server(stage, name)
    Process(stage, "net", name, server.serve_forever)
    return "{}:{}".format(*server.server_address)
