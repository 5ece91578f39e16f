"""The twin of a ring on three hosts runs on one of them, and no packet passes between the two.

`make hosts` runs it, as root. The packet filter tells the twin's sockets by their group id.
"""

import json
import subprocess
import sys
from contextlib import ExitStack

from anel.registry import base_ports
from anel.supervisors.twin import FIRST_OFFSET
from tests.clients.kit.every_port import Access
from tests.deployment.hosts.network import address_of, name_of, network, run
from tests.deployment.hosts.test_init import HOSTS, Site
from tests.kit.targets import KEY
from tests.process.kit.init_machine import PASSWORD, USER
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS
from tests.process.kit.up_process import REAL, WITH_US, environment
from tests.process.kit.waiting import HANG_SECONDS

TWINS_GROUP = 4242
INSIDE = ("ip", "netns", "exec", name_of(0))
TWINS_PORTS = "{{ {} }}".format(
    ", ".join(str(port + FIRST_OFFSET + k) for port in base_ports().values() for k in range(3))
)
# The parent's nodes on this host are in group 0, like the test's clients, which therefore join the
# twin's group to talk to it. Until its nodes have met, they dial `NO_ADDRESS`, whose port is 0. Any
# other packet that leaves or reaches the twin is counted.
COUNTERS = f"""
add table inet twin
add counter inet twin within; add counter inet twin leaving; add counter inet twin arriving
add chain inet twin output {{ type filter hook output priority 0; }}
add chain inet twin input {{ type filter hook input priority 0; }}
add rule inet twin output meta skgid {TWINS_GROUP} oif lo tcp dport {TWINS_PORTS} counter name within accept
add rule inet twin output meta skgid {TWINS_GROUP} oif lo tcp sport {TWINS_PORTS} accept
add rule inet twin output meta skgid {TWINS_GROUP} ip daddr 127.0.0.1 tcp dport 0 accept
add rule inet twin output meta skgid {TWINS_GROUP} counter name leaving
add rule inet twin output meta skgid 0 tcp dport {TWINS_PORTS} counter name arriving
add rule inet twin input iif != lo tcp dport {TWINS_PORTS} counter name arriving
"""
CLIENT = """
import redis, sys
with redis.Redis("127.0.0.1", int(sys.argv[1]), username=sys.argv[2], password=sys.argv[3]) as client:
    client.set("of the twin", 1)
    print(client.mget("order", "of the parent", "of the twin"))
"""


def as_twin(*arguments):
    return [
        *INSIDE,
        "setpriv",
        "--regid",
        str(TWINS_GROUP),
        "--clear-groups",
        sys.executable,
        *arguments,
    ]


def packets():
    listed = subprocess.check_output([*INSIDE, "nft", "--json", "list", "counters"])
    counters = [each["counter"] for each in json.loads(listed)["nftables"] if "counter" in each]
    return {each["name"]: each["packets"] for each in counters}


def test_a_twin_beside_its_parent_exchanges_no_packet_with_it(tmp_path):
    with network(len(HOSTS)), ExitStack() as stack:
        site = Site(tmp_path, stack)
        site.start()
        key = site.machines[0].add_admin()
        site.clients("write", key)
        (tmp_path / "key").write_text(KEY)
        target, twin = str(tmp_path / "target"), str(tmp_path / "twin")
        encrypted = ("--key-file", str(tmp_path / "key"))
        site.anel(
            "backup", "--target", target, *encrypted, "--data", str(site.machines[0].disk)
        )

        run(*INSIDE, "nft", COUNTERS)
        output = {"env": environment() | LONG_NODE_TIMEOUTS, "text": True}
        branch = as_twin("-c", REAL, "branch", twin, "--from", target, *encrypted)
        print(subprocess.check_output(branch, timeout=HANG_SECONDS, **output))
        up = as_twin("-c", WITH_US + REAL, "up", "--json", "--data", twin)
        process = stack.enter_context(subprocess.Popen(up, stdout=subprocess.PIPE, **output))
        stack.callback(process.terminate)
        nodes = json.loads(process.stdout.readline())["nodes"]

        access = Access(HOSTS, site.authority, USER, PASSWORD, key)
        with access.redis(address_of(1)) as parent:
            parent.set("of the parent", 1)
            for node in nodes:
                client = as_twin("-c", CLIENT, node["resp"].rpartition(":")[2], USER, PASSWORD)
                found = subprocess.check_output(client, timeout=HANG_SECONDS, **output)
                assert found == "[b'one lamp', None, b'1']\n"
            assert parent.mget("order", "of the parent", "of the twin") == [
                b"one lamp",
                b"1",
                None,
            ]
        # A node that misses a peer dials all that it knows.
        subprocess.check_output(as_twin("-c", REAL, "kill", "0", "--data", twin), **output)
        site.machines[2].kill()
        site.machines[2].start()
        subprocess.check_output(as_twin("-c", REAL, "start", "0", "--data", twin), **output)
        site.clients("read", key)
        counted = packets()
        print(counted)
        assert (counted["within"] > 0, counted["leaving"], counted["arriving"]) == (True, 0, 0)

        # The counters would have noticed either direction.
        knock = "import socket; socket.create_connection(({!r}, {})).close()".format
        run(*as_twin("-c", knock(address_of(1), access.port("resp"))))
        run(
            *INSIDE,
            sys.executable,
            "-c",
            knock("127.0.0.1", access.port("resp") + FIRST_OFFSET),
        )
        assert all(packets().values())
