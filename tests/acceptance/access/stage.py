"""A ring that requires passwords, with the data and the roles that the probes need."""

import json
from contextlib import ExitStack, contextmanager

from tests.acceptance.access.probes import FOLDERS, LARGE, Http, User, new_name
from tests.acceptance.clients import ROOT, Login
from tests.acceptance.ring import Ring
from tests.process.kit.waiting import wait_until

DATA = {"permissions": ["SELECT", "MODIFY"], "resource": "data"}


class Stage(ExitStack):
    def __init__(self, ring):
        super().__init__()
        self.ring = ring
        self._root_key = self.add_key(ROOT.name)

    def order(self, do, name="", node=0, **fields):
        """Send what `anel role --contact` sends."""
        body = json.dumps({"do": do, "name": name, **fields}).encode()
        clients = self.ring.clients(node)
        return json.loads(
            clients.http("POST", "/roles", body, {"Content-Type": "application/json"}).body
        )

    def add_key(self, name):
        added = self.order("add-key", name)
        return added["access_key_id"], added["secret_access_key"]

    def add_role(self, **fields):
        login = Login(new_name(), "first")
        self.order("add", login.name, password=login.password, **fields)
        return login

    def user(self, node, login, key=None):
        return User(self.enter_context(self.ring.clients(node, login)), key)

    def root(self, node=0):
        return self.user(node, ROOT, self._root_key)

    def spread(self):
        """Wait until all nodes have every earlier change of roles."""
        mark = new_name()
        self.order("add", mark, login=False)

        def has_mark(node):
            return any(role["name"] == mark for role in self.order("list", node=node)["roles"])

        wait_until(lambda: all(map(has_mark, self.ring.members)))

    def fill(self):
        root = self.root()
        wire = root.kafka()
        wire.append(wire.create("topic"), b"first")
        assert Http(root, "aws").send("PUT", "/bucket").is_served()
        for door, folder in FOLDERS.items():
            assert Http(root, door).send("PUT", folder + "large", LARGE).is_served()
        root.clients.redis().execute_command("ACL SETUSER", "watchers", "+monitor")
        self.order("add", "apps", login=False)
        self.order("grant", "apps", **DATA)


@contextmanager
def staged(folder, **options):
    with (
        Ring(
            folder / "ring",
            3,
            ANEL_PASSWORDS="required",
            ANEL_KAFKA_INITIAL_REBALANCE_DELAY_MS="0",
            **options,
        ) as ring,
        Stage(ring) as stage,
    ):
        stage.fill()
        yield stage
