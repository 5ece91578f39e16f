"""Finds the lines of a compiled Lua script that use the result of a call.

Source: the binary chunks of Lua 5.1, as `string.dump` writes them on this machine (ldump.c and
lopcodes.h).
"""

from collections.abc import Iterator
from io import BytesIO
from struct import calcsize, unpack

_HEADER_BYTES = 12
_CALL, _TAILCALL, _TFORLOOP = 28, 29, 33  # All instructions that call a function.
_BOOLEAN, _NUMBER, _STRING = 1, 3, 4


def lines_using_results(dump: bytes) -> bytes:
    """Return a byte for each line from the first on: 0 if all its calls discard their results."""
    chunk = _Chunk(dump)
    chunk.read(_HEADER_BYTES)
    instructions = list(chunk.function())
    lines = bytearray(max(line for _, line in instructions))
    for instruction, line in instructions:
        operation, results = instruction & 0x3F, (instruction >> 14 & 0x1FF) - 1
        if operation in (_TAILCALL, _TFORLOOP) or (operation == _CALL and results):
            lines[line - 1] = 1
    return bytes(lines)


class _Chunk(BytesIO):
    def function(self) -> Iterator[tuple[int, int]]:
        """Read a function, and yield its instructions and its inner functions' with their lines."""
        self._skip_string()  # Its source.
        self._read("2i4B")  # Its first and last line, and the sizes of its frame.
        code = self._read(f"{self._count()}I")
        for _ in range(self._count()):  # Constants.
            (kind,) = self._read("B")
            if kind == _STRING:
                self._skip_string()
            elif kind in (_BOOLEAN, _NUMBER):
                self._read("B" if kind == _BOOLEAN else "d")
        for _ in range(self._count()):
            yield from self.function()
        yield from zip(code, self._read(f"{self._count()}i"), strict=True)
        for _ in range(self._count()):  # Local variables, each with its scope.
            self._skip_string()
            self._read("2i")
        for _ in range(self._count()):  # Upvalues.
            self._skip_string()

    def _read(self, form: str) -> tuple[int, ...]:
        return unpack(form, self.read(calcsize(form)))

    def _count(self) -> int:
        return self._read("i")[0]

    def _skip_string(self) -> None:
        self.read(self._read("N")[0])
