"""The Helm chart lints, and renders what nodes accept. tests/deployment/kubernetes runs it on a cluster."""

import importlib
import json
import os
import re
import ssl
import subprocess
import tomllib
from base64 import b64decode

import pytest
import yaml

from anel import __version__
from anel.client.tls import context_of
from anel.config import Tls
from anel.config.loading import check, check_declaration
from anel.registry import base_ports
from anel.runtime.net.certificates import read_credentials
from tests.process.kit.waiting import HANG_SECONDS
from tools.source import ROOT

pytestmark = pytest.mark.helm

CHART = ROOT / "deploy/helm/anel"
# With a certificate of one's own, helm need not generate keys.
OWN_TLS = {"tls": {"existingSecret": "own-tls"}}
EVERYTHING = OWN_TLS | {
    "replicas": 5,
    "storage": {"size": "1Ti", "className": "fast"},
    "settings": {
        "capacity": 1.5,
        "rack": 'a "b" <c>',
        "kafka": {"partitions": 4},
        "aws": {"cors_origins": ["https://shop.example.org"]},
        "limits": {"cache_bytes": 2**32},
    },
    "backup": {
        "target": "s3://backups/shop",
        "intervalSeconds": 3600,
        **dict.fromkeys(("credentialsSecret", "keySecret", "caSecret"), "own-backup"),
    },
    "declare": {
        "buckets": ["photos"],
        "bucket": {
            "media": {"public": True, "versioning": True, "expire_days": 90, "cors": ["*"]}
        },
        "cql": "CREATE TABLE a.b (c int PRIMARY KEY)\n  WITH comment = '<d>';",
        "kafka_topic": {"clicks": {"partitions": 3, "settings": {"retention.ms": 86_400_000}}},
        "role": {"app": {"password_file": "/secrets/login/password"}},
    },
    "declareSecrets": ["login"],
    "passwords": {"existingSecret": "own-passwords"},
    "encryptionKeys": {"existingSecret": "own-keys"},
    "prometheus": {
        "serviceMonitor": True,
        "rules": (ROOT / "deploy/alerts.yml").read_text(),
        "labels": {"release": "monitoring"},
    },
    "podSecurityContext": {"runAsUser": 1_000_680_000},
    "hookAnnotations": {"linkerd.io/inject": "disabled"},
    "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}},
    "tolerations": [{"operator": "Exists"}],
    "extraEnv": [{"name": "AWS_DEFAULT_REGION", "value": "eu-west-1"}],
}


def helm(*words, values):
    return subprocess.run(
        ["helm", *words, str(CHART), "--kube-version", "1.34.0", "--values", "-"],
        input=json.dumps(values),
        env=os.environ | {"KUBECONFIG": os.devnull},
        capture_output=True,
        text=True,
        timeout=HANG_SECONDS,
    )


def render(values, release="shop", namespace="retail", options=()):
    """Return the objects of a release by kind and name."""
    done = helm("template", release, "--namespace", namespace, *options, values=values)
    assert done.returncode == 0, done.stderr
    objects = filter(None, yaml.safe_load_all(done.stdout))
    return {(each["kind"], each["metadata"]["name"]): each for each in objects}


def pod_of(objects):
    return objects["StatefulSet", "shop-anel"]["spec"]["template"]


def settings_of(objects, address="10.1.2.3"):
    """Return the settings of the pod shop-anel-1, as its node reads them."""
    container = pod_of(objects)["spec"]["containers"][0]
    fields = {"metadata.name": "shop-anel-1", "status.podIP": address, "spec.nodeName": "db.7"}
    variables = {"PATH": os.environ["PATH"]}
    for each in container["env"]:
        field = each.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
        text = fields[field] if field else each.get("value", "")
        variables[each["name"]] = re.sub(r"\$\((\w+)\)", lambda it: variables[it[1]], text)
    script = re.sub("exec anel .*", "env", container["args"][0])
    script = script.replace("cat /etc/anel/replicas", "echo 3")
    printed = subprocess.check_output([*container["command"], script], env=variables, text=True)
    variables = dict(line.split("=", 1) for line in printed.splitlines())
    text = objects["ConfigMap", "shop-anel"]["data"]["anel.toml"]
    return check(tomllib.loads(text), variables)


@pytest.fixture(scope="module")
def default():
    return render({})


@pytest.fixture(scope="module")
def everything():
    return render(EVERYTHING)


def test_only_the_founding_keeps_redis_in_one_group_unless_told_otherwise(default):
    def groups_of(objects):
        variables = pod_of(objects)["spec"]["initContainers"][0]["env"]
        return [each["value"] for each in variables if each["name"] == "ANEL_REDIS_GROUPS"]

    assert groups_of(default) == ["one"]
    assert groups_of(render(OWN_TLS | {"redisGroups": "many"})) == ["many"]
    assert groups_of(render(OWN_TLS | {"redisGroups": None})) == ["many"]
    assert "redis_groups" not in default["ConfigMap", "shop-anel"]["data"]["anel.toml"]


def test_the_safer_settings_are_off_by_default_and_join_the_other_settings(default):
    resp = settings_of(default).resp
    assert (resp.lease_pops, resp.cluster_down) == (False, False)
    chosen = {"leasePops": True, "clusterDown": True}
    others = {"settings": {"resp": {"ordered_pipelines": False}}}
    resp = settings_of(render(OWN_TLS | chosen | others)).resp
    assert (resp.lease_pops, resp.cluster_down, resp.ordered_pipelines) == (True, True, False)


def test_the_chart_lints_and_has_the_version_of_anel():
    done = helm("lint", "--strict", values=EVERYTHING)
    assert done.returncode == 0, done.stdout + done.stderr
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == __version__


@pytest.mark.parametrize(
    ("address", "anywhere"), [("10.1.2.3", "0.0.0.0"), ("fd00::3", "[::]")]
)
def test_a_node_has_seeds_passwords_tls_and_every_port(default, address, anywhere):
    settings = settings_of(default, address)
    assert settings.seeds == [f"shop-anel-{n}.shop-anel-nodes:7000" for n in range(3)]
    assert settings.passwords == settings.tls.clients == "required"
    everywhere = {door: f"{anywhere}:{port}" for door, port in base_ports().items()}
    assert settings.listen == everywhere | {"internode": f"[{address}]:7000"}
    assert settings.advertised == (address, 7000)


def test_a_declaration_reaches_the_nodes_with_its_secrets_unless_it_is_off(default, everything):
    name = settings_of(everything).declare.file
    found = json.loads(everything["ConfigMap", "shop-anel"]["data"][name])
    assert check_declaration(found) == check_declaration(EVERYTHING["declare"])
    assert settings_of(everything).aws.cors_origins == ["https://shop.example.org"]
    spec = pod_of(everything)["spec"]
    mounts = {each["mountPath"]: each["name"] for each in spec["containers"][0]["volumeMounts"]}
    volumes = {each["name"]: each for each in spec["volumes"]}
    assert volumes[mounts["/secrets/login"]]["secret"]["secretName"] == "login"
    more = render(EVERYTHING | {"declare": EVERYTHING["declare"] | {"queues": ["jobs"]}})
    assert pod_of(more)["metadata"] != pod_of(everything)["metadata"]
    off = render(OWN_TLS | {"declare": {"buckets": ["photos"], "enabled": False}})
    assert off["ConfigMap", "shop-anel"] == default["ConfigMap", "shop-anel"]


@pytest.mark.parametrize("role", [{"password": "p"}, {"access_key": {"K": {"secret": "s"}}}])
def test_a_declared_secret_is_kept_out_of_the_config_map(role):
    done = helm("template", "shop", values=OWN_TLS | {"declare": {"role": {"app": role}}})
    assert "declare.role.app has a secret" in done.stderr


def test_a_node_accepts_the_generated_certificate(default, tmp_path):
    for name, text in default["Secret", "shop-anel-tls"]["data"].items():
        (tmp_path / name).write_bytes(b64decode(text))
    files = {"certificate": "tls.crt", "key": "tls.key", "ca": "ca.crt"}
    tls = Tls(**{setting: str(tmp_path / name) for setting, name in files.items()})
    names = read_credentials(tls).names
    assert "shop-anel.retail.svc" in names
    advertised = settings_of(default).advertise["kafka"]
    assert re.sub(r"^[^.]+(.*):9092", r"*\1", advertised) in names


def test_generated_secrets_outlive_the_release_and_own_ones_replace_them(default, everything):
    secrets = [each for (kind, _), each in default.items() if kind == "Secret"]
    policies = [each["metadata"]["annotations"]["helm.sh/resource-policy"] for each in secrets]
    assert policies == ["keep"] * 4
    assert [name for kind, name in everything if kind == "Secret"] == ["shop-anel-prometheus"]
    volumes = json.dumps(pod_of(everything)["spec"]["volumes"])
    assert set(re.findall(r"own-(\w+)", volumes)) == {"tls", "passwords", "keys", "backup"}


def test_no_revision_holds_passwords_or_keys_for_a_rollback_to_bring_back(default):
    for name in ("passwords", "keys", "authority"):
        annotations = default["Secret", f"shop-anel-{name}"]["metadata"]["annotations"]
        assert annotations["helm.sh/hook"] == "pre-install,pre-upgrade"


def test_the_pods_user_is_left_to_openshift_or_to_a_value(default, everything):
    def ids(objects):
        hook = objects["Job", "shop-anel-hook"]["spec"]["template"]
        context = pod_of(objects)["spec"]["securityContext"]
        assert hook["spec"]["securityContext"] == context
        assert context["runAsNonRoot"]
        return context.get("runAsUser"), context.get("fsGroup")

    openshift = render(OWN_TLS, options=("--api-versions", "security.openshift.io/v1"))
    assert ids(openshift) == (None, None)
    assert ids(default) == (10001, 10001)
    assert ids(everything) == (1_000_680_000, 10001)


def test_pods_prefer_other_machines_and_zones_and_keep_the_default_spread(everything):
    spec = pod_of(everything)["spec"]
    assert "topologySpreadConstraints" not in spec
    assert spec["affinity"].keys() == {"nodeAffinity", "podAntiAffinity"}
    (terms,) = spec["affinity"]["podAntiAffinity"].values()
    keys = [term["podAffinityTerm"]["topologyKey"] for term in terms]
    assert keys == ["kubernetes.io/hostname", "topology.kubernetes.io/zone"]


def test_hooks_take_annotations(everything):
    hook = everything["Job", "shop-anel-hook"]["spec"]["template"]
    assert hook["metadata"]["annotations"] == EVERYTHING["hookAnnotations"]


def test_only_a_lone_pod_may_always_be_evicted_while_it_is_unready(default):
    policies = [
        objects["PodDisruptionBudget", "shop-anel"]["spec"].get("unhealthyPodEvictionPolicy")
        for objects in (render(OWN_TLS | {"replicas": 1}), default)
    ]
    assert policies == ["AlwaysAllow", None]


def test_scripts_and_commands_verify_alike_on_every_python(default, tmp_path, monkeypatch):
    def strict(cafile):  # The default from Python 3.13 on.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cafile)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", strict)
    monkeypatch.syspath_prepend(CHART / "scripts")
    authority = tmp_path / "ca.crt"
    authority.write_bytes(b64decode(default["Secret", "shop-anel-tls"]["data"]["ca.crt"]))
    for make in (importlib.import_module("kubernetes_api").tls_context, context_of):
        context = make(str(authority))
        assert not context.verify_flags & ssl.VERIFY_X509_STRICT
        assert (context.check_hostname, context.verify_mode) == (True, ssl.CERT_REQUIRED)


def test_values_reach_the_node_and_prometheus_unchanged(everything):
    settings = settings_of(everything)
    assert (settings.capacity, settings.rack) == (1.5, 'a "b" <c>')
    assert (settings.kafka.partitions, settings.limits.cache_bytes) == (4, 2**32)
    assert (settings.backup.target, settings.backup.interval_s) == ("s3://backups/shop", 3600)
    rules = yaml.safe_load(EVERYTHING["prometheus"]["rules"])
    assert everything["PrometheusRule", "shop-anel"]["spec"] == rules
    selector = everything["ServiceMonitor", "shop-anel"]["spec"]["selector"]["matchLabels"]
    assert [
        name
        for (kind, name), each in everything.items()
        if kind == "Service" and selector.items() <= each["metadata"]["labels"].items()
    ] == ["shop-anel-nodes"]


def test_scaling_restarts_no_pod_but_a_changed_setting_does(everything):
    assert pod_of(render(EVERYTHING | {"replicas": 3})) == pod_of(everything)
    assert pod_of(render(EVERYTHING | {"settings": {}})) != pod_of(everything)


@pytest.mark.parametrize("release", ["anel", "7", "a.b", "x" * 53])
def test_any_release_name_and_namespace_give_valid_names(release):
    for (_, name), each in render(OWN_TLS, release, "123").items():
        assert re.fullmatch(r"[a-z]([-a-z0-9]{0,61}[a-z0-9])?", name)
        assert each["metadata"]["namespace"] == "123"
        assert each["metadata"]["labels"]["app.kubernetes.io/instance"] == release


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"replicas": 0}, "replicas"),
        ({"replica": 5}, "replica"),
        ({"settings": {"seeds": []}}, "settings.seeds cannot be set"),
        ({"backup": {"target": "/backups/shop"}}, "needs backup.claim"),
    ],
)
def test_a_wrong_value_is_refused_by_name(values, named):
    done = helm("template", values=OWN_TLS | values)
    assert done.returncode
    assert named in done.stderr


def test_an_update_takes_a_running_node_only_while_all_others_are_ready(monkeypatch):
    monkeypatch.syspath_prepend(CHART / "scripts")
    hook = importlib.import_module("after_change")
    states = {
        "ready": {"is_ready": True, "is_serving": True},
        "unready": {"is_serving": True},
        "crashed": {},
    }

    def taken(*pods):
        """Take the pods' states, in capitals for those that are up to date."""
        pod = hook.next_to_replace(
            [
                hook.Pod(str(number), is_outdated=state.islower(), **states[state.lower()])
                for number, state in enumerate(pods)
            ]
        )
        return pod and int(pod.name)

    assert taken("ready", "ready", "ready") == 2
    assert taken("ready", "ready", "READY") == 1
    assert taken("unready", "ready", "ready") == 0
    assert taken("UNREADY", "ready", "ready") is None
    assert taken("ready", "ready", "CRASHED") is None
    assert taken("unready", "unready", "ready") is None
    assert taken("crashed", "crashed", "ready") == 1
