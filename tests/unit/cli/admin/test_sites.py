"""`anel status` shows the datacenters with their distances, and the leaders."""

from anel.cli.admin.sites import datacenters_text, leaders_text

NODES = [
    {"id": digit * 32, "name": f"db{digit}", "datacenter": datacenter}
    for digit, datacenter in (("1", "lisbon"), ("2", "lisbon"), ("3", "paris"))
]


def links(**round_trips_ms):
    ids = {node["name"]: node["id"] for node in NODES}
    return {
        "links": [{"node": ids[to], "round_trip_ms": ms} for to, ms in round_trips_ms.items()]
    }


def test_each_datacenter_has_its_nodes_and_its_shortest_round_trip_to_the_others():
    measurements = {"1" * 32: links(db2=0.2, db3=35.0), "2" * 32: links(db1=None, db3=31.0)}
    assert datacenters_text({"measurements": measurements}, NODES).splitlines() == [
        "lisbon has nodes db1, db2; a round trip takes 31.0 ms to paris",
        "paris has node db3",  # It has not answered.
    ]


def test_only_nodes_that_lead_are_named():
    text = leaders_text({"leaders": {"1" * 32: 2, "3" * 32: 1}}, NODES)
    assert text == "node db1 leads 2 groups, node db3 leads 1 group"
