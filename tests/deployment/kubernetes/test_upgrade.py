"""Rings of release 0.14 are upgraded by the manual's steps: one of the chart, one of the manifest."""

import os
import re

from tests.acceptance.old_release import RELEASE_0_14
from tests.deployment.kubernetes.clients import Clients
from tests.deployment.kubernetes.release import (
    ANEL,
    CHART,
    NEW,
    OLD,
    Release,
    Ring,
    eventually,
    run,
)
from tools.source import ROOT

# On one machine, a folder of each pod's own is enough to see whether a backup is taken.
TARGET = "/var/lib/anel/backups"


def refusal_of(release, **values):
    """Run an upgrade that the hook must refuse, and return what it says."""
    refused = release.upgrade(check=False, timeout="2m", image=NEW, **values)
    assert refused.returncode
    return refused.stdout + refused.stderr


def test_a_release_is_upgraded_and_then_heals_a_lost_volume(tmp_path):
    release = Release("former", "anel", "anel")
    archive = tmp_path / "chart.tar"
    run("git", "-C", ROOT, "archive", "-o", archive, f"{RELEASE_0_14}:deploy/helm")
    run("tar", "-xf", archive, "-C", tmp_path)
    try:
        release.chart = tmp_path / "anel"
        release.install(image=OLD)
        release.chart, secrets = CHART, release.secrets()
        assert "0.14" in release.anel("version").stdout
        with Clients(release, release.access()) as clients:
            clients.check()
            release.anel("backup", "--target", TARGET)
            pods = release.uids()
            removed = {"resp": {"atomic_pipelines": True}}
            assert "resp.atomic_pipelines" in refusal_of(release, settings=removed)
            variable = [{"name": "ANEL_RESP_ATOMIC_PIPELINES", "value": "true"}]
            said = refusal_of(release, extraEnv=variable)
            assert "atomic_pipelines" in said.lower()
            said = refusal_of(release)
            assert "accepts the settings" in said
            assert "scale statefulset anel --replicas=0" in said
            assert release.uids() == pods
            clients.check()

            release.stop()
            release.upgrade(image=NEW)
            release.wait_until_well()
            assert {
                pod["spec"]["containers"][0]["image"] for pod in release.pods().values()
            } == {NEW}
            assert release.secrets() == secrets
            clients.check()
            release.lose_volume(2)
            release.wait_until_well()
            clients.check()
    finally:
        release.remove()


def test_a_ring_of_the_manifest_is_upgraded_by_the_new_image_alone():
    ring = Ring("default", "anel")
    manifest = (ROOT / "deploy/kubernetes/anel.yaml").read_text()
    for old, new in {
        "anel:latest": OLD,
        "cpu: 500m": "cpu: 50m",
        "    [tls]\n": f'    [backup]\n    target = "{TARGET}"\n    [tls]\n',
    }.items():
        assert old in manifest
        manifest = manifest.replace(old, new)
    (ring.folder / "anel.yaml").write_text(manifest)
    page = (ROOT / "deploy/kubernetes/README.md").read_text()
    script = re.search(r"```sh\n(anel certs ca.*?)```", page, re.DOTALL)[1]
    path = f"{ANEL.parent}:{os.environ['PATH']}"
    script = f"cd {ring.folder}\n" + script.replace("deploy/kubernetes/", "")
    try:
        run("env", f"PATH={path}", "sh", "-ec", script)
        access = ring.access_with(
            ring.secret("anel-certificates", "ca.crt"), ring.secret("anel-admin", "password")
        )
        with Clients(ring, access) as clients:
            clients.check()
        ring.stop()
        ring.kubectl("set", "image", "statefulset/anel", f"anel={NEW}")
        ring.kubectl("scale", "statefulset", "anel", "--replicas=3")
        ring.kubectl("rollout", "status", "statefulset/anel")
        # New clients, because CQL's driver knows only the pods' former addresses.
        with Clients(ring, access) as clients:
            eventually(
                lambda: any(ring.backups(TARGET, number=n) for n in range(3)), ring.describe
            )
            ring.anel("reclaim")
            ring.wait_until_well()
            clients.check()
    finally:
        ring.kubectl("delete", "all,pdb,pvc,secret,configmap", "--all")
