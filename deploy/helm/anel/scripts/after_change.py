"""The hook after every change: replaces outdated pods one by one, and ends when all are ready.

A pod whose node runs is taken only while all others are ready. It is evicted rather than
deleted, so the disruption budget also keeps this hook and the drain of a machine apart.
"""

import os
import socket
import sys
import time
from collections import Counter
from http.client import HTTPException, HTTPResponse
from typing import Any, NamedTuple
from urllib.parse import quote

from kubernetes_api import call, tls_context

POLL_S = 2
HTTP_PORT = 8500
# The second new pod empties a volume that the first has found obsolete. A third would do no more.
REPLACEMENTS_MAX = 2


class Pod(NamedTuple):
    """What decides whether a pod is replaced. A pod that is missing or ending has no `uid`."""

    name: str
    uid: str = ""
    is_ready: bool = False
    is_outdated: bool = False
    is_serving: bool = False  # An unready node may still be a replica and a voter.
    reason: str = "it is being created"


def next_to_replace(pods: list[Pod]) -> Pod | None:
    """Return the outdated pod that may be taken now, if there is one."""
    for pod in reversed(pods):
        others_are_ready = all(other.is_ready for other in pods if other != pod)
        if pod.is_outdated and (others_are_ready or not pod.is_serving):
            return pod
    return None


def main(name: str) -> None:
    """Bring the pods of the StatefulSet `name` up to date. The Job's deadline bounds the wait."""
    said = ""
    replaced: Counter[str] = Counter()
    while True:
        pods = read_pods(name)
        if all(pod.is_ready and not pod.is_outdated for pod in pods):
            print("All pods are up to date and ready.")
            return
        pods = [
            pod._replace(is_outdated=False) if replaced[pod.name] >= REPLACEMENTS_MAX else pod
            for pod in pods
        ]
        if pod := next_to_replace(pods):
            text = f"Replacing {pod.name}."
            replaced[pod.name] += replace(pod)
        else:
            waiting = (f"{pod.name} ({pod.reason})" for pod in pods if not pod.is_ready)
            text = f"Waiting for {', '.join(waiting)}."
        if text != said:
            print(said := text)
        time.sleep(POLL_S)


def read_pods(name: str) -> list[Pod]:
    """Return a record for each pod that the StatefulSet should have."""
    stateful_set = call("GET", f"statefulsets/{name}")
    spec, status = stateful_set["spec"], stateful_set["status"]
    found = {}
    # Until the controller has seen the change, its revision is the former one.
    if status.get("observedGeneration") == stateful_set["metadata"]["generation"]:
        labels = ",".join(map("=".join, spec["selector"]["matchLabels"].items()))
        for pod in call("GET", f"pods?labelSelector={quote(labels)}")["items"]:
            if "deletionTimestamp" not in pod["metadata"]:
                found[pod["metadata"]["name"]] = describe(pod, status["updateRevision"])
    names = (f"{name}-{number}" for number in range(spec["replicas"]))
    return [found.get(each, Pod(each)) for each in names]


def describe(pod: dict[str, Any], revision: str) -> Pod:
    """Return the record of a pod that exists."""
    metadata, status = pod["metadata"], pod["status"]
    conditions = {each["type"]: each["status"] for each in status.get("conditions", ())}
    state = status.get("containerStatuses", [{}])[0].get("state", {})
    is_ready, is_running = conditions.get("Ready") == "True", "running" in state
    if is_running and not is_ready:
        reason = ask_why_unready(status["podIP"])
    else:
        reason = state.get("waiting", {}).get("reason", status["phase"])
    # A node that has left waits in its pod. The init container of a new pod lets it join again.
    has_left = "has left" in reason
    is_outdated = has_left or metadata["labels"]["controller-revision-hash"] != revision
    is_serving = is_running and not has_left
    return Pod(metadata["name"], metadata["uid"], is_ready, is_outdated, is_serving, reason)


def ask_why_unready(address: str) -> str:
    """Return a node's answer to the readiness probe, or why it gave none."""
    try:
        context = tls_context(os.environ["ANEL_TLS_CA"])
        with (
            socket.create_connection((address, HTTP_PORT), timeout=5) as plain,
            context.wrap_socket(plain, server_hostname="node.anel.internal") as link,
        ):
            link.sendall(b"GET /readyz?quorum HTTP/1.0\r\n\r\n")
            with HTTPResponse(link) as response:
                response.begin()
                return response.read().decode().strip()
    except (OSError, HTTPException) as error:
        return f"it does not answer: {error}"


def replace(pod: Pod) -> bool:
    """Ask Kubernetes to end a pod. Return False if the pod has changed, or the budget refuses."""
    options = {"preconditions": {"uid": pod.uid}}
    if not pod.is_serving:
        return bool(call("DELETE", f"pods/{pod.name}", options, none_on=(404, 409)))
    eviction = {
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": pod.name},
        "deleteOptions": options,
    }
    return bool(call("POST", f"pods/{pod.name}/eviction", eviction, none_on=(404, 409, 429)))


if __name__ == "__main__":
    main(sys.argv[1])
