"""The outer format of protocol v5: segments with checksums, plain or LZ4-compressed.

    plain        length 17 bits | self-contained 1 | 0 ... (3 bytes) | CRC-24 | payload | CRC-32
    compressed   length 17 bits | original length 17 | self-contained 1 | 0 ... (5 bytes) | ...

Integers are little-endian here. A self-contained segment holds whole envelopes; an envelope
longer than the largest payload is split over segments that are not self-contained. The decoder
need not distinguish the two, because the concatenated payloads are the stream of envelopes.

Source: native protocol v5, section 2.1 and 2.2.
"""

from isal.isal_zlib import crc32

from anel import lz4_block
from anel.errors import RemoteProtocolError
from anel.limits import CQL_PAYLOAD_BYTES_AT_ONCE, CQL_SEGMENTS_AT_ONCE

PAYLOAD_SIZE_MAX = (1 << 17) - 1
_CRC24_START = 0x875060
_CRC24_POLYNOMIAL = 0x1974F0B
_CRC32_START = crc32(b"\xfa\x2d\x55\xca")
_TRAILER_SIZE = 4
_WORTH_COMPRESSING = 512  # For less, LZ4 does not repay its header and its time.


def _crc24(header: bytes, crc: int) -> int:
    for byte in header:
        crc ^= byte << 16
        for _ in range(8):
            crc <<= 1
            if crc & 0x1000000:
                crc ^= _CRC24_POLYNOMIAL
    return crc


def _tables(size: int) -> tuple[int, list[list[int]]]:
    """Build per-byte lookup tables for the CRC-24 of headers of `size` bytes.

    A CRC is linear, so the tables' entries can be combined by XOR. Computed bit by bit, it
    would take longer than all other work on a small message.
    """
    tables = []
    for at in range(size):
        table = [0]
        for bit in range(8):
            of_bit = _crc24(bytes(at) + bytes((1 << bit,)) + bytes(size - at - 1), 0)
            table += [of_bit ^ crc for crc in table]
        tables.append(table)
    return _crc24(bytes(size), _CRC24_START), tables


_PLAIN, (_A, _B, _C) = _tables(3)
_COMPRESSED, (_D, _E, _F, _G, _H) = _tables(5)


def _crc_plain(header: int) -> int:
    return _PLAIN ^ _A[header & 255] ^ _B[header >> 8 & 255] ^ _C[header >> 16]


def _crc_compressed(header: int) -> int:
    return (
        _COMPRESSED
        ^ _D[header & 255]
        ^ _E[header >> 8 & 255]
        ^ _F[header >> 16 & 255]
        ^ _G[header >> 24 & 255]
        ^ _H[header >> 32]
    )


class SegmentDecoder:
    """Decodes a byte stream into payloads and verifies their checksums.

    Args:
        compressed: Whether LZ4 was negotiated.
    """

    __slots__ = ("_at", "_bits", "_crc", "_data", "_head_size")

    def __init__(self, *, compressed: bool) -> None:
        self._data = b""
        self._at = 0
        self._bits = 40 if compressed else 24
        self._crc = _crc_compressed if compressed else _crc_plain
        self._head_size = 8 if compressed else 6

    @property
    def unread_bytes(self) -> int:
        """The number of bytes fed but not yet decoded."""
        return len(self._data) - self._at

    def feed(self, data: bytes) -> None:
        if self._at:
            # This copies at most one segment, unless the client is paused.
            self._data = self._data[self._at :]
            self._at = 0
        self._data = self._data + data if self._data else data

    def payload(self) -> bytes | None:
        """Return the payloads of the next whole segments, joined; None when there is none.

        One call decodes a bounded amount, so that the caller can end its slice. Call again for
        more.

        Raises:
            RemoteProtocolError: A checksum or a length is wrong; nothing after it can be read.
        """
        payloads: list[bytes] = []
        size = 0
        while len(payloads) < CQL_SEGMENTS_AT_ONCE and size < CQL_PAYLOAD_BYTES_AT_ONCE:
            try:
                payload = self._next()
            except RemoteProtocolError:
                if payloads:  # Return the intact segments before reporting the error.
                    break
                raise
            if payload is None:
                break
            payloads.append(payload)
            size += len(payload)
        if len(payloads) == 1:
            return payloads[0]
        return b"".join(payloads) if payloads else None

    def _next(self) -> bytes | None:
        """Decode one segment, and advance past it if it is complete and intact."""
        data, at, bits = self._data, self._at, self._bits
        body = at + self._head_size
        if body > len(data):
            return None
        head = int.from_bytes(data[at:body], "little")
        header = head & (1 << bits) - 1
        if self._crc(header) != head >> bits:
            raise RemoteProtocolError("CRC mismatch detected in frame header")
        trailer = body + (header & PAYLOAD_SIZE_MAX)
        after = trailer + _TRAILER_SIZE
        if after > len(data):
            return None
        payload = data[body:trailer]
        if crc32(payload, _CRC32_START) != int.from_bytes(data[trailer:after], "little"):
            raise RemoteProtocolError("CRC mismatch detected in frame body")
        if bits == 40 and (size_before := header >> 17 & PAYLOAD_SIZE_MAX):
            payload = decompressed(payload, size_before)
        self._at = after
        return payload


def segments(envelopes: list[bytes], *, compressed: bool) -> bytes:
    """Wrap envelopes in segments: small ones share a segment, and large ones are split."""
    whole = envelopes[0] if len(envelopes) == 1 else b"".join(envelopes)
    if len(whole) <= PAYLOAD_SIZE_MAX:
        return _segment(whole, 1, compressed=compressed)
    parts: list[bytes] = []
    together: list[bytes] = []
    size = 0
    for one in envelopes:
        if together and size + len(one) > PAYLOAD_SIZE_MAX:
            parts.append(_segment(b"".join(together), 1, compressed=compressed))
            together, size = [], 0
        if len(one) <= PAYLOAD_SIZE_MAX:
            together.append(one)
            size += len(one)
            continue
        parts += [
            _segment(one[at : at + PAYLOAD_SIZE_MAX], 0, compressed=compressed)
            for at in range(0, len(one), PAYLOAD_SIZE_MAX)
        ]
    if together:
        parts.append(_segment(b"".join(together), 1, compressed=compressed))
    return b"".join(parts)


def _segment(payload: bytes, is_whole: int, *, compressed: bool) -> bytes:
    size_before = 0
    if compressed:
        if len(payload) >= _WORTH_COMPRESSING:
            smaller = lz4_block.compress(payload)
            if len(smaller) < len(payload):
                size_before, payload = len(payload), smaller
        header = len(payload) | size_before << 17 | is_whole << 34
        head = header.to_bytes(5, "little") + _crc_compressed(header).to_bytes(3, "little")
    else:
        header = len(payload) | is_whole << 17
        head = (header | _crc_plain(header) << 24).to_bytes(6, "little")
    return head + payload + crc32(payload, _CRC32_START).to_bytes(4, "little")


def decompressed(data: bytes, size: int) -> bytes:
    """Decompress an LZ4 block; `size` comes from the client and bounds the output.

    Raises:
        RemoteProtocolError: The data is not a valid block of that size.
    """
    plain = lz4_block.decompress(data, size)
    if plain is None:
        raise RemoteProtocolError(f"LZ4 data cannot be read as a block of {size} bytes")
    return plain
