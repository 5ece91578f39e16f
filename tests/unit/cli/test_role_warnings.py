"""What `anel role` sends, and where it prints the warnings about it."""

import pytest
from click.testing import CliRunner

from anel.cli.admin import roles
from anel.cli.admin.role_commands import role


def test_a_warning_stays_out_of_the_file_of_a_new_key(monkeypatch, capsys):
    answer = {"access_key_id": "ID", "secret_access_key": "secret", "warnings": ["take care"]}
    monkeypatch.setattr(roles, "ask_node", lambda *_: answer)
    roles.change("data", None, {"do": "add-key"}, as_json=False)
    variables = "AWS_ACCESS_KEY_ID=ID\nAWS_SECRET_ACCESS_KEY=secret\n"
    assert capsys.readouterr() == (variables, "warning: take care\n")


@pytest.mark.parametrize(
    ("options", "passwords"),
    [
        ("--no-password", [None]),
        ("--no-login", [None]),
        ("--no-login --password-file -", ["given"]),
        ("--no-password --password-file -", []),
    ],
)
def test_a_role_is_added_with_a_password_exactly_if_it_is_given_one(
    monkeypatch, options, passwords
):
    orders = []
    monkeypatch.setattr(roles, "change", lambda _, __, order, **___: orders.append(order))
    done = CliRunner().invoke(role, ["add", "shop", *options.split()], input="given\n")
    assert done.exit_code == (0 if passwords else 2)
    assert [order.get("password") for order in orders] == passwords
