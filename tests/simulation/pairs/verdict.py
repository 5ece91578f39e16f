"""Plays a scene's pairs, and prints each outcome that no serial order and no exception explains."""

import os
import re
from collections import Counter
from importlib import import_module
from itertools import takewhile
from random import Random

import pytest

from tests.simulation.pairs import bugs
from tests.simulation.pairs.scene import title_of
from tests.simulation.pairs.search import Search
from tests.simulation.pairs.stage import Stage

WIDTH = 200
SHOWN_MAX = 2  # Outcomes of one pair.


def play(options):
    """Return whether the scene has passed. The patches stay until the process ends."""
    patch = pytest.MonkeyPatch()
    if options.plant:
        getattr(bugs, options.plant)(patch)
    protocol, _, function = options.scene.partition(".")
    module = import_module(f"tests.simulation.pairs.scenes.{protocol}")
    stage = Stage(options.nodes, options.groups, module.DOOR, patch)
    scene = getattr(module, function)(stage)
    search = Search(stage, scene, options)
    if options.alone:
        for name in scene.reads | scene.writes:
            steps, ms, replies = search.alone(name)
            print(f"{name}: {len(steps)} steps, {ms:.0f} ms, {str(replies)[:WIDTH]}")
        print(*(f"probe: {each[:WIDTH]}" for each in stage.ask(*scene.probes)), sep="\n")
        return True
    pairs = [pair for pair in scene.pairs() if re.search(options.only, title_of(pair))]
    if options.sample:
        pairs = Random(0).sample(pairs, min(options.sample, len(pairs)))
    counts, failing = Counter(pairs=len(pairs)), scene.reads | scene.writes
    for pair in pairs:
        serial = search.serial_outcomes(pair)
        counts += _judge(scene, pair, serial, search.overlaps(pair))
        for who, name in enumerate(pair):
            if not all(re.search(module.DOOR.errors, each.replies[who]) for each in serial):
                failing.pop(name, None)
    if failing and pairs == scene.pairs():
        print(f"These fail in every order, and so test nothing: {', '.join(failing)}")
        return False
    figures = "; ".join(f"{what}: {count}" for what, count in counts.items())
    print(f"{options.scene}: {figures}; {sum(os.times()[:4]):.0f} s of CPU")
    return counts["overlaps"] > 0 and not counts["wrong"]


def _judge(scene, pair, serial, overlaps):
    counts, wrong = Counter({"depend on the order": int(len(set(serial)) > 1)}), {}
    for schedule, outcome in overlaps:
        counts["overlaps"] += 1
        if outcome in serial and not outcome.complaints:
            continue
        reason = scene.excuse(pair, outcome, serial)
        counts[reason or "wrong"] += 1
        if not reason:
            wrong.setdefault(outcome, schedule)
    for outcome, schedule in list(wrong.items())[:SHOWN_MAX]:
        print(f"NOT SERIAL: {title_of(pair)}, when {schedule}", *outcome.complaints)
        _show_differences(outcome, serial)
    return counts


def _show_differences(outcome, serial):
    names = ["first", "second", *(f"probe {n}" for n in range(len(outcome.state)))]
    columns = (each.replies + each.state for each in (outcome, *serial))
    for name, text, *others in zip(names, *columns, strict=False):
        if set(others) != {text}:
            same = [number for number, other in enumerate(others) if other == text]
            common = takewhile(
                lambda chars: len(set(chars)) == 1, zip(text, *others, strict=False)
            )
            start = max(len(list(common)) - 30, 0)
            print(f"    {name}, as in the orders {same}: {text[start:][:WIDTH]}")
            for other in dict.fromkeys(() if same else others):
                print(f"        serial: {other[start:][:WIDTH]}")
