"""Checks that storage is available and that the Secrets that Pods require exist."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import (
    Installation,
    Listed,
    collection_path,
    get_pod_spec,
    list_containers,
)
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory
from sluice.services.doctor.suggested_commands import SuggestedCommands

RESULT = ResultFactory(Group.STORAGE)
CLASSES_PATH = collection_path("storage.k8s.io/v1", "storageclasses")
DEFAULT_ANNOTATION = "storageclass.kubernetes.io/is-default-class"
DEFAULT_CLASS: Final = "storageclass"
"""The subject of the check for a default StorageClass."""
ANY_KEY: Final = "KEY"
"""A placeholder for the keys of a Secret that is used as a whole."""


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the StorageClasses, PersistentVolumeClaims and Secrets."""
    classes = installation.reader.listed(CLASSES_PATH)
    claims = installation.listed("v1", "persistentvolumeclaims", installation.selector)
    yield check_storage_classes(classes, claims, installation.commands)
    yield from check_claims(claims, classes, installation.commands)
    if isinstance(installation.workloads, Unknown):
        yield RESULT.unknown("secrets", installation.workloads, installation.commands)
        return
    workloads = [*installation.workloads, *installation.model_servers]
    if isinstance(jobs := installation.job_templates, Unknown):
        yield RESULT.unknown("secrets of cronjobs", jobs, installation.commands)
    else:
        workloads += jobs
    for name, keys in sorted(find_required_secrets(workloads).items()):
        found = installation.reader.one(
            f"{collection_path('v1', 'secrets', installation.namespace)}/{name}", metadata=True
        )
        yield check_secret(name, keys, found, installation.commands)


def check_storage_classes(
    classes: Listed, claims: Listed, commands: SuggestedCommands
) -> CheckResult:
    """Check that there is a default StorageClass for claims that specify none."""
    subject = DEFAULT_CLASS
    if isinstance(classes, Unknown):
        return RESULT.unknown(subject, classes, commands)
    defaults = [one["metadata"]["name"] for one in classes if _is_default(one)]
    if defaults:
        return RESULT.ok(f"{subject} {defaults[0]}", "the default StorageClass")
    waiting = (
        []
        if isinstance(claims, Unknown)
        else [one for one in claims if waits_for_default_class(one)]
    )
    if waiting:
        names = ", ".join(one["metadata"]["name"] for one in waiting)
        message = (
            f"there is no default StorageClass for {names}; mark one as the default, or set"
            " global.storageClass"
        )
        return RESULT.failure(subject, message, commands.get_cluster_scoped("storageclass"))
    message = "there is no default StorageClass, so every claim must specify one"
    return RESULT.warning(subject, message, commands.get_cluster_scoped("storageclass"))


def waits_for_default_class(claim: Plain) -> bool:
    """Return whether a claim is pending and specifies no StorageClass."""
    return _phase(claim) == "Pending" and not claim["spec"].get("storageClassName")


def check_claims(
    claims: Listed, classes: Listed, commands: SuggestedCommands
) -> Iterator[CheckResult]:
    """Check that each claim of the release is bound."""
    if isinstance(claims, Unknown):
        yield RESULT.unknown("persistentvolumeclaims", claims, commands)
        return
    known = None if isinstance(classes, Unknown) else {one["metadata"]["name"] for one in classes}
    for claim in claims:
        name = claim["metadata"]["name"]
        subject = f"persistentvolumeclaim {name}"
        if _phase(claim) == "Bound":
            yield RESULT.ok(subject, f"bound, {_size(claim)}")
        else:
            step = commands.describe("persistentvolumeclaim", name)
            yield RESULT.failure(subject, f"{_phase(claim)}: {_why_unbound(claim, known)}", step)


def find_required_secrets(workloads: Iterable[Plain]) -> dict[str, list[str]]:
    """Return the Secrets that Pods need in order to start, with the keys that they read."""
    found: dict[str, list[str]] = {}
    for workload in workloads:
        for name, key in _secret_references(get_pod_spec(workload)):
            found[name] = list(dict.fromkeys((*found.get(name, ()), key)))
    return {name: [k for k in keys if k != ANY_KEY] or keys for name, keys in found.items()}


def check_secret(
    name: str, keys: list[str], found: Plain | Unknown | None, commands: SuggestedCommands
) -> CheckResult:
    """Check that a Secret exists, without reading its data."""
    subject = f"secret {name}"
    if isinstance(found, Unknown):
        return RESULT.unknown(subject, found, commands)
    if found is None:
        named = f"key{'s' * (len(keys) > 1)} {', '.join(map(repr, keys))}"
        message = f"not found, but the release's Pods require its {named}"
        return RESULT.failure(subject, message, commands.secret(name, keys))
    return RESULT.ok(subject, "exists")


def _secret_references(pod: Plain) -> Iterator[tuple[str, str]]:
    for container in list_containers(pod):
        for variable in container.get("env") or ():
            reference = (variable.get("valueFrom") or {}).get("secretKeyRef")
            if reference and not reference.get("optional"):
                yield reference["name"], reference["key"]
        for source in container.get("envFrom") or ():
            reference = source.get("secretRef")
            if reference and not reference.get("optional"):
                yield reference["name"], ANY_KEY
    for volume in pod.get("volumes") or ():
        parts = [volume, *(volume.get("projected") or {}).get("sources", ())]
        for part in (part for part in parts if _is_required(part.get("secret"))):
            yield from _list_mounted_keys(part["secret"])


def _is_required(source: Any) -> bool:
    return bool(source) and not source.get("optional")


def _list_mounted_keys(source: Plain) -> Iterator[tuple[str, str]]:
    for item in source.get("items") or [{"key": ANY_KEY}]:
        yield source.get("secretName") or source["name"], item["key"]


def _why_unbound(claim: Plain, known: set[str] | None) -> str:
    name = claim["spec"].get("storageClassName")
    if _phase(claim) == "Lost":
        return f"its volume {claim['spec'].get('volumeName', '')} no longer exists"
    if not name:
        return "it specifies no StorageClass, and no default was assigned"
    if known is not None and name not in known:
        return f"there is no StorageClass {name}"
    return (
        f"StorageClass {name} has not provisioned a volume, or is waiting for a Pod that uses the"
        " claim"
    )


def _phase(claim: Plain) -> str:
    return str((claim.get("status") or {}).get("phase", "Pending"))


def _size(claim: Plain) -> str:
    return str((claim["status"].get("capacity") or {}).get("storage", "size unknown"))


def _is_default(one: Plain) -> bool:
    return (one["metadata"].get("annotations") or {}).get(DEFAULT_ANNOTATION) == "true"
