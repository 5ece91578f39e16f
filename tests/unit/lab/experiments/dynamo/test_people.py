"""An imagined population: repeatable, CPFs unique and valid, names and CPFs uneven."""

from random import Random

from anel.lab.experiments.dynamo.people import people
from anel.lab.overlay.division.names import check_digits, host_of_cpf


def test_a_seed_gives_the_same_people_with_cpfs_of_their_own() -> None:
    first, second = (people(2000, Random("people")) for _ in range(2))
    assert first == second
    assert len({person.cpf for person in first}) == 2000
    assert all(check_digits(person.cpf // 100) == person.cpf % 100 for person in first)


def test_names_repeat_and_low_cpfs_are_more() -> None:
    population = people(2000, Random("people"))
    assert len({person.name for person in population}) < 2000
    hosts = [host_of_cpf(person.cpf) for person in population]
    assert hosts.count(0) > 3 * hosts.count(8)
