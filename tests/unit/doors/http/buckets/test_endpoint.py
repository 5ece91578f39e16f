"""Buckets over HTTP, at nodes of a simulated ring: what is kept, replaced, refused."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

import pytest

from anel.backup.restoring.plain_rows import revival
from anel.data.mutation import one_row, prefix_of_key, suffix_in
from anel.data.schema.schema import BUCKETS, BUCKETS_TABLE
from anel.doors.http.buckets.buckets import WRITE_ID_LIFETIME_S, Buckets
from anel.doors.http.buckets.endpoint import ROOT
from anel.limits import BUCKET_ANSWER_BYTES_MAX, BUCKET_VALUE_BYTES_MAX, SIBLINGS_MAX
from anel.simulation.doors import backend_of
from anel.storage.summary import after
from tests.kit.ring import WholeRing
from tests.unit.doors.http.node import Browser, body_of, status_of

CART = f"{ROOT}carts/ana"
WAIT_MS = 20_000


@dataclass
class Answer:
    """One response, read."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def tag(self) -> str:
        return self.headers["etag"]

    @property
    def values(self) -> list[str]:
        return sorted(each["value"] for each in json.loads(self.body)["values"])


class Shop:
    """A ring with an HTTP door at each node."""

    def __init__(self, nodes: int = 3) -> None:
        self.town = WholeRing(nodes, rows=0)
        self.world, self.ring = self.town.world, self.town.ring
        self.connect()

    def connect(self) -> None:
        self.browsers = [self._browser(index) for index in range(len(self.ring.machines))]

    def _browser(self, index: int) -> Browser:
        browser = Browser()
        node = self.town.node(index)
        browser.node.buckets = Buckets(backend_of(node), node.env.random.randbytes)
        return Browser(browser.node)

    def ask(
        self, method: str, path: str = CART, body: str | bytes = "", at: int = 0, **headers: str
    ) -> Answer:
        browser = self.browsers[at]
        raw = body.encode() if isinstance(body, str) else body
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        browser.received = browser.ask(method, path, raw, **named)
        assert self.world.run(WAIT_MS, lambda: bool(browser.received))
        answer, browser.received = browser.received, b""
        head = answer.partition(b"\r\n\r\n")[0].decode().split("\r\n")[1:]
        pairs = (line.split(": ", 1) for line in head)
        fields = {name.lower(): value for name, value in pairs}
        return Answer(status_of(answer), fields, body_of(answer))

    def write_id(self, ahead_s: int = 0, nonce: str = "a") -> str:
        return f"{backend_of(self.town.node(0)).now() // 1_000_000 + ahead_s}-{nonce}"

    def cut(self, side: Sequence[int]) -> None:
        nodes = [machine.settings.node for machine in self.ring.machines]
        for one in side:
            for other in range(len(nodes)):
                if other not in side:
                    self.world.cut(nodes[one], nodes[other])
                    self.world.cut(nodes[other], nodes[one])

    def heal(self) -> None:
        self.world.heal()
        self.world.run(40_000)


def test_a_value_comes_back_as_it_was_written() -> None:
    shop = Shop()
    assert shop.ask("GET").status == 404
    put = shop.ask("PUT", body=b"\0\xff", Content_Type="image/x-none")
    got = shop.ask("GET", at=1)
    assert (put.status, got.status, got.body) == (204, 200, b"\0\xff")
    assert got.headers["content-type"] == "image/x-none"
    assert got.tag == put.tag
    assert shop.ask("HEAD").body == b""
    assert shop.ask("GET", If_None_Match=got.tag).status == 304


def test_a_write_with_a_context_replaces_what_was_seen_and_no_more() -> None:
    shop = Shop()
    first = shop.ask("PUT", body="1")
    assert shop.ask("PUT", body="2", If_Match=first.tag).status == 204
    shop.ask("PUT", body="3", at=1, If_Match=first.tag)  # It has not seen 2.
    siblings = shop.ask("GET")
    assert (siblings.status, siblings.values) == (300, ["2", "3"])
    shop.ask("PUT", body="4", at=2, If_Match=siblings.tag)
    assert [shop.ask("GET", at=at).body for at in range(3)] == [b"4"] * 3


def test_without_a_context_a_write_is_a_sibling() -> None:
    shop = Shop()
    for value in "abc":
        shop.ask("PUT", body=value)
    assert shop.ask("GET").values == ["a", "b", "c"]


def test_a_write_that_is_sent_again_is_one_value() -> None:
    shop = Shop()
    seen = shop.ask("PUT", body="old").tag
    for at in (0, 0, 1):
        shop.ask("PUT", body="new", at=at, If_Match=seen)
    got = shop.ask("GET")
    assert (got.status, got.body) == (200, b"new")
    shop.ask("PUT", body="newer", If_Match=got.tag)
    assert shop.ask("GET").body == b"newer"


def test_a_repeated_write_does_not_bring_back_its_replaced_value() -> None:
    shop = Shop()
    write_id = shop.write_id()
    first = shop.ask("PUT", body="book", Anel_Write_Id=write_id)
    shop.ask("PUT", body="pen", at=1, If_Match=first.tag)
    shop.world.run(10_000)
    assert shop.ask("PUT", body="book", at=2, Anel_Write_Id=write_id).status == 204
    assert [shop.ask("GET", at=at).body for at in range(3)] == [b"pen"] * 3
    shop.ask("PUT", body="book", Anel_Write_Id=shop.write_id(nonce="another"))
    assert shop.ask("GET").values == ["book", "pen"]


def test_a_young_value_that_a_restore_has_undeleted_can_be_deleted_again() -> None:
    shop = Shop(nodes=1)
    tag = shop.ask("PUT", body="book", Anel_Write_Id=shop.write_id()).tag
    node = shop.town.node(0)
    table = node.schema.table(BUCKETS, BUCKETS_TABLE)
    ((key, saved),) = node.store.page(table.id, after(table.id), 10, 1 << 20).records
    shop.ask("DELETE", If_Match=tag)
    revived = revival(table, saved, node.store.get(key), backend_of(node).now_ms())
    node.store.apply(
        one_row(backend_of(node).now(), prefix_of_key(key), suffix_in(key), revived)
    )
    shop.world.run(1_000)
    assert shop.ask("GET").body == b"book"
    assert shop.ask("DELETE", If_Match=tag).status == 204
    assert shop.ask("GET").status == 404


def test_a_write_is_refused_once_its_deletion_may_have_been_purged() -> None:
    shop = Shop(nodes=1)
    for ahead_s in (-WRITE_ID_LIFETIME_S, WRITE_ID_LIFETIME_S + 2):
        refused = shop.ask("PUT", body="book", Anel_Write_Id=shop.write_id(ahead_s))
        assert (refused.status, shop.ask("GET").status) == (412, 404)
    timely = f"{refused.headers['anel-time']}-a"
    assert shop.ask("PUT", body="book", Anel_Write_Id=timely).status == 204
    assert shop.ask("PUT", Anel_Write_Id=timely, If_Match="*").status == 400
    assert shop.ask("PUT", Anel_Write_Id="a").status == 400


def test_equal_values_never_hide_another_behind_the_bound_of_an_answer() -> None:
    shop = Shop(nodes=1)
    for _ in range(BUCKET_ANSWER_BYTES_MAX // BUCKET_VALUE_BYTES_MAX + 1):
        shop.ask("PUT", body=b"a" * BUCKET_VALUE_BYTES_MAX)
    shop.ask("PUT", body="b")
    got = shop.ask("GET")
    assert (got.status, json.loads(got.body)["is_whole"]) == (300, False)
    shop.ask("PUT", body="united", If_Match=got.tag)
    assert "b" in shop.ask("GET").values


def test_a_deletion_removes_what_was_seen() -> None:
    shop = Shop()
    seen = shop.ask("PUT", body="1").tag
    shop.ask("PUT", body="2")
    assert shop.ask("DELETE").status == 428
    assert shop.ask("DELETE", If_Match=seen).status == 204
    assert shop.ask("GET").body == b"2"
    assert shop.ask("DELETE", If_Match="*").status == 204
    assert shop.ask("GET").status == 404
    assert shop.ask("PUT", body="3", If_Match="*").status == 412


def test_both_sides_of_a_cut_take_every_write_and_the_values_meet() -> None:
    shop = Shop(nodes=5)
    shop.cut([0, 1])
    for at in range(5):  # The table itself is made on both sides.
        for key in range(8):
            assert shop.ask("PUT", f"/kv/carts/{key}", str(at), at=at).status == 204
    shop.heal()
    for key in range(8):
        read = [shop.ask("GET", f"/kv/carts/{key}", at=at) for at in range(5)]
        assert {each.tag for each in read} == {read[0].tag}
        assert read[0].values == ["0", "1", "2", "3", "4"]
        shop.ask("PUT", f"/kv/carts/{key}", "all", If_Match=read[0].tag)
        assert {shop.ask("GET", f"/kv/carts/{key}", at=at).body for at in range(5)} == {b"all"}


def test_the_vectors_are_those_of_dynamos_third_figure() -> None:
    shop = Shop()
    names = [machine.settings.node.hex() for machine in shop.ring.machines]

    def vector(answer: Answer) -> dict[str, int]:
        pairs = [pair.split("=") for pair in answer.headers["anel-vector"].split(", ")]
        return {"xyz"[names.index(node)]: int(count) for node, count in pairs}

    d1 = shop.ask("PUT", body="D1").tag
    assert vector(shop.ask("GET")) == {"x": 1}
    d2 = shop.ask("PUT", body="D2", If_Match=d1).tag
    assert vector(shop.ask("GET")) == {"x": 2}
    shop.ask("PUT", body="D3", at=1, If_Match=d2)
    shop.ask("PUT", body="D4", at=2, If_Match=d2)
    both = shop.ask("GET")
    found = {
        each["value"]: {
            "xyz"[names.index(node)]: count for node, count in each["vector"].items()
        }
        for each in json.loads(both.body)["values"]
    }
    assert found == {"D3": {"x": 2, "y": 1}, "D4": {"x": 2, "z": 1}}
    shop.ask("PUT", body="D5", If_Match=both.tag)
    assert vector(shop.ask("GET")) == {"x": 3, "y": 1, "z": 1}


@pytest.mark.parametrize(
    "spoil",
    [
        lambda tag: tag[:-5] + '"',
        lambda tag: tag[:9] + ("B" if tag[9] == "A" else "A") + tag[10:],
        lambda _: '"' + "A" * 12_000 + '"',
        lambda _: '""',
        lambda tag: tag.strip('"'),
        lambda tag: f"{tag}, nonsense",
    ],
)
def test_a_context_that_is_not_whole_changes_nothing(spoil: Callable[[str], str]) -> None:
    shop = Shop()
    tag = shop.ask("PUT", body="1").tag
    for method in ("PUT", "DELETE"):
        assert shop.ask(method, body="2", If_Match=spoil(tag)).status == 400
    assert shop.ask("GET").body == b"1"


def test_a_context_of_another_key_changes_nothing() -> None:
    shop = Shop()
    other = shop.ask("PUT", "/kv/carts/bia", "1").tag
    shop.ask("PUT", body="1")
    assert shop.ask("PUT", body="2", If_Match=other).status == 400
    assert shop.ask("GET").body == b"1"


def test_a_key_is_full_of_siblings_until_somebody_unites_them() -> None:
    shop = Shop(nodes=1)
    for number in range(SIBLINGS_MAX):
        assert shop.ask("PUT", body=str(number)).status == 204
    refused = shop.ask("PUT", body="more")
    assert refused.status == 409
    assert b"read the key" in refused.body
    assert shop.ask("PUT", body="one", If_Match=shop.ask("GET").tag).status == 204
    assert shop.ask("GET").body == b"one"


@pytest.mark.parametrize(
    ("method", "path", "headers", "status"),
    [
        ("PUT", "/kv/carts", {}, 400),
        ("PUT", "/kv/carts/", {}, 400),
        ("PUT", "/kv/carts/%ff", {}, 400),
        ("POST", CART, {}, 405),
        ("PUT", CART, {"Origin": "http://evil.example"}, 403),
        ("PUT", CART, {"If_None_Match": "*"}, 501),
        ("PUT", CART, {"Content_Encoding": "gzip"}, 501),
        ("PUT", CART, {"Content_Type": "a" * 256}, 400),
        ("PUT", CART, {"Content_Length": str(BUCKET_VALUE_BYTES_MAX + 1)}, 413),
        ("GET", CART, {"Host": "evil.example"}, 421),
    ],
)
def test_what_cannot_be_done_is_refused(
    method: str, path: str, headers: dict[str, str], status: int
) -> None:
    shop = Shop(nodes=1)
    assert shop.ask(method, path, **headers).status == status
    shop.connect()
    assert shop.ask("GET").status == 404


def test_keys_may_have_slashes_and_any_script() -> None:
    shop = Shop(nodes=1)
    for key in ("a/b", "Jos%C3%A9", "%2F", "a%00b"):
        shop.ask("PUT", f"/kv/carts/{key}", key)
        assert shop.ask("GET", f"/kv/carts/{key}").body.decode() == key


def test_a_value_opened_in_a_browser_may_not_act_as_the_door() -> None:
    shop = Shop(nodes=1)
    shop.ask("PUT", body="<script>fetch('/ring')</script>", Content_Type="text/html")
    assert shop.ask("GET").headers["content-security-policy"] == "sandbox"
