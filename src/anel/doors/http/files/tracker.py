"""Every node is a BitTorrent tracker for every file, and for objects whose torrent was asked for.

    GET /announce   a client registers, and learns of other clients     BEP 3, 7, 23
    GET /scrape     counts the clients of some torrents                 BEP 48
    POST /seeds     `anel seed` registers as a seed of all files

Clients and seeds are rows that expire, so any node can answer. Only a client that has the
.torrent knows the info hash, so no other login is needed. A client is listed under the address
that its connection comes from, whatever address it claims.
"""

import re
from collections.abc import Mapping, Sequence
from ipaddress import IPv6Address, ip_address
from urllib.parse import unquote_to_bytes

import msgspec

from anel.data import row
from anel.data.clustering import decode_bytes, encode_bytes
from anel.data.mutation import ROW, STATIC
from anel.doors.http.failure import failure
from anel.doors.http.files.store import FileStore
from anel.doors.kit.http import Request, Response
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.objects.torrents import Shared, find_shared
from anel.doors.kit.origin import refusal_of_origin
from anel.errors import AnelError, InvalidRequest
from anel.files.bencode import Value, encode
from anel.files.rows import PEERS, cells_of, list_range, prefix_of, written_for
from anel.limits import SWARM_PEERS_MAX

SCRAPE, SEEDS = "/scrape", "/seeds"
INTERVAL_S = 60  # A machine that joins late finds the others within this time.
_SEED_LIFETIME_S = 2 * INTERVAL_S
# libtorrent announces every 300 s at most, whatever it is told. One announcement may get lost.
_CLIENT_LIFETIME_S = 2 * 300 + INTERVAL_S
_ANY_TORRENT = bytes(20)  # The info hash under which the seeds of all files are stored.
_PEERS_DEFAULT = 50
_ADDRESS_SIZES = {6: b"peers", 18: b"peers6"}  # An IP address and a port.
_PORT = re.compile(rb"[1-9][0-9]{0,4}")

type Fields = Mapping[bytes, Sequence[bytes]]


class Registration(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /seeds: where the seed listens."""

    port: int


class Tracker:
    """Answers BitTorrent clients; the caller must format errors with `tracker_error`."""

    def __init__(self, store: FileStore) -> None:
        self._store = store
        self.objects = ObjectStore(store.backend, store.draw)
        self.objects.parts.whole_downloads_max = store.whole_downloads_max

    async def announce(self, request: Request) -> Response:
        fields = _fields_of(request.raw_query)
        info_hash = _hash_in(fields)
        port = fields.get(b"port", [b""])[-1]
        # A client on port 0 accepts no connections, so it is not listed.
        number = int(port) if _PORT.fullmatch(port) else 0
        address = b"" if port == b"0" else _address_of(request, number)
        left = fields.get(b"left", [b""])[-1]
        if await self.find(info_hash) is None:
            raise unknown_torrent()
        if address and fields.get(b"event") == [b"stopped"]:
            await self._write(info_hash, address, None)
            return _told([], {})
        if address:
            await self._write(info_hash, address, int(left[:18]) if left.isdigit() else 1)
        peers = await self._peers_of(info_hash)
        peers.pop(address, None)
        return _told(self._chosen(peers, _wanted(fields), left=left != b"0"), peers)

    async def scrape(self, request: Request) -> Response:
        wanted = list(dict.fromkeys(_fields_of(request.raw_query).get(b"info_hash", [])))
        if not wanted or any(len(info_hash) != 20 for info_hash in wanted):
            raise InvalidRequest("scrape needs info_hash: 20 bytes each")
        files: dict[bytes, Value] = {
            each: _counts(await self._peers_of(each)) for each in wanted
        }
        return Response(encode({b"files": files}), "text/plain")

    async def register(self, request: Request) -> Response:
        """Answer POST /seeds, which registers a seed of all torrents.

        Unlike the other tracker routes, it reports errors as ordinary HTTP errors.
        """
        refusal = refusal_of_origin(request.headers)
        if refusal or request.method != "POST":
            wrong = InvalidRequest(refusal or f"use POST on {SEEDS}")
            return failure(wrong, 403 if refusal else 405)
        self._store.make_tables()
        try:
            port = msgspec.json.decode(request.body, type=Registration).port
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            raise InvalidRequest(f"invalid request body: {error}") from None
        await self._write(_ANY_TORRENT, _address_of(request, port), 0)
        return Response(msgspec.json.encode({"interval": INTERVAL_S}))

    async def find(self, info_hash: bytes) -> str | Shared | None:
        """Return the file's path or the S3 object that currently has this info hash, or None."""
        store = self._store
        table = store.table(PEERS)
        if table is None:
            return None
        raw = await store.ring.read_row(table, prefix_of(table, info_hash) + STATIC)
        path = cells_of(raw, store.backend.now_ms()).get(b"path", b"").decode()
        if path.startswith("/"):
            return await find_shared(self.objects, path, info_hash)
        file = await store.find(path) if path else None
        return path if file and file.info_hash == info_hash else None

    async def _write(self, info_hash: bytes, address: bytes, left: int | None) -> None:
        """Store how many bytes a client has left to fetch; None removes the client."""

        def row_at(at: int) -> bytes:
            if left is None:
                return row.encode([row.row_deletion(at, at)])
            lifetime_s = _SEED_LIFETIME_S if info_hash == _ANY_TORRENT else _CLIENT_LIFETIME_S
            cells = {b"left": left.to_bytes(8, "big")}
            return written_for(cells, at, lifetime_s, self._store.backend.now_ms())

        await self._store.write(PEERS, info_hash, ROW + encode_bytes(address), row_at)

    async def _peers_of(self, info_hash: bytes) -> dict[bytes, int]:
        """Map the address of each seed and each client of a torrent to the bytes it lacks."""
        table = self._store.table(PEERS)
        if table is None:
            return {}
        found: dict[bytes, int] = {}
        for each in (_ANY_TORRENT, info_hash):
            prefix = prefix_of(table, each)
            page = await self._store.ring.read_page(
                table, prefix + ROW, list_range(prefix, 0)[1]
            )
            now_ms = self._store.backend.now_ms()
            for key, raw in page.rows:
                if (left := cells_of(raw, now_ms).get(b"left")) is not None:
                    address, _ = decode_bytes(key, len(prefix) + len(ROW))
                    found[address] = int.from_bytes(left, "big")
        return found

    def _chosen(self, peers: Mapping[bytes, int], wanted: int, *, left: bool) -> list[bytes]:
        """Choose peers at random; seeds are omitted for a client with nothing `left` to fetch."""
        some = [address for address, missing in peers.items() if left or missing]
        if len(some) > wanted:
            some.sort(key=lambda _: self._store.draw(4))
        return some[:wanted]


def unknown_torrent() -> InvalidRequest:
    return InvalidRequest("unknown torrent: this ring has no such file (any more)")


def tracker_error(error: AnelError) -> Response:
    """Write an error as trackers do. It has status 200, or clients would not read it."""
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
    """Parse a query string whose values are binary."""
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
    """Return the connection's source address with the given port, in compact form."""
    if not 0 < port < 1 << 16:
        raise InvalidRequest("invalid port: use 1 to 65535")
    assert request.connection is not None
    host = ip_address(request.connection.client.rpartition(":")[0].strip("[]"))
    if isinstance(host, IPv6Address) and host.ipv4_mapped is not None:
        host = host.ipv4_mapped
    return host.packed + port.to_bytes(2, "big")
