"""Rings that run the image of release 0.12 are updated: one of the chart, one of the manifest."""

import os
import re

from tests.kubernetes.clients import Clients
from tests.kubernetes.release import ANEL, CHART, NEW, OLD, Release, Ring, eventually, run
from tools.source import ROOT


def test_a_release_is_updated_and_then_heals_a_lost_volume(tmp_path):
    release = Release("former", "anel", "anel")
    run("git", "-C", ROOT, "archive", "-o", tmp_path / "chart.tar", "44c54a7d:deploy/helm")
    run("tar", "-xf", tmp_path / "chart.tar", "-C", tmp_path)
    try:
        release.chart = tmp_path / "anel"
        release.install(image=OLD)
        release.chart, secrets = CHART, release.secrets()
        assert "0.12" in release.anel("version").stdout
        with Clients(release, release.access()) as clients:
            clients.check()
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


def test_a_ring_of_the_manifest_gets_backups_and_commands_by_the_new_image_alone():
    ring = Ring("default", "anel")
    manifest = (ROOT / "deploy/kubernetes/anel.yaml").read_text()
    # On one machine, a folder of each pod's own is enough to see whether a backup is taken.
    target = "/var/lib/anel/backups"
    for old, new in {
        "anel:latest": OLD,
        "cpu: 500m": "cpu: 50m",
        "    [tls]\n": f'    [backup]\n    target = "{target}"\n    [tls]\n',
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
            # CQL's driver must learn one pod's new address before the last pod moves.
            pause = '{"spec": {"minReadySeconds": 60}}'
            ring.kubectl("patch", "statefulset", "anel", "--patch", pause)
            ring.kubectl("set", "image", "statefulset/anel", f"anel={NEW}")
            ring.kubectl("rollout", "status", "statefulset/anel")
            eventually(
                lambda: any(ring.backups(target, number=n) for n in range(3)), ring.describe
            )
            ring.anel("reclaim")
            ring.wait_until_well()
            clients.check()
    finally:
        ring.kubectl("delete", "all,pdb,pvc,secret,configmap", "--all")
