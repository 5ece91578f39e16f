"""The labs of self-organisation and of routes on the cube; all of each in tests/simulation."""

from anel.lab.experiment import Bench, Findings
from anel.lab.experiments.overlay import hypercube, hypercube_exact, ring, torus, torus_3d
from anel.lab.overlay.hypercube import exact_on_plain, exact_with_chord
from anel.lab.overlay.peer_sampling import SamplingSize
from anel.lab.overlay.shapes import Torus


def test_each_topology_is_tried_with_perfect_and_with_real_sampling_and_with_loss() -> None:
    settings = torus.ways(Torus(8, 2), 100)
    tried = [(each.sampling, each.loss, each.seeds) for each in settings]
    assert tried == [("perfect", 0.0, 100), ("Cyclon", 0.0, 10), ("Cyclon", 0.2, 100)]


def test_exact_hops_are_counted_over_all_pairs_and_a_wrong_step_is_seen() -> None:
    exact = hypercube_exact
    assert exact.count_exact(3, exact_with_chord, exact.chord_step) == 64
    assert exact.count_exact(3, exact_on_plain, exact.cube_step) == 32
    seen = False
    try:
        exact.count_exact(3, exact_with_chord, exact.cube_step)
    except AssertionError:
        seen = True
    assert seen


def test_in_degrees_of_random_views_sum_up_to_all_links() -> None:
    size = SamplingSize(view=8, shuffle=4)
    bench = Bench(Findings(), name="ring")
    degrees = ring.in_degrees(bench, 100, size, cycles=20, loss=0.0)
    assert sum(degrees) > 7 * 100
    assert max(degrees) < 18


def test_questions_are_those_of_the_chapter() -> None:
    labs = (torus, torus_3d, hypercube, hypercube_exact, ring)
    assert all("chapter" in lab.EXPERIMENT.source for lab in labs)
