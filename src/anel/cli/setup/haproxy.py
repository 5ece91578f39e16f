"""The HAProxy configuration of `anel init`, for clients that take only one address.

It is meant for each machine with such clients, so that the proxy is no single point of failure.
They connect on loopback, and the proxy speaks TLS to the nodes.
"""

from anel.cli.setup.plan import Plan
from anel.config import OFF
from anel.env import address_text
from anel.runtime.net.certificates import NODE_NAME

_DOORS = ("aws", "resp", "http")  # Clients of CQL and Kafka connect to every node themselves.
_HEAD = """\
# Written by `anel init`, and again when machines are added or forgotten.
# Run HAProxy 2.6 or newer on each machine with clients, and put certs/ca.crt beside this file.
# Clients connect without TLS to 127.0.0.1, or to the address in the variable ANEL_PROXY_HOST.

global
    default-path config
    presetenv ANEL_PROXY_HOST 127.0.0.1
    # A client's certificate and key in one file, used only if the nodes require one.
    presetenv ANEL_PROXY_CERTIFICATE /etc/haproxy/client.pem
    # Room for every request that a node takes. Each entry of an object's metadata is a header.
    tune.bufsize 32768
    tune.http.maxhdr 1024

defaults
    mode tcp
    balance leastconn
    retries 2
    option redispatch 1
    timeout connect 3s
    timeout check 5s
    # Subscribers and blocked commands are silent for long. Keepalives find dead peers.
    timeout client 24d
    timeout server 24d
    option tcpka
    # `inter` also bounds the TLS handshake of a check, which a busy node must not fail.
    default-server inter 3s fastinter 1s downinter 1s fall 3 rise 2 on-marked-down shutdown-sessions
"""
_FOR_HTTP = """\
    mode http
    # For the URLs and cookies in the nodes' responses.
    http-request set-header X-Forwarded-Proto http
    # A client keeps its node, and the node learns when it leaves, as in a long poll.
    option prefer-last-server
    http-reuse never
    option abortonclose"""


def haproxy_config(plan: Plan) -> str:
    """Return a configuration that sends clients only to nodes that reach most of their ring."""
    settings = plan.settings_of(plan.machines[0])
    listen, tls = settings["listen"], settings["tls"]
    options = []
    if tls["clients"] != OFF:
        options.append(f"ssl verify required ca-file ca.crt verifyhost {NODE_NAME}")
    if tls.get("client_certificates") == "required":
        options.append('crt "${ANEL_PROXY_CERTIFICATE}"')
    lines = []
    for door in (door for door in _DOORS if listen[door] != OFF):
        lines += ["", f"listen {door}", f'    bind "${{ANEL_PROXY_HOST}}:{plan.port(door)}"']
        if door != "resp":
            lines.append(_FOR_HTTP)
        check = "check"
        if listen["http"] != OFF:
            lines.append("    option httpchk GET /readyz?quorum")
            check += f" port {plan.port('http')}" + " check-ssl" * (tls["clients"] != OFF)
        lines.append(" ".join(["    default-server", check, *options]))
        lines += [
            f"    server {machine.name} {address_text((machine.address, plan.port(door)))}"
            for machine in plan.machines
        ]
    return _HEAD + "".join(f"{line}\n" for line in lines)
