"""A client's arguments: URLs are understood, and a wrong one is named without its secrets."""

import traceback
from pathlib import Path

import pytest

import anel
from anel.client.arguments import settings_of
from anel.client.calls import Login
from anel.errors import ConfigurationError

SECRET = "hunter2"


def settings(*contacts, tls=None, user=None, password=None):
    return settings_of(contacts, 1_000, tls, user, password)


@pytest.mark.parametrize(
    ("url", "address", "login", "database"),
    [
        ("redis://h", ("h", 6379), None, 0),
        ("REDIS://h:1/", ("h", 1), None, 0),
        ("redis://:@[::1]:2/3", ("::1", 2), None, 3),
        ("redis://:p%2Fw%40@h/0", ("h", 6379), Login("default", "p/w@"), 0),
        ("redis://ana:a:b@c@h_1:7", ("h_1", 7), Login("ana", "a:b@c"), 0),
    ],
)
def test_a_url_gives_an_address_a_login_and_a_database(url, address, login, database):
    assert settings(url) == ([address], 1.0, None, login, database)


def test_urls_and_arguments_complete_each_other():
    found = settings("rediss://ana@a", "b:1", password=SECRET)
    assert found.addresses == [("a", 6379), ("b", 1)]
    assert found.login == Login("ana", SECRET)
    assert found.tls.check_hostname
    assert SECRET not in repr(found)
    assert settings(tls=True).tls.check_hostname
    assert settings(tls=False).tls is None


@pytest.mark.parametrize("client", [anel.Client, anel.AsyncClient])
@pytest.mark.parametrize(
    ("contacts", "options", "message"),
    [
        (["localhost", 6379], {}, "a contact is a str, not int"),
        ([[f"redis://:{SECRET}@h"]], {}, "a contact is a str, not list"),
        (["a:1,b:2"], {}, "invalid address"),
        (["a..b"], {}, "invalid address"),
        ([f"http://:{SECRET}@h"], {}, "invalid URL"),
        ([f"ana:{SECRET}@h"], {}, "invalid URL"),
        ([f"redis://ana:{SECRET}"], {}, "invalid URL"),
        ([f"redis://ana:{SECRET}/x@h"], {}, "percent-encode"),
        ([f"redis://ana:1#{SECRET}@h"], {}, "percent-encode"),
        ([f"redis://h?password={SECRET}"], {}, "pass options as arguments"),
        ([f"redis://{SECRET}@h"], {}, "a user needs a password"),
        ([f"redis://:{SECRET}@h"], {"password": "x"}, "disagree on the password"),
        (["redis://a/1", "redis://b/2"], {}, "disagree on the database"),
        (["redis://a", "rediss://b"], {}, "disagree on TLS"),
        (["rediss://a"], {"tls": False}, "needs TLS"),
        ([], {"password": 5}, "password must be a str, not int"),
        ([], {"tls": 5}, "tls must be"),
        ([], {"tls": f"-----BEGIN PRIVATE KEY-----\n{SECRET}"}, "not its contents"),
        ([], {"tls": Path("absent.crt")}, "absent.crt"),
        ([], {"timeout_ms": None}, "timeout_ms must be"),
        ([], {"timeout_ms": 0}, "timeout_ms must be"),
    ],
)
def test_a_wrong_argument_is_named_without_its_secrets(client, contacts, options, message):
    with pytest.raises(ConfigurationError, match=message) as raised:
        client(*contacts, **options)
    assert SECRET not in "".join(traceback.format_exception(raised.value))
