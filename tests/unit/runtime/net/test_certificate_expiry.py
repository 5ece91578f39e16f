"""Which certificates are due for renewal, and what the messages advise."""

import time

import pytest

from anel.cli.admin.certs import make_authority, make_certificate
from anel.errors import CommandFailed, ConfigurationError
from anel.runtime.net.certificates import read_credentials
from tests.kit.certificates import DAY_S, HOUR_S, redate
from tests.unit.runtime.test_tls import Folder


@pytest.fixture
def folder(tmp_path):
    return Folder(tmp_path)


def warnings(folder):
    now_s = time.time()
    return [each.text("db1", now_s) for each in read_credentials(folder.settings()).due(now_s)]


@pytest.mark.parametrize(
    ("lifetime_s", "left_s", "expected"),
    [
        (730 * DAY_S, 31 * DAY_S, []),
        (730 * DAY_S, 29 * DAY_S, ["the certificate of db1 expires in 29 days"]),
        (90 * DAY_S, 29 * DAY_S, []),
        (2 * DAY_S, 16 * HOUR_S, []),
        (2 * DAY_S, 3 * HOUR_S, ["the certificate of db1 expires in 3 hours"]),
    ],
)
def test_a_short_life_has_a_short_warning(folder, lifetime_s, left_s, expected):
    redate(folder.path / "node.crt", folder.path, left_s=left_s, lifetime_s=lifetime_s)
    assert warnings(folder) == expected


def test_an_authority_counts_only_while_the_node_depends_on_it(folder):
    redate(folder.path / "ca.crt", folder.path, left_s=5 * DAY_S)
    assert warnings(folder) == ["the certificate of the ring's authority expires in 5 days"]
    assert read_credentials(folder.settings()).ends_at < time.time() + 6 * DAY_S
    make_authority(folder.path, renew=True)
    assert warnings(folder)
    make_certificate(folder.path, "node", [], is_node=True, renew=True)
    assert not warnings(folder)


@pytest.mark.parametrize("name", ["node.crt", "ca.crt"])
def test_an_expired_certificate_is_refused_with_the_way_to_renew_it(folder, name):
    redate(folder.path / name, folder.path, left_s=-HOUR_S)
    with pytest.raises(ConfigurationError, match=r"has expired; .*`anel init --renew`"):
        read_credentials(folder.settings())


def test_an_expired_authority_signs_nothing(folder):
    redate(folder.path / "ca.crt", folder.path, left_s=-HOUR_S)
    with pytest.raises(CommandFailed, match="anel certs ca --renew --folder"):
        make_certificate(folder.path, "node", [], is_node=True, renew=True)
