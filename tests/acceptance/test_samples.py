"""The table is complete: every door has samples, and the manual names each exemption."""

from importlib import import_module

import pytest

from anel.registry import DOORS
from tests.acceptance.sample import OPERATIONS, samples
from tests.process.kit.up_process import ROOT


@pytest.mark.parametrize("door", DOORS)
def test_every_registered_door_has_samples(door):
    module = import_module(f"tests.acceptance.samples.{door}")
    assert module.SAMPLES
    assert callable(module.is_refusal)
    assert callable(module.eavesdrop)


def test_samples_have_different_names():
    assert len({sample.name for sample in samples()}) == len(samples())


def test_the_manual_names_every_promise_that_a_sample_does_not_keep():
    for sample in samples():
        for operation, (page, words) in sample.exempt.items():
            assert operation in OPERATIONS
            assert words in " ".join((ROOT / "docs" / page).read_text().split()), sample.name
