"""Under test: `anel role` on a running node: orders over the socket in its folder."""

import asyncio
import json
import stat
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from anel.cli.admin.role_commands import path_of
from anel.config import OPERATOR_SOCKET, NodeConfig
from anel.runtime.loop import new_event_loop
from anel.runtime.server import NodeServer
from anel.security.password import digest_of, opens
from anel.system import sockets

Ask = Callable[..., Any]


def with_node(folder: Path, scenario: Callable[[NodeServer, Ask], Any]) -> None:
    """Run a scenario on a node of its own; `ask` gives what the node answers."""
    loop = new_event_loop()

    async def run() -> None:
        listen = {"internode": "127.0.0.1:0"}
        server = NodeServer(NodeConfig(data=str(folder), listen=listen), loop)
        await server.start()
        await server.serving(30)

        async def ask(**order: Any) -> Any:
            line = json.dumps(order).encode()
            return json.loads(
                await asyncio.to_thread(sockets.ask, folder / OPERATOR_SOCKET, line, 30)
            )

        try:
            await scenario(server, ask)
        finally:
            server.stop()

    loop.run_until_complete(run())
    loop.close()


def test_roles_are_made_changed_listed_and_dropped(tmp_path: Path) -> None:
    async def scenario(server: NodeServer, ask: Ask) -> None:
        assert (await ask(do="add", name="root", password="x", superuser=True))["text"]
        await ask(do="add", name="clerk", login=False)
        await ask(do="grant", name="clerk", permissions=["SELECT"], resource="data/redis")
        await ask(do="grant", name="root", group="clerk")
        root = server.node.roles.get("root")
        assert root is not None
        assert root.is_superuser
        assert opens(digest_of("x"), root.passwords[0])
        clerk, _ = (await ask(do="list"))["roles"]
        assert clerk == {
            "name": "clerk",
            "superuser": False,
            "login": False,
            "member_of": [],
            "permissions": {"data/redis": ["SELECT"]},
            "access_keys": [],
            "redis_rules": "",
            "redis_nopass": False,
            "inherited": [],
        }
        await ask(do="alter", name="root", password="y")
        await ask(do="drop", name="clerk")
        (root,) = server.node.roles
        assert opens(digest_of("y"), root.passwords[0])
        assert root.member_of == ()

    with_node(tmp_path, scenario)


@pytest.mark.parametrize(
    ("order", "message"),
    [
        ({"do": "drop", "name": "nobody"}, "nobody doesn't exist"),
        ({"do": "add", "name": ""}, "1 to 256 bytes"),
        ({"do": "fly"}, "Invalid enum value"),
        ({"do": "add", "nme": "ana"}, "unknown field"),
        (
            {"do": "grant", "name": "a", "permissions": ["FLY"], "resource": "data"},
            "FLY cannot be granted on <all keyspaces>; accepted: CREATE",
        ),
        (
            {"do": "grant", "name": "a", "permissions": ["ALL"], "resource": "data/x"},
            "<keyspace x> doesn't exist",
        ),
    ],
)
def test_an_order_that_makes_no_sense_is_refused(
    tmp_path: Path, order: dict[str, Any], message: str
) -> None:
    async def scenario(_: NodeServer, ask: Ask) -> None:
        assert message in (await ask(**order))["error"]["message"]

    with_node(tmp_path, scenario)


def test_only_the_nodes_own_user_can_connect_however_long_the_path_is(tmp_path: Path) -> None:
    folder = tmp_path / ("long" * 25)

    async def scenario(_: NodeServer, ask: Ask) -> None:
        assert stat.S_IMODE((folder / OPERATOR_SOCKET).stat().st_mode) == 0o600
        assert await ask(do="list") == {"roles": []}

    with_node(folder, scenario)


def test_resources_are_named_as_in_cql() -> None:
    assert [path_of(name) for name in ("all", "shop", "shop.cart", "roles", "role:a.b")] == [
        "data",
        "data/shop",
        "data/shop/cart",
        "roles",
        "roles/a.b",
    ]
