"""The texts in which rocksdict reports a refused system call, as the fault injection met them."""

import pytest

from anel.cli.main import is_system_error
from anel.storage.integrity.failures import failure_in


@pytest.mark.parametrize(
    "text",
    [
        "IO error: While open a file for appending: db/000004.log: Too many open files",
        "No space left on device (os error 28)",
        "Invalid argument: Direct I/O is not supported by the specified DB.",
    ],
)
def test_a_refused_call_is_neither_damage_nor_a_bug(text):
    assert is_system_error(Exception(text))
    assert failure_in(Exception(text)) is None


def test_any_other_error_keeps_its_traceback():
    assert not is_system_error(Exception("Invalid argument: Column family not found: meta"))
    assert not is_system_error(ValueError("IO error"))
