"""Read objects on the node over one connection, because each kubectl takes 0.2 CPU seconds.

Tests poll for minutes. Any other kind, and any failed request, is left to kubectl.
"""

import json
import ssl
from base64 import b64decode
from contextlib import suppress
from functools import cache
from tempfile import NamedTemporaryFile

import httpx
from sluice_base.network import accept_legacy_certificates

from support.kube.sluice_kinds import CLUSTER_WIDE, PLURALS
from support.resources import PROCESS_RESOURCES
from support.stack.image_pod import Object, kubectl

_GROUPS = {
    "events": "/api/v1",
    "jobs": "/apis/batch/v1",
    **dict.fromkeys(set(PLURALS) - CLUSTER_WIDE, "/apis/sluice.dev/v1alpha1"),
}


def get_object(kind: str, namespace: str, name: str) -> Object:
    """Return what `kubectl get KIND NAME -o json` prints."""
    found = _request(f"{kind}s", namespace, f"/{name}")
    if found is None:
        return json.loads(kubectl("get", kind, name, "-n", namespace, "-o", "json"))
    found["metadata"].pop("managedFields", None)
    return found


def list_objects(plural: str, namespace: str, fields: str = "") -> list[Object]:
    """Return the objects that match a field selector, oldest first."""
    found = _request(plural, namespace, fieldSelector=fields) or json.loads(
        kubectl("get", plural, "-n", namespace, f"--field-selector={fields}", "-o", "json")
    )
    return sorted(found["items"], key=lambda one: one["metadata"]["creationTimestamp"])


def _request(plural: str, namespace: str, suffix: str = "", **query: str) -> Object | None:
    if group := _GROUPS.get(plural):
        with suppress(httpx.HTTPError):
            path = f"{group}/namespaces/{namespace}/{plural}{suffix}"
            return _connect().get(path, params=query).raise_for_status().json()
    return None


@cache
def _connect() -> httpx.Client:
    config = json.loads(kubectl("config", "view", "--raw", "--flatten", "--minify", "-o", "json"))
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    authority = b64decode(cluster["certificate-authority-data"]).decode()
    context = accept_legacy_certificates(ssl.create_default_context(cadata=authority))
    with NamedTemporaryFile(buffering=0) as file:
        parts = (b64decode(user[f"client-{part}-data"]) for part in ("certificate", "key"))
        file.write(b"\n".join(parts))
        context.load_cert_chain(file.name)
    client = httpx.Client(base_url=cluster["server"], verify=context, trust_env=False)
    return PROCESS_RESOURCES.enter_context(client)
