"""Under test: anel.doors.http.ring_status.names."""

from anel.doors.http.ring_status.names import by_number


def test_a_short_id_becomes_a_number_and_a_whole_id_stays():
    node = {"id": "29276808" + "a" * 24, "node": 2}
    assert by_number(f"node 29276808 has {node['id']}", [node]) == f"node 2 has {node['id']}"
