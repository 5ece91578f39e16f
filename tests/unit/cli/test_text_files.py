"""Files that people write are read as editors and PowerShell on Windows save them."""

from base64 import b64encode
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from anel.cli import credentials
from anel.cli.admin import certs, roles
from anel.cli.commands import cli
from anel.config import Tls, load
from anel.errors import ConfigurationError
from anel.runtime.encryption_file import read_encryption_keys
from anel.runtime.net.certificates import read_credentials
from anel.testing.programs.plan import read_plan

PASSWORD = "pão \u010a"  # In UTF-16 the last letter has the byte of a line feed.
Save = Callable[[str], Path]


@pytest.fixture(params=["utf-8", "utf-16-le", "utf-16-be"])
def save(request: pytest.FixtureRequest, tmp_path: Path) -> Save:
    """Write a text with a byte order mark and CRLF."""

    def write(text: str) -> Path:
        path = tmp_path / "saved"
        path.write_text("\ufeff" + text, request.param, newline="\r\n")
        return path

    return write


def test_settings(save: Save) -> None:
    assert load(save('# São Paulo\ncluster_name = "shop"\n')).cluster_name == "shop"


def test_services(save: Save) -> None:
    assert list(read_plan(save('[service.a]\nrun = "sleep 1"\n')).services) == ["a"]


def test_encryption_keys(save: Save, tmp_path: Path) -> None:
    text = b64encode(bytes(32)).decode() + "\n"
    (tmp_path / "plain").write_text(text)
    keys, plain = (read_encryption_keys(str(path)) for path in (save(text), tmp_path / "plain"))
    assert keys.fingerprints == plain.fingerprints


def test_the_password_of_a_login(save: Save, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ANEL_PASSWORD_FILE", str(save(f"{PASSWORD}\nignored\n")))
    assert credentials.role.__wrapped__().password == PASSWORD


def test_the_password_of_a_new_role(save: Save, monkeypatch: pytest.MonkeyPatch) -> None:
    orders = []
    monkeypatch.setattr(roles, "change", lambda _, __, order, **___: orders.append(order))
    file = save(f"{PASSWORD}\nignored\n")
    CliRunner().invoke(cli, ["role", "add", "ana", "--password-file", str(file)])
    assert [order["password"] for order in orders] == [PASSWORD]


def test_a_scenario(save: Save, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("anel.lab.scenarios.scenario.replay", lambda text: text)
    monkeypatch.setattr("logging.disable", lambda _: None)
    result = CliRunner().invoke(cli, ["scenario", str(save("> ring 3\n"))])
    assert result.output == "> ring 3\n"


def test_certificates_with_the_mark_of_utf_8(tmp_path: Path) -> None:
    files = certs.make_authority(tmp_path)
    files += certs.make_certificate(tmp_path, "db1", ["10.0.0.1"], is_node=True)
    for file in files:
        file.write_text(file.read_text(), "utf-8-sig", newline="\r\n")
    ca, _, certificate, key = map(str, files)
    assert "db1" in read_credentials(Tls(certificate=certificate, key=key, ca=ca)).names
    assert certs.make_certificate(tmp_path, "db1", [], is_node=True, renew=True)


@pytest.mark.parametrize("read", [load, read_plan])
def test_another_encoding_is_refused_with_the_line(read: Callable, tmp_path: Path) -> None:
    (tmp_path / "a.toml").write_text("\n# São Paulo\n", "cp1252")
    with pytest.raises(ConfigurationError, match=r"line 2 is not UTF-8.*save the file as"):
        read(tmp_path / "a.toml")
