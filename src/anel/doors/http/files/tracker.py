"""Any node is the tracker of every file: clients learn here of each other, and of the seeds.

    GET /announce   a client tells that it is there, and gets others    BEP 3, 7, 23
    GET /scrape     how many there are                                  BEP 48
    POST /seeds     `anel seed` tells that it gives every file

Clients and seeds are rows that expire, so that all nodes answer for all. An info hash is known
only to who has the .torrent: no other login is asked for. Whatever address a client claims, it is
told by the one that its connection comes from.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from ipaddress import IPv6Address, ip_address
from urllib.parse import unquote_to_bytes

import msgspec

from anel.coordinator.fault import fault, guarded
from anel.data import row
from anel.data.clustering import decode_bytes, encode_bytes
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW, STATIC
from anel.doors.http.failure import failure
from anel.doors.http.files.store import FileStore
from anel.doors.kit.backend import Page
from anel.doors.kit.http import Request, Respond, Response
from anel.doors.kit.origin import refusal_of_origin
from anel.errors import AnelError, InvalidRequest
from anel.files.bencode import Value, encode
from anel.files.rows import PEERS, File, cells_of, list_range, prefix_of, written_for
from anel.limits import SWARM_PEERS_MAX

ANNOUNCE, SCRAPE, SEEDS = "/announce", "/scrape", "/seeds"
INTERVAL_S = 60  # A machine that joins late finds the others within it.
_SEED_LIFE_S = 2 * INTERVAL_S
# libtorrent announces every 300 s at most, whatever it is told. One announcement may get lost.
_CLIENT_LIFE_S = 2 * 300 + INTERVAL_S
_ANY_TORRENT = bytes(20)  # Where seeds stand, which give every file.
_PEERS_DEFAULT = 50
_ADDRESS_SIZES = {6: b"peers", 18: b"peers6"}  # An IP address and a port.
_PORT = re.compile(rb"[1-9][0-9]{0,4}")

Fields = Mapping[bytes, Sequence[bytes]]


class Registration(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /seeds: where the seed listens."""

    port: int


class Tracker:
    """Answers BitTorrent clients.

    Args:
        store: The node's files.
    """

    def __init__(self, store: FileStore) -> None:
        self._store = store

    # ------------------------------------------------------------------ requests

    def announce(self, request: Request, respond: Respond) -> None:
        """Answer a client; an error too has status 200, or it would not be read."""

        def done(peers: dict[bytes, int] | AnelError) -> None:
            if isinstance(peers, AnelError):
                respond(_refusal(peers))
            else:
                peers.pop(address, None)
                left = b"left" not in fields or fields[b"left"][-1] != b"0"
                respond(_told(self._chosen(peers, _wanted(fields), left=left), peers))

        try:
            fields = _fields_of(request.raw_query)
            info_hash = _hash_in(fields)
            port = fields.get(b"port", [b""])[-1]
            is_reachable = port != b"0"  # Else it only calls others, who need not know of it.
            number = int(port) if _PORT.fullmatch(port) else 0
            address = _address_of(request, number) if is_reachable else b""
            has_left = fields.get(b"event") == [b"stopped"]
            left = fields.get(b"left", [b""])[-1]
            missing = int(left[:18]) if left.isdigit() else 1

            def known(error: AnelError | None) -> None:
                if error is not None:
                    done(error)
                elif not is_reachable:
                    self._peers_of(info_hash, done)
                elif has_left:
                    self._write(info_hash, address, None, lambda error: done(error or {}))
                else:
                    take = partial(written, info_hash)
                    self._write(info_hash, address, missing, take)

            def written(info_hash: bytes, error: AnelError | None) -> None:
                if error is not None:
                    done(error)
                else:
                    self._peers_of(info_hash, done)

            self._check(info_hash, guarded(known, done))
        except Exception as error:  # noqa: BLE001 - It fails this request, nothing else.
            respond(_refusal(fault(error)))

    def scrape(self, request: Request, respond: Respond) -> None:
        """Answer how many clients some torrents have."""
        wanted = list(dict.fromkeys(_fields_of(request.raw_query).get(b"info_hash", [])))
        if not wanted or any(len(info_hash) != 20 for info_hash in wanted):
            respond(_refusal(InvalidRequest("scrape needs info_hash: 20 bytes each")))
            return
        files: dict[bytes, Value] = {}

        def count(info_hash: bytes, peers: dict[bytes, int] | AnelError) -> None:
            if isinstance(peers, AnelError):
                respond(_refusal(peers))
                return
            files[info_hash] = _counts(peers)
            go_on()

        def go_on() -> None:
            if wanted:
                info_hash = wanted.pop()
                self._peers_of(info_hash, partial(count, info_hash))
            else:
                respond(Response(encode({b"files": files}), "text/plain"))

        go_on()

    def register(self, request: Request, respond: Respond) -> None:
        """Take a seed for all torrents."""
        refusal = refusal_of_origin(request.headers)
        if refusal or request.method != "POST":
            wrong = InvalidRequest(refusal or f"use POST on {SEEDS}")
            respond(failure(wrong, 403 if refusal else 405))
            return

        def written(error: AnelError | None) -> None:
            body = msgspec.json.encode({"interval": INTERVAL_S})
            respond(Response(body) if error is None else failure(error))

        try:
            self._store.make_tables()
            port = msgspec.json.decode(request.body, type=Registration).port
            self._write(_ANY_TORRENT, _address_of(request, port), 0, written)
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            respond(failure(InvalidRequest(f"invalid request body: {error}")))
        except AnelError as error:
            respond(failure(error))

    # ------------------------------------------------------------------ rows

    def find(self, info_hash: bytes, done: Callable[[str | AnelError], None]) -> None:
        """Return the path whose present version has this torrent."""
        table = self._store.table(PEERS)
        if table is None:
            done(_unknown())
            return

        def take(raw: bytes | AnelError) -> None:
            if isinstance(raw, AnelError):
                done(raw)
                return
            path = cells_of(raw, self._store.backend.now_ms()).get(b"path", b"").decode()

            def found(file: File | AnelError | None) -> None:
                if isinstance(file, AnelError):
                    done(file)
                else:
                    done(path if file and file.info_hash == info_hash else _unknown())

            if path:
                self._store.find(path, found)
            else:
                done(_unknown())

        key = prefix_of(table, info_hash) + STATIC
        self._store.backend.read_row(table, key, ConsistencyLevel.QUORUM, guarded(take, done))

    def _check(self, info_hash: bytes, done: Callable[[AnelError | None], None]) -> None:
        self.find(
            info_hash, lambda found: done(found if isinstance(found, AnelError) else None)
        )

    def _write(
        self,
        info_hash: bytes,
        address: bytes,
        left: int | None,
        done: Callable[[AnelError | None], None],
    ) -> None:
        """Note a client, or that it has gone."""
        if left is None:
            row_at = lambda at: row.encode([row.row_deletion(at, at)])  # noqa: E731
        else:
            cells, now_ms = {b"left": left.to_bytes(8, "big")}, self._store.backend.now_ms()
            life_s = _SEED_LIFE_S if info_hash == _ANY_TORRENT else _CLIENT_LIFE_S
            row_at = lambda at: written_for(cells, at, life_s, now_ms)  # noqa: E731
        self._store.write(PEERS, info_hash, ROW + encode_bytes(address), row_at, done)

    def _peers_of(
        self, info_hash: bytes, done: Callable[[dict[bytes, int] | AnelError], None]
    ) -> None:
        """Return the clients of a torrent, and the seeds: bytes left by address."""
        table = self._store.table(PEERS)
        if table is None:
            done({})
            return
        found: dict[bytes, int] = {}
        prefix = b""
        places = [prefix_of(table, each) for each in (info_hash, _ANY_TORRENT)]

        def take(page: Page | AnelError) -> None:
            if isinstance(page, AnelError):
                done(page)
                return
            now_ms = self._store.backend.now_ms()
            for key, raw in page.rows:
                left = cells_of(raw, now_ms).get(b"left")
                if left is not None:
                    address, _ = decode_bytes(key, len(prefix) + len(ROW))
                    found[address] = int.from_bytes(left, "big")
            go_on()

        def go_on() -> None:
            nonlocal prefix
            if not places:
                done(found)
                return
            prefix = places.pop()
            start, end = prefix + ROW, list_range(prefix, 0)[1]
            level = ConsistencyLevel.QUORUM
            read = self._store.backend.read_page
            read(table, start, end, level, guarded(take, done), records_max=0)

        go_on()

    def _chosen(self, peers: Mapping[bytes, int], wanted: int, *, left: bool) -> list[bytes]:
        """Choose some at random; who has all needs no others that have all."""
        some = [address for address, missing in peers.items() if left or missing]
        if len(some) > wanted:
            some.sort(key=lambda _: self._store.backend.draw(4))
        return some[:wanted]


def _unknown() -> InvalidRequest:
    return InvalidRequest("unknown torrent: this ring has no such file (any more)")


def _refusal(error: AnelError) -> Response:
    return Response(encode({b"failure reason": str(error).encode()}), "text/plain")


def _told(chosen: Sequence[bytes], peers: Mapping[bytes, int]) -> Response:
    answer: dict[bytes, Value] = {b"interval": INTERVAL_S, b"min interval": INTERVAL_S // 4}
    counts = _counts(peers)
    answer |= {b"complete": counts[b"complete"], b"incomplete": counts[b"incomplete"]}
    for size, name in _ADDRESS_SIZES.items():
        answer[name] = b"".join(address for address in chosen if len(address) == size)
    return Response(encode(answer), "text/plain")


def _counts(peers: Mapping[bytes, int]) -> dict[bytes, Value]:
    complete = sum(left == 0 for left in peers.values())
    return {b"complete": complete, b"downloaded": 0, b"incomplete": len(peers) - complete}


def _fields_of(query: str) -> dict[bytes, list[bytes]]:
    """Read a query whose values are bytes and no text."""
    fields: dict[bytes, list[bytes]] = {}
    for pair in query.encode("latin-1").split(b"&"):
        name, _, value = pair.partition(b"=")
        fields.setdefault(unquote_to_bytes(name), []).append(unquote_to_bytes(value))
    return fields


def _hash_in(fields: Fields) -> bytes:
    found = fields.get(b"info_hash", [b""])[-1]
    if len(found) != 20 or found == _ANY_TORRENT:
        raise InvalidRequest("announce needs info_hash: 20 bytes, percent-encoded")
    return found


def _wanted(fields: Fields) -> int:
    asked = fields.get(b"numwant", [b""])[-1]
    return min(int(asked[:9]), SWARM_PEERS_MAX) if asked.isdigit() else _PEERS_DEFAULT


def _address_of(request: Request, port: int) -> bytes:
    """Return the address that the connection comes from, with the port that it names."""
    if not 0 < port < 1 << 16:
        raise InvalidRequest("invalid port: use 1 to 65535")
    assert request.connection is not None
    host = ip_address(request.connection.client.rpartition(":")[0].strip("[]"))
    if isinstance(host, IPv6Address) and host.ipv4_mapped is not None:
        host = host.ipv4_mapped
    return host.packed + port.to_bytes(2, "big")
