"""The list of experiments, in the order of the textbook chapter that the lab follows.

Each experiment is imported on demand, and is available if its module exists. For example,
"chord-load" is `EXPERIMENT` in `anel.lab.experiments.chord.chord_load`.
"""

from functools import cache
from importlib import import_module
from importlib.util import find_spec

from anel.lab.experiment import Experiment

_FOLDERS = {
    # Overlays: the logical network beside the physical one, unstructured and structured.
    "underlay": "overlay",
    "joining": "overlay",
    "copies": "overlay",
    "search-flood": "overlay",
    "search-dfs": "overlay",
    "search-random-walk": "overlay",
    "zones": "overlay",
    "structured-unstructured": "overlay",
    # From unstructured to structured overlays.
    "torus": "overlay",
    "torus-3d": "overlay",
    "hypercube": "overlay",
    "hypercube-exact": "overlay",
    "ring": "overlay",
    # Distributed hash tables: identification, load division.
    "identification": "dynamo",
    "load-division": "dynamo",
    # Chord.
    "chord-path-length": "chord",
    "chord-rules": "chord",
    "chord-load": "chord",
    "chord-failures": "chord",
    "chord-churn": "chord",
    # Dynamo and Cassandra.
    "churn-ring": "dynamo",
    "dynamo-strategies": "dynamo",
    "copysets": "dynamo",
    "siblings": "dynamo",
    "onehop": "dynamo",
    "scale": "dynamo",
    "swim": "dynamo",
    "lifeguard": "dynamo",
    "cap": "dynamo",
}
NAMES: tuple[str, ...] = tuple(_FOLDERS)


@cache
def names() -> tuple[str, ...]:
    """Return the names of the available experiments, in the textbook's order."""
    return tuple(name for name in NAMES if find_spec(_module_of(name)) is not None)


def load(name: str) -> Experiment:
    """Import an experiment. Raises `KeyError` if the name is unknown."""
    if name not in names():
        raise KeyError(name)
    experiment = import_module(_module_of(name)).EXPERIMENT
    assert isinstance(experiment, Experiment)
    assert experiment.name == name, f"{_module_of(name)} says that it is {experiment.name}"
    return experiment


def _module_of(name: str) -> str:
    return f"anel.lab.experiments.{_FOLDERS[name]}.{name.replace('-', '_')}"
