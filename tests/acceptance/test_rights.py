"""A role without permissions can neither read nor change any kind of data, nor overhear it."""

from contextlib import ExitStack
from functools import partial

import pytest

from tests.acceptance.clients import Login
from tests.acceptance.ring import Ring, change
from tests.acceptance.sample import SECRET, modules, samples

NOBODY = Login("nobody", "nobody's password")


@pytest.fixture(scope="module")
def ring(tmp_path_factory):
    with Ring(tmp_path_factory.mktemp("ring") / "data", 2, ANEL_PASSWORDS="required") as ring:
        ring.add_role(NOBODY)
        ring.write(samples())
        yield ring


@pytest.fixture(scope="module")
def root(ring):
    with ring.clients() as clients:
        yield clients


@pytest.fixture(scope="module")
def nobody(ring):
    with ring.clients(login=NOBODY) as clients:
        yield clients


@pytest.mark.promise("rights")
def test_a_role_without_rights_is_refused(root, nobody, sample):
    door = next(module for module in modules().values() if sample in module.SAMPLES)
    before = sample.read(root)
    for attempt in (sample.read, partial(change, sample)):
        with pytest.raises(Exception, check=door.is_refusal):  # noqa: B017 - Checked by the door.
            attempt(nobody)
    assert sample.read(root) == before


@pytest.fixture(scope="module")
def overheard(ring, root, nobody):
    """By role and door, all that was heard while every sample was changed through each node."""
    root.redis().config_set("notify-keyspace-events", "KEA")
    with ExitStack() as listening:
        heard = {
            (clients.login.name, door): listening.enter_context(module.eavesdrop(clients))
            for clients in (root, nobody)
            for door, module in modules().items()
        }
        for node in ring.members:
            ring.change(samples("rights"), node)
    return {who: b"".join(pieces) for who, pieces in heard.items()}


@pytest.mark.parametrize("door", modules())
def test_a_role_without_rights_overhears_nothing_on_any_channel(overheard, door):
    assert SECRET.encode() in overheard["root", door], "the eavesdropper itself is deaf"
    assert SECRET.encode() not in overheard["nobody", door]
