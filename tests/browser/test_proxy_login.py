"""One console login behind an HAProxy that sends each request to the next node."""

import socket
import subprocess

import pytest
import redis
from playwright.sync_api import expect

from anel import testing
from tests.browser.conftest import TIMEOUT_MS
from tests.browser.test_login import log_in
from tests.process.kit.waiting import wait_until

pytestmark = pytest.mark.haproxy

PROXY = """
defaults
    mode http
    timeout connect 60s
    timeout client 60s
    timeout server 60s
    option redispatch 1
listen console
    bind fd@{descriptor}
    balance roundrobin
    option http-server-close
    http-response set-header X-Node %s
"""


@pytest.fixture
def ring():
    """Its nodes have one host, and different ports."""
    expect.set_options(timeout=TIMEOUT_MS)
    with testing.cluster(3, store="memory", roles={"ana": "secret"}) as ring:
        yield ring


@pytest.fixture
def home(ring, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as port:
        text = PROXY.format(descriptor=port.fileno())
        for number, node in enumerate(ring.nodes):
            text += "    server {} {}:{}\n".format(number, *node.address("http"))
        (tmp_path / "haproxy.cfg").write_text(text)
        command = ["haproxy", "-db", "-n", "100", "-f", tmp_path / "haproxy.cfg"]
        with subprocess.Popen(command, pass_fds=[port.fileno()]) as proxy:
            yield f"http://127.0.0.1:{port.getsockname()[1]}/"
            proxy.kill()


def test_a_person_logs_in_browses_and_logs_out_through_all_nodes(ring, home, page):
    with redis.Redis(*ring.nodes[0].address(), username="ana", password="secret") as client:
        client.execute_command("ACL SETUSER", "shop", "~shop:*", "+get")
    page.goto(home)
    log_in(page, "ana", "secret")
    expect(page.locator("#health")).to_contain_text("3 of 3 up")
    responses = []
    page.on("response", lambda response: responses.append(response))

    def has_browsed_on_all_nodes():
        page.goto(f"{home}#/data")
        page.get_by_role("link", name="Roles").click()
        expect(page.get_by_role("main")).to_contain_text("whatever its grants: ~shop:*")
        return len({it.headers["x-node"] for it in responses if "/data?" in it.url}) == 3

    wait_until(has_browsed_on_all_nodes)
    assert {response.status for response in responses} == {200}

    (cookie,) = page.context.cookies()
    copied = {"Cookie": f"{cookie['name']}={cookie['value']}"}

    def statuses():
        urls = ["http://{}:{}/status".format(*node.address("http")) for node in ring.nodes]
        return {page.request.get(url, headers=copied).status for url in urls}

    assert statuses() == {200}
    page.get_by_role("button", name="Log out ana").click()
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()
    wait_until(lambda: statuses() == {401})

    log_in(page, "ana", "secret")
    expect(page.locator("#health")).to_contain_text("3 of 3 up")
    (cookie,) = page.context.cookies()
    (issuer,) = [node for node in ring.nodes if cookie["value"].startswith(node.id.hex())]
    issuer.kill()
    expect(page.get_by_role("alert")).to_contain_text("log in again")
    log_in(page, "ana", "secret")
    expect(page.locator("#health")).to_contain_text("2 of 3 up")
