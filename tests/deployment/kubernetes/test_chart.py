"""The life of a release, while clients of all five protocols write. `make kubernetes` runs it.

Each test but the last ends with a well ring of three, and a missing release is installed first.
So in `cluster.sh FOLDER bash`, pytest can run any of them alone.
"""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import urllib3

from tests.deployment.kubernetes.clients import KINDS, Clients, check_keys
from tests.deployment.kubernetes.release import ANEL, Release, eventually, run
from tests.deployment.kubernetes.s3_server import new_key, s3_server


@pytest.fixture(scope="module")
def shop():
    release = Release("retail", "shop", "shop-anel")
    if not release.exists():
        release.install()
        assert release.ready() == {0, 1, 2}
    release.wait_until_well()
    return release


@pytest.fixture(scope="module")
def clients(shop):
    with Clients(shop, shop.access()) as running:
        running.check()
        yield running


def test_one_command_gives_a_ring_and_says_how_to_connect(shop, clients, tmp_path):
    notes = shop.helm("status").stdout
    commands = re.findall(r"^  (\(?(?:umask|kubectl) .*)", notes, re.MULTILINE)
    (forwarding,) = [each for each in commands if "port-forward" in each]
    commands.remove(forwarding)
    told = run("sh", "-ec", "\n".join([f"cd {tmp_path}", *commands])).stdout
    assert "3 of 3 nodes" in told
    assert "two copies on one machine, such as machine" in told
    assert "AWS_SECRET_ACCESS_KEY=" in told
    login = ("--ca", tmp_path / "ca.crt", "--user", "admin", "--password-file")
    outside = (ANEL, *login, tmp_path / "admin.password")
    assert "3 of 3 nodes" in run(*outside, "status", "--contact", f"{shop.host}:8500").stdout
    with subprocess.Popen(forwarding.split(), stdout=subprocess.PIPE, text=True) as forwarder:
        try:
            assert "Forwarding from" in forwarder.stdout.readline()
            assert (
                "3 of 3 nodes" in run(*outside, "status", "--contact", "localhost:8500").stdout
            )
        finally:
            forwarder.terminate()
    assert "node ready" in shop.log(1)
    clients.check()


def test_prometheus_can_scrape_a_pod_as_the_service_monitor_says(shop):
    password = shop.secret(f"{shop.name}-passwords", "prometheus")
    with urllib3.HTTPSConnectionPool(
        shop.pods()[1]["status"]["podIP"],
        8500,
        ca_certs=shop.access().authority,
        server_hostname="node.anel.internal",
        headers=urllib3.make_headers(basic_auth=f"prometheus:{password}"),
    ) as pool:
        assert b"\nanel_ready 1" in pool.request("GET", "/metrics").data


def test_a_deleted_pod_returns(shop, clients):
    nodes = shop.node_ids()
    shop.delete_pods(1)
    shop.wait_until_well()
    assert shop.node_ids() == nodes
    clients.check()


def test_all_pods_restart_at_once_with_new_addresses(shop, clients):
    def addresses():
        return {pod["status"]["podIP"] for pod in shop.pods().values()}

    before = addresses()
    with shop.cordoned():
        shop.delete_pods(0, 1, 2)
    shop.wait_until_well()
    assert before.isdisjoint(addresses())
    clients.check()


def test_a_wrong_setting_changes_nothing(shop):
    before = shop.uids(), shop.get("configmap", shop.name)["data"]
    refused = shop.upgrade(settings={"durabilty": "none"}, check=False)
    assert refused.returncode
    assert "durabilty is not a setting" in refused.stdout + refused.stderr
    assert (shop.uids(), shop.get("configmap", shop.name)["data"]) == before


def test_an_update_takes_no_pod_while_another_is_unready(shop, clients):
    before, secrets = shop.uids(), shop.secrets()
    node = shop.process(0)
    node.suspend()
    eventually(lambda: shop.ready() == {1, 2}, shop.describe)
    with ThreadPoolExecutor() as pool:
        upgrade = pool.submit(shop.upgrade, podAnnotations={"restarted": before[0]})
        eventually(lambda: "deletionTimestamp" in shop.pods()[0]["metadata"], shop.describe)
        assert shop.uids() == before
        node.resume()

        def is_done():
            assert len(shop.ready()) >= 2, shop.describe()
            return upgrade.done()

        eventually(is_done, shop.describe)
        upgrade.result()
    assert set(before.values()).isdisjoint(shop.uids().values())
    assert shop.secrets() == secrets
    shop.wait_until_well()
    clients.check()


def test_a_pod_that_does_not_start_stops_the_update_until_a_rollback(shop, clients):
    before = shop.uids()
    wrong = [{"name": "ANEL_DURABILITY", "value": "wrong"}]
    assert shop.upgrade(extraEnv=wrong, timeout="40s", check=False).returncode
    eventually(lambda: "durability" in shop.log(2) and shop.ready() == {0, 1}, shop.describe)
    shop.helm("rollback")
    shop.wait_until_well()
    assert [shop.uids()[number] == before[number] for number in range(3)] == [True, True, False]
    clients.check()


def test_a_lone_pod_of_any_user_is_updated_while_unready_and_a_rollback_keeps_its_secrets():
    lone = Release("lone", "lone", "lone-anel")
    try:
        user = dict.fromkeys(("runAsUser", "fsGroup"), 1_000_680_000)  # As OpenShift assigns.
        lone.install(replicas=1, podSecurityContext=user)
        for name, key in (("passwords", "prometheus"), ("keys", "secrets.keys")):
            text = lone.secret(f"{lone.name}-{name}", key) + new_key()
            patch = json.dumps({"stringData": {key: text}})
            lone.kubectl("patch", "secret", f"{lone.name}-{name}", "--patch", patch)
        secrets, node = lone.secrets(), lone.process(0)
        node.suspend()
        eventually(lambda: not lone.ready(), lone.describe)
        with ThreadPoolExecutor() as pool:
            upgrade = pool.submit(lone.upgrade, podAnnotations={"restarted": "once"})
            eventually(lambda: "deletionTimestamp" in lone.pods()[0]["metadata"], lone.describe)
            assert node.is_running(), "the hook waited until the probe killed the node"
            node.resume()
            upgrade.result()
        lone.helm("rollback")
        assert lone.secrets() == secrets
        lone.wait_until_well(1)
    finally:
        lone.remove()


def test_a_change_of_storage_is_refused_with_steps_that_work(shop):
    before = shop.uids()
    size = shop.get("statefulset", shop.name)["metadata"]["annotations"]["anel/storage"]
    other = {"size": "20Gi" if "20Gi" not in size else "10240Mi"}
    refused = shop.upgrade(storage=other, check=False)
    run(*re.search(r"`(kubectl .*?)`", refused.stderr)[1].split())
    shop.upgrade(storage=other)
    assert shop.uids() == before


def test_it_scales_to_five_and_back(shop, clients):
    before = shop.uids()
    for size in (5, 3):
        shop.upgrade(replicas=size)
        shop.wait_until_well(size)
        clients.check()
    assert shop.uids() == before


def test_it_scales_up_on_old_volumes_and_survives_changes_by_hand(shop, clients):
    if shop.kubectl("get", "pvc", f"data-{shop.pod(3)}", check=False).returncode:
        shop.upgrade(replicas=4)
        shop.upgrade(replicas=3)
    shop.upgrade(replicas=4)
    shop.wait_until_well(4)
    assert "is emptied" in shop.log(3, "prepare")

    shop.kubectl("scale", "statefulset", shop.name, "--replicas=3")
    advice = eventually(lambda: re.search(r"`(kubectl .*?)`", shop.describe()), shop.describe)
    run(*advice[1].split())
    shop.wait_until_well(4)

    shop.anel("leave", shop.pod(3))
    eventually(lambda: shop.ready() == {0, 1, 2}, shop.describe)
    assert shop.pods()[3]["status"]["containerStatuses"][0]["restartCount"] == 0
    for size in (4, 3):
        shop.upgrade(replicas=size)
        shop.wait_until_well(size)
    clients.check()


def test_the_first_pod_loses_its_volume(shop, clients):
    nodes = shop.node_ids()
    shop.lose_volume(0)
    shop.wait_until_well()
    assert len(shop.node_ids() & nodes) == 2
    clients.check()


def test_the_first_pod_waits_if_it_loses_its_volume_while_the_others_are_down(shop, clients):
    nodes = shop.node_ids()
    with shop.cordoned():
        shop.delete_pods(1, 2)
        shop.lose_volume(0)
        eventually(lambda: 0 in shop.pods(), shop.describe)
        binding = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"name": shop.pod(0)},
            "target": {"name": "machine"},
        }
        shop.kubectl("create", "--filename", "-", typed=json.dumps(binding))

        def has_started():
            return shop.pods()[0]["status"].get("containerStatuses", [{}])[0].get("started")

        eventually(has_started, shop.describe)
        assert "was founded before" in shop.log(0, "prepare")
        with urllib3.HTTPSConnectionPool(
            f"{shop.pod(0)}.{shop.name}-nodes.{shop.namespace}.svc",
            8500,
            ca_certs=str(shop.folder / "ca.crt"),
        ) as pool:
            answer = pool.request("GET", "/healthz")
        assert answer.status == 503
        eventually(lambda: "no seed answers with a ring" in shop.log(0), lambda: shop.log(0))
        assert "ring epoch" not in shop.log(0)
        assert not shop.ready()
    shop.wait_until_well()
    assert len(shop.node_ids() & nodes) == 2
    clients.check()


def test_a_scheduled_backup_is_restored_into_a_new_release(shop, clients):
    acknowledged = {kind: keys[:] for kind, keys in clients.acknowledged.items()}
    with s3_server(shop.namespace) as backup, ExitStack() as stack:
        target, server = backup.pop("target"), ("--endpoint-url", backup["endpointUrl"])
        options = (target, *server, "--key-file", "/etc/anel/backup.key")
        shop.upgrade(backup=backup | {"target": target})
        eventually(lambda: shop.backups(*options), shop.describe)
        shop.wait_until_well()
        clients.check()

        copy = Release(shop.namespace, "copy", "copy-anel")
        stack.callback(copy.remove)
        copy.install(backup=backup, encryptionKeys={"existingSecret": f"{shop.name}-keys"})
        restored = copy.anel("restore", *options, "--roles", "--json", check=False)
        (left_out,) = json.loads(restored.stdout)[
            "not_restored"
        ]  # Its access key stays behind.
        assert (restored.returncode, left_out["names"]) == (3, ["role admin"])
        copy.wait_until_well()
        temporary = copy.kubectl("exec", copy.pod(0), "--", "mktemp").stdout
        assert temporary.startswith("/var/lib/anel/")
        access = copy.access()
        check_keys({name: kind(access, stack) for name, kind in KINDS.items()}, acknowledged)


def test_the_ring_and_its_secrets_outlive_an_uninstall(shop, clients):
    nodes, secrets = shop.node_ids(), shop.secrets()
    clients.close()  # The services will get new addresses, which CQL's driver would not learn.
    shop.helm("uninstall")
    eventually(lambda: not shop.pods(), shop.describe)
    shop.install()
    shop.wait_until_well()
    assert (shop.node_ids(), shop.secrets()) == (nodes, secrets)
    with Clients(shop, shop.access()) as later:
        later.check()

    shop.helm("uninstall")
    shop.kubectl("delete", "pvc", "-l", f"app.kubernetes.io/instance={shop.release}")
    assert "its volume claims are gone" in shop.install(check=False).stderr
    shop.remove()
