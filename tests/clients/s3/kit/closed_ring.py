"""A ring of real processes that demands signatures."""

import json
from contextlib import contextmanager

from click.testing import CliRunner

from anel.cli.commands import cli
from tests.acceptance.clients import ROOT
from tests.acceptance.ring import Ring

_STRICT = {"ANEL_AWS_ACCEPT_UNENFORCED_SETTINGS": "auto"}  # What `anel up` itself sets.


def role(ring, *words):
    done = CliRunner().invoke(cli, ["role", *words, "--data", str(ring.data)])
    assert done.exit_code == 0, done.output
    return done.stdout


def new_key(ring, name):
    return tuple(json.loads(role(ring, "add-key", name, "--json")).values())


@contextmanager
def closed_ring(folder):
    """Yield a ring of one node, with its AWS port as `url` and a superuser's access key as `key`."""
    with Ring(folder / "data", 1, ANEL_PASSWORDS="required", **_STRICT) as ring:
        ring.url, ring.key = (
            f"http://127.0.0.1:{ring.up.port(0, 'aws')}",
            new_key(ring, ROOT.name),
        )
        yield ring
