"""Access ends as the security page says: its table is the expectation, and its recipes are run."""

import json
import re
import shlex
from functools import partial

import pytest
import redis

from tests.acceptance.access import probes
from tests.acceptance.access.probes import PROBES, Cql, Redis, begin, outcome
from tests.acceptance.access.stage import DATA, staged
from tests.acceptance.clients import HttpError, Login
from tests.process.kit.up_process import ROOT

PAGE = (ROOT / "docs/reference/security.md").read_text()
DECLARED = Login("declared", "first")
DECLARED_KEY = ("DECLARED", "a-declared-secret")
DECLARATION = f"""
[role.declared]
password = "{DECLARED.password}"
grants.all = ["select", "modify"]
access_key.DECLARED.secret = "{DECLARED_KEY[1]}"
"""

_OFF, _CLOSING = "`LOGIN = false`, ACL `off`", "`alter --no-login`, dropping the role"
# Each way's column, and its commands. Only the membership in `watchers` allows MONITOR.
WAYS = {
    "no-login": (_CLOSING, "role alter {0} --no-login"),
    "revoke": ("Revoke", "role revoke {0} select,modify --on all", "REVOKE watchers FROM {0}"),
    "cql-revoke": (
        "Revoke",
        "REVOKE ALL ON ALL KEYSPACES FROM {0}",
        "REVOKE watchers FROM {0}",
    ),
    "membership": ("Revoke", "role revoke {0} apps", "REVOKE watchers FROM {0}"),
    "no-superuser": ("Revoke", "role alter {0} --no-superuser", "REVOKE watchers FROM {0}"),
    "password": ("New password", "role password {0} --password-file {file}"),
    "cql-password": ("New password", "ALTER ROLE {0} WITH PASSWORD = 'second'"),
    "acl-password": ("New password", "ACL SETUSER {0} >second <first"),
    "drop-key": ("`drop-key`", "role drop-key {0} {key}"),
    "cql-login": (_OFF, "ALTER ROLE {0} WITH LOGIN = false"),
    "acl-off": (_OFF, "ACL SETUSER {0} off"),
    "acl-reset": ("ACL `reset`", "ACL SETUSER {0} reset"),
    "drop": (_CLOSING, "role drop {0} --yes"),
    "cql-drop": (_CLOSING, "DROP ROLE {0}"),
    "acl-drop": (_CLOSING, "ACL DELUSER {0}"),
}


def section(title):
    return PAGE.partition(f"# {title}\n")[2].partition("\n#")[0]


def recipe(title, name):
    """Return the commands of a section, for another role than `shop`."""
    lines = re.findall(r"^ *(?:anel (role [^#\n]*)|(ACL .*))", section(title), re.MULTILINE)
    return ["".join(line).replace(" shop ", f" {name} ") for line in lines]


def column(title):
    lines = [line for line in section("Withdrawing access").splitlines() if line[:2] == "| "]
    head, *rows = (line.strip("| ").split(" | ") for line in lines)
    return {row[0]: {row[head.index(title)]} for row in rows}


def run(stage, command):
    if command.startswith("role "):
        return stage.ring.anel(*shlex.split(command))
    if command.startswith("ACL "):
        assert stage.root().clients.redis().execute_command(*command.split())
    else:
        assert Cql(stage.root()).may(command)
    return ""


def connect(stage, login, key, nodes, rows=PROBES):
    pairs = [(stage.user(node, login, key), stage.root(node)) for node in nodes]
    return {
        row: [begin(probe, *pair) for probe in PROBES[row] for pair in pairs] for row in rows
    }


def outcomes(connected):
    return {row: set(map(outcome, running)) for row, running in connected.items()}


@pytest.fixture(scope="module")
def shared_stage(tmp_path_factory):
    folder = tmp_path_factory.mktemp("access")
    (folder / "declared.toml").write_text(DECLARATION)
    with staged(
        folder,
        ANEL_DECLARE_FILE=str(folder / "declared.toml"),
        ANEL_CONSOLE_ALLOW_WRITES="true",
    ) as stage:
        yield stage


@pytest.fixture
def stage(shared_stage):
    yield shared_stage
    shared_stage.close()


@pytest.fixture
def password_file(tmp_path):
    (tmp_path / "new.pw").write_text("second")
    return tmp_path / "new.pw"


@pytest.mark.parametrize("way", WAYS)
def test_each_way_to_withdraw_access_ends_what_the_table_says(stage, password_file, way):
    title, *commands = WAYS[way]
    login = stage.add_role(superuser=way == "no-superuser")
    key = stage.add_key(login.name)
    stage.order("grant", login.name, group="watchers")
    if way == "membership":
        stage.order("grant", login.name, group="apps")
    elif way != "no-superuser":
        stage.order("grant", login.name, **DATA)
    stage.spread()
    connected = connect(stage, login, key, stage.ring.members)
    for command in commands:
        run(stage, command.format(login.name, key=key[0], file=password_file))
    stage.spread()
    assert outcomes(connected) == column(title)


def test_dropping_a_key_spares_the_connections_of_another(stage):
    login = stage.add_role(superuser=True)
    keys = [stage.add_key(login.name) for _ in range(2)]
    running = [
        begin(PROBES["SQS: a long poll"][0], stage.user(0, login, key), stage.root())
        for key in keys
    ]
    assert stage.order("drop-key", login.name, key=keys[0][0])["unreached"] == []
    assert list(map(outcome, running)) == ["closed", "goes on"]


def test_an_operator_who_bars_their_own_role_gets_the_answer(stage):
    login = stage.add_role(superuser=True)
    body = json.dumps({"do": "alter", "name": login.name, "login": False}).encode()
    answer = stage.user(0, login).clients.http(
        "POST", "/roles", body, {"Content-Type": "application/json"}
    )
    assert b"closed on all nodes" in answer.body


def test_a_connection_cannot_bring_back_its_replaced_password(stage):
    login = stage.add_role(superuser=True)
    stage.spread()
    user = stage.user(1, login)
    cql, link = Cql(user), Redis(user)
    stage.order("alter", login.name, password="second")
    assert not cql.may(f"ALTER ROLE {login.name} WITH PASSWORD = 'first'")
    for command in ("SETUSER {} >first", "SETUSER {} nopass", "SETUSER {} reset", "DELUSER {}"):
        link.send(f"ACL {command.format(login.name)}")
        assert not link.hears("\r\n"), command
    current = Cql(stage.user(1, login._replace(password="second")))
    assert current.may(f"ALTER ROLE {login.name} WITH PASSWORD = 'third'")


def test_the_recipe_for_a_leaked_password_leaves_only_the_new_one(stage, password_file):
    login = stage.add_role(superuser=True)
    running = begin(probes.redis_idle, stage.user(0, login), stage.root())
    for command in recipe("A leaked password or key", login.name):
        run(stage, command.replace("new.pw", str(password_file)))
    assert outcome(running) == "closed"
    with pytest.raises(redis.AuthenticationError):
        stage.user(0, login).clients.redis().ping()
    assert stage.user(0, login._replace(password="second")).clients.redis().ping()


def allowed(stage, login, *commands):
    client, found = stage.user(0, login).clients.redis(), []
    for command in commands:
        try:
            client.execute_command(*command.split())
        except redis.exceptions.NoPermissionError:
            continue
        found.append(command)
    return found


def test_the_recipe_that_withholds_scripts_adds_no_right(stage):
    login, commands = stage.add_role(), ("GET a", "SET a 1", "EVAL return 0")
    stage.order("grant", login.name, permissions=["SELECT"], resource="data/redis")
    assert allowed(stage, login, *commands) == ["GET a", "EVAL return 0"]
    run(stage, *recipe("Scripts", login.name))
    assert allowed(stage, login, *commands) == ["GET a"]


@pytest.mark.parametrize(
    ("title", "withheld"), [("Scripts", "EVAL return 0"), ("Redis rules", "GET other")]
)
def test_a_recipe_also_withholds_what_another_roles_rules_gave(stage, title, withheld):
    login, group = stage.add_role(), stage.add_role().name
    run(stage, f"ACL SETUSER {group} ~* +@all")
    stage.order("grant", login.name, group=group)
    stage.order("grant", login.name, **DATA)
    run(stage, recipe(title, login.name)[0])
    assert allowed(stage, login, "GET shop:1", withheld) == ["GET shop:1"]


def test_the_recipes_for_rules_limit_keys_and_complete_a_revoke(stage):
    login = stage.add_role()
    commands = ("GET shop:1", "SET shop:1 1", "GET other", "FLUSHALL")
    limit, trim, drop = recipe("Redis rules", login.name)
    stage.order("grant", login.name, **DATA)
    run(stage, limit)
    assert trim.strip() in run(stage, f"role revoke {login.name} modify --on all")
    assert allowed(stage, login, *commands) == ["GET shop:1", "SET shop:1 1"]
    assert "whatever its grants: ~shop:*" in run(stage, "role list")
    assert "warning" not in run(stage, trim)
    assert allowed(stage, login, *commands) == ["GET shop:1"]
    run(stage, drop)
    assert allowed(stage, login, *commands) == ["GET shop:1", "GET other"]


SET_LIMIT, SET_SLOW_LOG = "CONFIG SET maxmemory 0", "CONFIG SET slowlog-log-slower-than 10000"


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (">second", [SET_LIMIT]),
        ("-@scripting", []),
        ("-@scripting +config|set", [SET_LIMIT, SET_SLOW_LOG]),
    ],
)
def test_a_copy_of_alter_allows_other_settings_only_on_request(stage, rules, expected):
    login = stage.add_role()
    stage.order("grant", login.name, permissions=["SELECT", "ALTER"], resource="data")
    for each in (rules, ">third"):
        run(stage, f"ACL SETUSER {login.name} {each}")
        assert allowed(stage, login, SET_LIMIT, SET_SLOW_LOG) == expected


@pytest.mark.parametrize("node", [0, 1])
@pytest.mark.parametrize("path", ["/data", "/query"])
def test_a_request_of_the_console_that_is_sent_again_runs_once(stage, path, node):
    key, client = probes.new_name(), stage.root().clients.redis()
    headers = {"Content-Type": "application/json"}
    if path == "/data":
        values = {"database": "0", "key": key}
        body = {"view": "redis", "action": "delete", "values": values, "id": key}
    else:
        body, headers["Anel-Request-Id"] = {"language": "redis", "text": f"DEL {key}"}, key
    request = ("POST", path, json.dumps(body).encode(), headers)
    client.set(key, "first")
    stage.root().clients.http(*request)
    assert client.set(key, "second", nx=True)
    with pytest.raises(HttpError, match="not run again"):
        stage.root(node).clients.http(*request)
    assert client.exists(key)


# The other probes would end by themselves while nodes restart on a slow machine.
LASTING = [row for row in PROBES if row.startswith(("Redis", "CQL"))]


def connect_lasting(stage, login, key, node):
    user = stage.user(node, login, key)
    running = [
        each for row in connect(stage, login, key, [node], LASTING).values() for each in row
    ]
    return running + [
        begin(partial(probes.kafka_idle, how), user, None) for how in ("password", "key")
    ]


def test_a_declaration_and_a_peers_restart_end_no_valid_connection(stage):
    ring, barred = stage.ring, stage.add_role()
    stage.order("grant", DECLARED.name, group="watchers")
    stage.spread()
    running = [
        each for node in (0, 1) for each in connect_lasting(stage, DECLARED, DECLARED_KEY, node)
    ]
    ring.anel("declare")
    ring.anel("stop", 2)
    told = run(stage, f"role alter {barred.name} --no-login")
    ring.start(2)  # A node applies the declaration at each start.
    assert re.findall(r"node \d", told) == ["node 2"]
    assert "are closed" not in told
    assert "closed on all nodes" in run(stage, f"role alter {barred.name} --no-login")
    assert set(map(outcome, running)) == {"goes on"}
