"""Gives the recipes, which are no test modules, pytest's detailed assertions."""

import pytest

pytest.register_assert_rewrite("tests.clients.recipes.book")
