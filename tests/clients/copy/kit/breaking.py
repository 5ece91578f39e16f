"""A proxy that drops or stalls a connection at one chosen request, for any protocol of the copy."""

import socket
import threading
from contextlib import suppress
from enum import Enum
from socketserver import BaseRequestHandler, ThreadingTCPServer

from tests.process.kit.waiting import HANG_SECONDS


class Fault(Enum):
    LOST_REQUEST = "the connection ends before the server gets the request"
    LOST_REPLY = "the server gets the request, and the connection ends without its reply"
    STALL = "the request, and all that follows on its connection, waits for `release`"


def redis_request(stream):
    """Read one request, or return nothing at the end of the stream. So do the next two."""
    request = stream.readline()
    for _ in range(int(request[1:] or 0)):
        if not (size := stream.readline()):
            return b""
        request += size + stream.read(int(size[1:]) + 2)
    return request


def cql_request(stream):
    header = stream.read(9)
    return header + stream.read(int.from_bytes(header[5:]))


def kafka_request(stream):
    header = stream.read(4)
    return header + stream.read(int.from_bytes(header))


class Breaker(ThreadingTCPServer):
    """Stands in front of one server, and counts the requests of all its connections.

    Attributes:
        broken: The request that has met the fault since `arm`, if one has.
    """

    daemon_threads, request_queue_size = True, 128

    def __init__(self, upstream, read_request):
        super().__init__(("127.0.0.1", 0), _Connection)
        self.upstream, self.read_request, self.address = (
            upstream,
            read_request,
            self.server_address,
        )
        self.lock = threading.Lock()
        self.arm(None, 0)

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.released.set()
        self.shutdown()
        self.server_close()

    def arm(self, fault, number):
        """Break the request with this number, counted from 0 and from this moment."""
        self.fault, self.left, self.broken = fault, number, None
        self.released, self.delivered = threading.Event(), threading.Event()

    def fault_for(self, request):
        with self.lock:
            self.left -= 1
            if self.left != -1 or self.fault is None:
                return None
            self.broken = request
            return self.fault

    def release(self):
        """Deliver what was stalled, as a network may do long after its client has given up."""
        self.released.set()
        if self.broken is not None:
            assert self.delivered.wait(HANG_SECONDS)

    def advertising_itself(self, reply):
        """Kafka's replies name a broker by its host and port, which must lead to the proxy."""
        if self.read_request is not kafka_request:
            return reply
        theirs, ours = (
            host.encode() + port.to_bytes(4) for host, port in (self.upstream, self.address)
        )
        return reply.replace(theirs, ours)


class _Connection(BaseRequestHandler):
    def handle(self):
        breaker, self.is_muted = self.server, False
        self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with socket.create_connection(breaker.upstream) as server:
            server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.progress = threading.Event()
            replies = threading.Thread(target=self._pass_replies, args=(server,), daemon=True)
            replies.start()
            self.delivered = None
            with suppress(OSError):
                self._pass_requests(server)
            if self.delivered:
                self._await_last_reply()
            with suppress(OSError):
                server.shutdown(socket.SHUT_RDWR)
            replies.join()
        if self.delivered:
            self.delivered.set()

    def _pass_requests(self, server):
        breaker = self.server
        with self.request.makefile("rb") as stream:
            while request := breaker.read_request(stream):
                if fault := breaker.fault_for(request):
                    self.delivered, self.is_muted = breaker.delivered, True
                    if fault is Fault.STALL:
                        breaker.released.wait()
                    else:
                        self.request.shutdown(socket.SHUT_RDWR)
                if fault is Fault.LOST_REQUEST:
                    return
                server.sendall(request)
                if fault is Fault.LOST_REPLY:
                    return

    def _await_last_reply(self):
        """A server may drop the requests of a client that has left, so stay until it is quiet."""
        while self.progress.wait(0.05):
            self.progress.clear()

    def _pass_replies(self, server):
        with suppress(OSError):
            while reply := server.recv(1 << 20):
                self.progress.set()
                if not self.is_muted:
                    self.request.sendall(self.server.advertising_itself(reply))
        with suppress(OSError):
            self.request.shutdown(socket.SHUT_WR)
