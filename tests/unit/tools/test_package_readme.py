"""The package's description has no link that breaks on PyPI."""

import re
import tomllib

from hatchling.metadata.core import ProjectMetadata
from hatchling.plugin.manager import PluginManager

import anel
from tools.source import ROOT

REPOSITORY = "https://example.org/owner/anel"


def description(urls):
    config = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
    config["project"]["urls"] = urls
    return ProjectMetadata(str(ROOT), PluginManager(), config).core.readme


def relative_links(text):
    return re.findall(r"\]\((?!https?:).*?\)", text)


def test_links_and_pictures_point_at_the_tag_of_the_release():
    text, tag = description({"Repository": f"{REPOSITORY}/"}), f"v{anel.__version__}"
    assert relative_links(text) == []
    assert f"[Apache-2.0]({REPOSITORY}/blob/{tag}/LICENSE)" in text
    assert f"]({REPOSITORY}/blob/{tag}/README.md#speed)" in text
    assert f"]({REPOSITORY}/raw/{tag}/docs/console/overview.png)" in text


def test_without_an_address_links_become_text():
    text = description({})
    assert relative_links(text) == []
    assert "Licence: Apache-2.0." in text
