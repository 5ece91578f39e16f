"""Only declared settings count as differences, and a long value is not shown."""

from anel.doors.kit.declared import changed_values


def test_each_declared_setting_with_another_value_is_described():
    present = {"same": 1, "other": 1, "undeclared": 1, "Policy": "x" * 100}
    assert changed_values(present, {"same": 1, "other": 2, "new": 3, "Policy": "y"}) == {
        "other": "other is 1, not 2",
        "new": "new is unset, not 3",
        "Policy": "it has another Policy",
    }
