"""Tells the pytest runs that tests start which plugins to load, which halves their start-up."""

import pytest

PLUGINS = "anel.testing.plugin,xdist.plugin,anyio.pytest_plugin"


@pytest.fixture(scope="module", autouse=True)
def _named_plugins(request):
    with pytest.MonkeyPatch.context() as patch:
        if request.path.name != "test_pytest_plugin.py":  # That file tests the entry point.
            patch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
            patch.setenv("PYTEST_PLUGINS", PLUGINS)
        yield
