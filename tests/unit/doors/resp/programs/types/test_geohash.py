"""Searches read few ranges of cells, and miss no place, at the date line and near the poles too."""

import random

import pytest

from anel.doors.resp.programs.types.geohash import (
    Area,
    Position,
    decode,
    distance,
    encode,
    text_of,
)


def _somewhere(seeded: random.Random) -> Position:
    return Position(seeded.uniform(-180, 180), seeded.uniform(-85, 85))


@pytest.mark.parametrize("seed", range(20))
def test_the_ranges_of_an_area_hold_all_that_is_within(seed: int) -> None:
    seeded = random.Random(seed)
    center = _somewhere(seeded)
    radius = 10 ** seeded.uniform(0, 7.3)
    area = Area(center, radius)
    if seed % 2:
        area = Area(center, width=radius, height=10 ** seeded.uniform(0, 7.3))
    ranges = list(area.ranges())
    assert len(ranges) <= 13
    around = [
        Position(
            (center.longitude + seeded.gauss(0, radius / 80_000) + 540) % 360 - 180,
            min(max(center.latitude + seeded.gauss(0, radius / 120_000), -85), 85),
        )
        for _ in range(300)
    ]
    within = [each for each in around if area.distance(decode(encode(each))) is not None]
    assert within or seed % 2
    for place in within:
        cell = encode(place)
        assert any(first <= cell < end for first, end in ranges), (area, place)


def test_places_are_those_of_the_published_example() -> None:
    palermo, catania = Position(13.361389, 38.115556), Position(15.087269, 37.502669)
    assert encode(palermo) == 3479099956230698
    assert text_of(decode(encode(palermo))) == "sqc8b49rny0"
    assert (
        round(distance(*(decode(encode(each)) for each in (palermo, catania))), 4)
        == 166274.1516
    )
