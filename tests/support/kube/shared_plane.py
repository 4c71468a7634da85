"""One control plane per test process, which test modules borrow in turn.

Whatever a borrower created is deleted when it returns the control plane. Sluice's own CRDs stay,
because compiling their validation rules is the slowest part of the setup.
"""

import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import httpx

from support.eventually import eventually
from support.kube.control_plane import ControlPlane
from support.kube.control_plane_namespace import DEFINITIONS, delete_object, get_when_ready
from support.resources import PROCESS_RESOURCES
from support.tiers import require_integration

_SYSTEM_MANAGERS = ("kube-apiserver", "api-priority-and-fairness")
_NAMESPACES = "/api/v1/namespaces"
_HANDLED_ELSEWHERE = ("customresourcedefinitions", "namespaces", "servicecidrs", "ipaddresses")
"""The first two are deleted last. The API server needs the others to give Services an address."""
_idle: list[ControlPlane] = []


@contextmanager
def borrow_control_plane(*, bare: bool = False) -> Iterator[ControlPlane]:
    """Lend this process's control plane, or start another one if it is in use.

    Args:
        bare: Delete Sluice's CRDs first, for tests in which Helm installs them.
    """
    require_integration("the API server")
    plane = _idle.pop() if _idle else _start()
    plane.resume()
    if bare:
        with plane.client() as client:
            _delete_definitions(client, keep_ours=False)
    plane.forget_requests()
    try:
        yield plane
    finally:
        _reset(plane)
        plane.suspend()
        _idle.append(plane)


def _start() -> ControlPlane:
    # not below pytest's temporary folder, which is kept: etcd's files are large
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="sluice-control-plane-"))
        plane = ControlPlane.start(Path(folder))
        stack.callback(plane.stop)
        PROCESS_RESOURCES.push(stack.pop_all())
    return plane


def _reset(plane: ControlPlane) -> None:
    with plane.client() as client:
        # admission policies go first, since they may forbid deleting other objects
        collections = sorted(_list_collections(client), key=lambda one: "admission" not in one[0])
        for group, plural in collections:
            if plural not in _HANDLED_ELSEWHERE:
                eventually(lambda g=group, p=plural: _delete_objects(client, g, p) == 0)
        _delete_definitions(client, keep_ours=True)
        for namespace in _list_created(client, _NAMESPACES):
            path = f"{_NAMESPACES}/{namespace['metadata']['name']}"
            client.delete(path)
            finalized = client.get(path).json() | {"spec": {"finalizers": []}}
            client.put(f"{path}/finalize", json=finalized).raise_for_status()


def _list_collections(client: httpx.Client) -> Iterator[tuple[str, str]]:
    """Yield the API group's path and the plural of every kind that can be deleted."""
    groups = client.get("/apis").raise_for_status().json()["groups"]
    for path in (
        "/api/v1",
        *(f"/apis/{one['preferredVersion']['groupVersion']}" for one in groups),
    ):
        for resource in client.get(path).json().get("resources", ()):
            if {"list", "delete"} <= set(resource["verbs"]):
                yield path, resource["name"]


def _list_created(client: httpx.Client, path: str) -> list[Any]:
    """List the objects that tests created, without those of the API server itself."""
    listed = get_when_ready(client, path)
    if listed.status_code == httpx.codes.NOT_FOUND:
        return []  # its CRD has just been deleted
    return [one for one in listed.raise_for_status().json()["items"] if not _is_builtin(one)]


def _is_builtin(body: Any) -> bool:
    managers = [one["manager"] for one in body["metadata"].get("managedFields", ())]
    return bool(managers) and all(name.startswith(_SYSTEM_MANAGERS) for name in managers)


def _delete_objects(client: httpx.Client, group: str, plural: str) -> int:
    """Delete what tests created of one kind, and return how many objects there were."""
    found = [one["metadata"] for one in _list_created(client, f"{group}/{plural}")]
    for metadata in found:
        scope = f"/namespaces/{metadata['namespace']}" if "namespace" in metadata else ""
        delete_object(client, f"{group}{scope}/{plural}/{metadata['name']}")
    return len(found)


def _delete_definitions(client: httpx.Client, *, keep_ours: bool) -> None:
    def is_kept(definition: Any) -> bool:
        by_helm = "meta.helm.sh/release-name" in definition["metadata"].get("annotations", {})
        return keep_ours and definition["spec"]["group"] == "sluice.dev" and not by_helm

    def list_unwanted() -> list[str]:
        found = _list_created(client, DEFINITIONS)
        return [one["metadata"]["name"] for one in found if not is_kept(one)]

    for name in list_unwanted():
        client.delete(f"{DEFINITIONS}/{name}")
    eventually(lambda: not list_unwanted(), within=30, every=0.2)
