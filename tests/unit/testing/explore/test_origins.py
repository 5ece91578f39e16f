"""Under test: anel.testing.explore.origins: whose code a file is."""

from anel.testing.explore.origins import Sources


def test_a_client_outside_the_project_is_a_library_wherever_it_lies(tmp_path):
    inside, outside = tmp_path / "shop" / "redis.py", tmp_path / "vendor" / "redis.py"
    for path in (inside, outside):
        path.parent.mkdir()
        path.touch()
    sources = Sources(inside.parent, ["test_*.py"], ())
    assert sources.role(str(outside), "redis") == "library"
    assert sources.role(str(inside), "redis") == "application"
