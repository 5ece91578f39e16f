"""Contacts: which node is asked, and which one instead."""

import pytest

from anel.client.contacts import Contacts, NoNodeAnswers, address_of
from anel.errors import ConfigurationError, NotReady


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("h:1", ("h", 1)),
        ("h", ("h", 6379)),
        ("[::1]:7", ("::1", 7)),
        ("::1", ("::1", 6379)),
        ("[::1]", ("::1", 6379)),
    ],
)
def test_addresses_are_read(text: str, address: tuple[str, int]) -> None:
    assert address_of(text) == address


@pytest.mark.parametrize("text", ["", ":1", "h:x", "h:0", "h:65536", "h:-1"])
def test_what_is_no_address_is_refused(text: str) -> None:
    with pytest.raises(ConfigurationError):
        address_of(text)


def test_the_contact_after_one_that_failed_is_asked_first_from_then_on() -> None:
    contacts = Contacts([address_of(host) for host in "abc"])
    first = contacts.round()
    assert [host for host, _ in first.addresses] == ["a", "b", "c"]
    first.failed(first.addresses[0], OSError("gone"))
    assert [host for host, _ in contacts.round().addresses] == ["b", "c", "a"]
    assert [host for host, _ in first.addresses] == ["a", "b", "c"]


def test_when_all_failed_a_nodes_own_error_says_more() -> None:
    asked = Contacts([address_of(host) for host in "ab"]).round()
    asked.failed(asked.addresses[0], OSError("refused"))
    error = asked.over()
    assert isinstance(error, NoNodeAnswers)
    assert "a:6379: refused" in str(error)
    asked.failed(asked.addresses[1], NotReady("soon"))
    assert isinstance(asked.over(), NotReady)
