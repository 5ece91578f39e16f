"""The pages for a bad day work on a ring of `anel init`, which has TLS and logins."""

import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from redis import BusyLoadingError, Redis

from anel.config import load
from anel.doors.resp.programs.whole_database import FLUSHED_KEYS_MAX
from anel.registry import base_ports
from tests.kit.certificates import HOUR_S, redate
from tests.process.kit.init_machine import PASSWORD, USER, InitMachine, succeed
from tests.process.kit.live_ring import own_offset
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import HANG_SECONDS, wait_until
from tests.unit.runtime.test_service_manager import is_given_up

HOSTS = {f"db{number}": f"127.0.52.{number}" for number in (1, 2, 3)}


class Ring:
    """Three machines, and the two ways in which an operator reaches them."""

    def __init__(self, folder):
        self.files, self._offset = folder / "ring", int(own_offset(1))
        self.certs = self.files / "certs"
        machines = map("=".join, HOSTS.items())
        succeed("init", "--folder", self.files, "--port-offset", self._offset, *machines)
        self.machines = [InitMachine(self.files / name, folder / name) for name in HOSTS]
        self._login = "--user", USER, "--password-file", folder / "password"

    def as_root(self, *words):
        """Run a command on db1, without a login."""
        return run(*words, "--data", self.machines[0].disk)

    def as_admin(self, *words):
        """Run a command on another computer."""
        contact = f"{HOSTS['db1']}:{base_ports()['http'] + self._offset}"
        return run("--ca", self.certs / "ca.crt", *self._login, *words, "--contact", contact)

    def redis(self, name="db1"):
        return Redis(
            HOSTS[name],
            base_ports()["resp"] + self._offset,
            username=USER,
            password=PASSWORD,
            ssl=True,
            ssl_ca_certs=str(self.certs / "ca.crt"),
            socket_timeout=HANG_SECONDS,
        )

    def check_well(self):
        await_status(self.as_root, "is well: 3 of 3", "nothing to do")
        for name in HOSTS:
            with self.redis(name) as client:
                assert client.get("cart:1") == b"lamp"


def run(*words):
    """Return a command's exit code and output."""
    done = anel(*map(str, words))
    said = done.stdout + done.stderr
    print("$ anel", *words, f"\n{said}")
    assert "Traceback" not in said
    return done.returncode, said


def await_status(operator, *phrases):
    def look():
        code, said = operator("status")
        return all(each in said for each in phrases) and (code, said)

    return wait_until(look)


@pytest.fixture
def ring(tmp_path):
    ring = Ring(tmp_path)
    first = ring.machines[0]
    with ExitStack() as stack:
        for machine in ring.machines:
            stack.callback(machine.kill)
        first.found()
        first.kill()  # install.sh starts the founder twice.
        for machine in ring.machines:
            machine.start()
        first.add_admin()
        with ring.redis() as client:
            client.set("cart:1", "lamp")
        _, said = await_status(ring.as_root, "is well: 3 of 3", "nothing to do")
        assert "`seeds`" not in said
        yield ring


def cut_off(machine):
    """Its peers refuse links without TLS, while its other ports work as before."""
    machine.kill()
    # A node may go without TLS only if all its addresses are loopback ones.
    listen = load(machine.files / "anel.toml").listen
    machine.start(
        ANEL_TLS_INTERNODE="off",
        ANEL_ADVERTISE_RESP=listen["resp"],
        ANEL_ADVERTISE_KAFKA=listen["kafka"],
    )


TROUBLES = {
    "dead": InitMachine.kill,
    "paused": lambda machine: machine.signal(signal.SIGSTOP),
    "cut off": cut_off,
}


@pytest.mark.parametrize("trouble", TROUBLES)
def test_the_commands_work_beside_a_missing_node(ring, tmp_path, trouble):
    target, missing = tmp_path / "backups", ring.machines[2]
    TROUBLES[trouble](missing)
    await_status(ring.as_root, "node db3 is down")
    for operator in (ring.as_root, ring.as_admin):
        for command, code, phrase in (
            ("status --jobs", 1, " nodes up"),
            ("top", 0, "leaves out the clients of 1 node"),
            ("reclaim", 0, "waits for node db3"),
            ("remove db3 --dry-run", 0, "would move no rows"),
            ("accept-loss db2 --yes", 1, "no loss to accept"),
            (f"backup --target {target} --mend", 0, "nothing to mend"),
        ):
            actual_code, said = operator(*command.split())
            assert (actual_code, phrase in said) == (code, True)
        with ring.redis() as client:
            client.delete("cart:1")
            assert operator("restore", target, "--match", "cart:*")[0] == 0
            assert client.get("cart:1") == b"lamp"
    assert ring.as_root("remove", "db3")[0] == 0
    await_status(ring.as_admin, "is well: 2 of 2")


def test_the_last_machine_goes_on_without_a_lost_majority(ring):
    ring.machines[1].kill()
    cut_off(ring.machines[2])
    await_status(ring.as_root, "is failing: 1 of 3", "are down")
    _, said = ring.as_root("ring", "--begin-log-anew")
    without = said[said.index("--without") :].split()
    assert ring.as_admin("ring", "--begin-log-anew", *without)[0] == 0
    with ThreadPoolExecutor(1) as pool:
        removal = pool.submit(ring.as_root, "remove", "db2", "db3")
        wait_until(lambda: removal.done() or ring.as_admin("ring", "--accept-loss")[0] == 0)
        assert removal.result()[0] == 0
    await_status(ring.as_root, "is well: 1 of 1")
    with ring.redis() as client:
        assert client.get("cart:1") == b"lamp"


def test_the_last_machine_recovers_after_its_lease_on_the_roles_has_expired(ring, tmp_path):
    first, second, third = ring.machines
    first.kill()
    first.start(ANEL_ROLE_LEASE_S="3")
    await_status(ring.as_root, "is well: 3 of 3")
    second.kill()
    third.kill()
    recover_without_lease(ring, tmp_path / "old-node")


def recover_without_lease(ring, backup):
    """Follow recover-lost-nodes.md, from another computer wherever the page allows that."""
    for operator in (ring.as_root, ring.as_admin):
        await_status(operator, "is failing: 1 of 3", "node db1 refuses requests for data")
    with ring.redis() as client, pytest.raises(BusyLoadingError, match="role_lease_s"):
        client.publish("news", "unheard")
    assert "no loss to accept" in ring.as_admin("accept-loss", "db1", "--yes")[1]
    assert ring.as_root("backup", "--to", backup)[0] == 3  # It has only this node.

    _, said = ring.as_admin("ring", "--begin-log-anew")
    without = said[said.index("--without") :].split()
    assert ring.as_admin("ring", "--begin-log-anew", *without)[0] == 0
    with ThreadPoolExecutor(1) as pool:
        removal = pool.submit(ring.as_admin, "remove", "db2", "db3")
        wait_until(lambda: removal.done() or ring.as_admin("ring", "--accept-loss")[0] == 0)
        assert removal.result()[0] == 0
    await_status(ring.as_admin, "is well: 1 of 1")
    with ring.redis() as client:
        assert client.getdel("cart:1") == b"lamp"
        assert ring.as_admin("restore", backup, "--partial", "--merge")[0] == 3


def test_a_machine_that_has_left_exits_with_the_code_at_which_systemd_gives_up(ring):
    machine = ring.machines[2]
    assert ring.as_root("leave", "db3")[0] == 0
    assert machine.wait() == 0
    with pytest.raises(AssertionError, match="removed from its ring for good"):
        machine.start()
    assert machine.wait() == 1
    assert is_given_up(machine.disk)


def test_the_status_on_a_machine_tells_what_happens_at_its_peers(ring):
    with ring.redis("db2") as client:
        client.select(
            1
        )  # Its flush cannot truncate the table, and has too many keys for one step.
        assert client.mset(dict.fromkeys(range(FLUSHED_KEYS_MAX + 1), 1))
        assert client.flushdb()
    code, _ = await_status(ring.as_root, "is well", "a large FLUSHDB")
    assert code == 0

    cut_off(ring.machines[2])
    code, _ = await_status(ring.as_root, "is at risk", "node db3 answers on its HTTP port")
    assert code == 1
    await_status(ring.as_admin, "node db3 is up, but cut off")


def test_a_ring_whose_certificates_have_all_expired_serves_again(ring):
    first, second, third = ring.machines
    redate(third.files / "node.crt", ring.certs, left_s=12 * HOUR_S, lifetime_s=13 * HOUR_S)
    fact = "short-lived, and valid for another 12 hours on node db3"
    _, said = await_status(ring.as_root, "is well", fact, "nothing to do")
    assert "expires" not in said

    redate(third.files / "node.crt", ring.certs, left_s=12 * HOUR_S)
    warning = "the certificate of node db3 expires in 12 hours"
    code, _ = await_status(ring.as_root, "is well", warning, "`anel init --renew`")
    assert code == 0

    expire([third], "node.crt", ring.certs)
    code, _ = await_status(ring.as_root, "is failing", "the certificate of node db3 expired on")
    assert code == 1
    expire([first, second], "node.crt", ring.certs)
    expired = [f"the certificate of node db{number} expired on" for number in (1, 2, 3)]
    await_status(ring.as_root, "is failing: 3 of 3 nodes up", *expired, "`anel init --renew`")
    await_status(ring.as_admin, "has expired", "`anel init --renew`")
    third.kill()
    with pytest.raises(AssertionError, match="`anel init --renew`"):
        third.start()

    succeed("init", "--renew", "--folder", ring.files)
    third.start()
    ring.check_well()


def expire(machines, name, certs):
    """Let nodes load a certificate just before its end, since they refuse it afterwards."""

    def reloads(machine):
        return (machine.disk / "anel.log").read_text().count("certificate reloaded")

    def have_loaded():
        waiting = [each for each in machines if reloads(each) == before[each]]
        for machine in waiting:
            redate(machine.files / name, certs, left_s=4)
        return not waiting

    before = {machine: reloads(machine) for machine in machines}
    wait_until(have_loaded)


def test_a_ring_whose_authority_has_expired_too_serves_again(ring):
    expire(ring.machines, "ca.crt", ring.certs)
    await_status(ring.as_root, "is failing", "authority expired on", "replace the authority")
    for file in ring.files.glob("*/*.crt"):
        redate(file, ring.certs, left_s=-HOUR_S)
    for machine in ring.machines[1:]:
        machine.kill()

    code, said = run("init", "--renew", "--folder", ring.files)
    assert code == 1
    assert f"`anel certs ca --renew --folder {ring.certs}`" in said
    succeed("certs", "ca", "--renew", "--folder", ring.certs)
    for machine in ring.machines:
        shutil.copy(ring.certs / "ca.crt", machine.files)
    succeed("init", "--renew", "--folder", ring.files)
    for machine in ring.machines[1:]:
        machine.start()
    ring.check_well()
