"""Under test: the advice for a missing library names the environment in which Anel runs."""

import sys

import pytest

from anel.system import installing
from anel.system.installing import install_advice, install_command

pytestmark = pytest.mark.only_if(sys.platform != "win32", reason="Windows quotes otherwise")


@pytest.fixture
def environment(tmp_path, monkeypatch):
    folder = tmp_path / "my tools" / "anel"
    folder.mkdir(parents=True)
    monkeypatch.setattr(sys, "prefix", str(folder))
    monkeypatch.setattr(sys, "executable", str(folder / "python"))
    return folder


def test_an_environment_with_pip_is_named_by_its_python(environment, monkeypatch):
    monkeypatch.setattr(installing, "find_spec", lambda name: object())
    assert install_command("boto3") == f"'{environment}/python' -m pip install boto3"


def test_an_environment_without_pip_needs_uv(environment, monkeypatch):
    monkeypatch.setattr(installing, "find_spec", lambda name: None)
    assert install_command("boto3") == f"uv pip install --python '{environment}/python' boto3"


def test_pipx_injects_into_its_environment(environment):
    (environment / "pipx_metadata.json").write_text("{}")
    assert install_command("boto3") == "pipx inject anel boto3"


def test_a_tool_of_uv_is_advised_the_extra_since_an_upgrade_would_remove_a_package(environment):
    (environment / "uv-receipt.toml").touch()
    advice = install_advice("boto3", "s3")
    assert "add 's3' to its extras" in advice
    assert "pip" not in advice
