"""An invalid limit in the declaration is refused by its place, before anything is created."""

import pytest

from anel.config.declaration import Declaration, DeclaredDatabase
from anel.doors.resp.declared import wanted
from anel.errors import ConfigurationError


@pytest.mark.parametrize(
    ("name", "database", "words"),
    [
        ("16", DeclaredDatabase("1MiB"), "declare.database.16: invalid database"),
        ("1", DeclaredDatabase("1,5GiB"), "declare.database.1.limit is '1,5GiB'"),
        ("1", DeclaredDatabase(-1), "declare.database.1.limit is -1"),
        ("1", DeclaredDatabase(1, "allkeys-lfu"), "declare.database.1.policy is 'allkeys-lfu'"),
    ],
)
def test_an_invalid_limit_is_refused(name, database, words):
    with pytest.raises(ConfigurationError, match=words):
        list(wanted(Declaration(database={name: database}), None))
