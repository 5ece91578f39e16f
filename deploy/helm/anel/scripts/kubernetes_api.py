"""Calls Kubernetes from a pod. The image has no client library, and these scripts need little."""

import json
import os
import ssl
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
TIMEOUT_S = 30


def namespace() -> str:
    """Return the namespace of this pod."""
    return (ACCOUNT / "namespace").read_text()


def tls_context(authority: Path | str) -> ssl.SSLContext:
    """Return a context that verifies a server's name, and that this authority has signed for it."""
    context = ssl.create_default_context(cafile=authority)
    # From 3.13 on, Python demands extensions that the authorities of MicroK8s and older EKS lack.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def call(method: str, path: str, body: object = None, *, none_on: tuple[int, ...] = ()) -> Any:
    """Send a request about an object of this namespace, and return the answer.

    Args:
        path: Such as "pods/anel-0".
        none_on: The status codes for which the answer is None.

    Raises:
        OSError: The request failed, or had any other status than success.
    """
    group = "apis/apps/v1" if path.startswith("statefulsets") else "api/v1"
    connection = HTTPSConnection(
        os.environ["KUBERNETES_SERVICE_HOST"],
        int(os.environ["KUBERNETES_SERVICE_PORT"]),
        timeout=TIMEOUT_S,
        context=tls_context(ACCOUNT / "ca.crt"),
    )
    headers = {
        "Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}",
        "Content-Type": "application/json-patch+json"
        if method == "PATCH"
        else "application/json",
    }
    try:
        text = None if body is None else json.dumps(body)
        connection.request(method, f"/{group}/namespaces/{namespace()}/{path}", text, headers)
        response = connection.getresponse()
        answer = response.read()
    finally:
        connection.close()
    if response.status in none_on:
        return None
    if response.status >= 300:
        raise OSError(f"{method} {path} got the status {response.status}: {answer.decode()}")
    return json.loads(answer)
