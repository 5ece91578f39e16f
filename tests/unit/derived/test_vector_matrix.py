"""The matrix finds what measuring every vector finds."""

import math
import struct
from random import Random

import pytest

from anel.data.token import TOKEN_MAX, TOKEN_MIN, prefix_of
from anel.derived.vector_matrix import VectorMatrix
from anel.derived.vectors import SIMILARITIES, VectorQuery, components, defect_of, distance_from


def packed(*values):
    return struct.pack(f">{len(values)}f", *values)


def key(token):
    return prefix_of(b"t" * 16, token, b"k")


def query(vector, count, tokens=(TOKEN_MIN, TOKEN_MAX)):
    return VectorQuery(vector, count, tokens, None, now_ms=100)


@pytest.mark.parametrize("similarity", SIMILARITIES)
def test_after_any_changes_searches_find_the_nearest(similarity) -> None:
    random = Random(1)
    matrix, model = VectorMatrix(8, similarity), {}

    def vector():
        return packed(*(random.gauss(0, 1) for _ in range(8)))

    for removed in (0.1, 0.3, 0.99, 0.1):
        for _ in range(1500):
            token = random.randrange(400)
            model[token] = (
                None if random.random() < removed else (vector(), random.choice([0, 99, 101]))
            )
            matrix.update([(key(token), model[token])])
        listed = list(range(0, 400, 20))
        cases = [(range(400), None), (range(50, 300), None), (range(400), listed)]
        searches = [
            (query(vector(), 5, (span[0], span[-1])), among and [*map(key, among)])
            for span, among in cases
        ]
        for (span, among), (asked, _), answer in zip(
            cases, searches, matrix.search(searches), strict=True
        ):
            distance = distance_from(asked.vector, similarity)
            expected = sorted(
                (distance(components(cell[0])), key(token))
                for token in among or span
                if (cell := model.get(token)) and cell[1] != 99
            )
            assert [each for _, each in answer.found] == [each for _, each in expected[:5]]
            assert answer.horizon == pytest.approx(
                expected[4][0] if expected[5:] else math.inf, abs=1e-6
            )


def test_close_points_far_from_the_origin_are_told_apart() -> None:
    matrix = VectorMatrix(2, "euclidean")
    matrix.update((key(n), (packed(48.85 + n / 1e4, 120.3), 0)) for n in range(200))
    (answer,) = matrix.search([(query(packed(48.86001, 120.3), 3), None)])
    assert [each for _, each in answer.found] == [key(100), key(101), key(99)]


@pytest.mark.parametrize("vector", [(0, 0), (math.nan, 1), (math.inf, 1), (1e30, 1)])
def test_a_vector_without_a_distance_replaces_its_row_by_nothing(vector) -> None:
    assert defect_of(packed(*vector), "cosine")
    matrix = VectorMatrix(2, "cosine")
    matrix.update([(key(1), (packed(1, 1), 0)), (key(1), (packed(*vector), 0))])
    assert matrix.search([(query(packed(1, 1), 1), None)])[0].found == []
