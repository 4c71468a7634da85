"""Checks that Sluice's CRDs match this version and that Seldon's CRDs are installed."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from sluice_core.api.backends import BackendType
from sluice_core.api.crd import RESOURCES, VERSION, build_definition
from sluice_kube.resources import SELDON_DEPLOYMENT, SELDON_EXPERIMENT, SELDON_MODEL, SELDON_SERVER

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation, collection_path
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory
from sluice.services.doctor.suggested_commands import SuggestedCommands

RESULT = ResultFactory(Group.KINDS)
COLLECTION = collection_path("apiextensions.k8s.io/v1", "customresourcedefinitions")
SELDON_2 = tuple(
    f"{kind.plural}.{kind.group}" for kind in (SELDON_MODEL, SELDON_EXPERIMENT, SELDON_SERVER)
)
SELDON_1 = f"{SELDON_DEPLOYMENT.plural}.{SELDON_DEPLOYMENT.group}"
HELM_RELEASE = "meta.helm.sh/release-name"
HELM_NAMESPACE = "meta.helm.sh/release-namespace"
DESCRIPTIONS = re.compile(rf"(?<!\.properties)\.description$|^{VERSION}\.additionalPrinterColumns")
"""Matches documentation-only paths in a CRD, but not a field that is named `description`."""
DEFAULT_BACKEND = re.compile(r"\.backend\.(default\.type|properties\.type\.default): 'Kubernetes' ")
"""Matches the differences that the chart makes in an installation without Seldon."""
MAX_SHOWN = 60
"""The maximum number of characters shown of a differing value."""
Found = Plain | Unknown | None
BEING_DELETED = (
    "the CRD is being deleted and accepts no new objects;"
    ' see "If deleting hangs" in docs/get-started/install.md'
)


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check Sluice's CRDs, then Seldon's."""
    for resource in RESOURCES:
        wanted = build_definition(resource)
        name = wanted["metadata"]["name"]
        yield check_crd(wanted, _read_crd(installation, name), installation)
    if installation.backend == BackendType.KUBERNETES:
        return
    seldon = {name: _read_crd(installation, name) for name in (*SELDON_2, SELDON_1)}
    yield from check_seldon_crds(seldon, installation.commands)


def check_crd(wanted: Plain, seen: Found, installation: Installation) -> CheckResult:
    """Check that a CRD is served, is stored and matches this version of Sluice."""
    name = wanted["metadata"]["name"]
    subject = f"customresourcedefinition {name}"
    if isinstance(seen, Unknown):
        return RESULT.unknown(subject, seen, installation.commands)
    if seen is None:
        return RESULT.failure(subject, "not installed", installation.install_command)
    if problem := not_served_reason(seen):
        step = installation.commands.describe_cluster_scoped("customresourcedefinition", name)
        return RESULT.failure(subject, problem, step)
    return check_crd_version(
        subject, _find_version(wanted), _find_version(seen), update_command(seen, installation)
    )


def check_crd_version(subject: str, wanted: Plain, seen: Plain, step: str) -> CheckResult:
    """Compare a CRD with this version of Sluice, and report the first difference."""
    every = find_differences(wanted, seen, VERSION)
    found = [place for place in every if not DEFAULT_BACKEND.search(place)]
    matter = [place for place in found if not _is_description(place)]
    if matter:
        message = f"the CRD is from another version of Sluice; first difference at {matter[0]}"
        return RESULT.failure(subject, message, step)
    if found:
        message = (
            "the CRD is from another version of Sluice, but only its descriptions differ; first"
            f" difference at {found[0]}"
        )
        return RESULT.warning(subject, message, step)
    return RESULT.ok(subject, f"{VERSION} is served and stored, and matches this version of Sluice")


def update_command(seen: Plain, installation: Installation) -> str:
    """Return the command that updates a CRD, through the Helm release that owns it, if any."""
    annotations = seen["metadata"].get("annotations") or {}
    if HELM_RELEASE not in annotations:
        return installation.commands.apply_crds()
    owner = replace(
        installation.commands,
        release=annotations[HELM_RELEASE],
        namespace=annotations.get(HELM_NAMESPACE, installation.namespace),
    )
    if owner == installation.commands:
        return installation.upgrade()
    return owner.upgrade(installation.chart)


def not_served_reason(seen: Plain) -> str:
    """Return why an installed CRD is unusable, or an empty string if it is usable."""
    if seen["metadata"].get("deletionTimestamp"):
        return BEING_DELETED
    states = {c["type"]: c for c in seen.get("status", {}).get("conditions") or ()}
    for name in ("NamesAccepted", "Established"):
        state = states.get(name, {})
        if state.get("status") != "True":
            return (
                f"{name} is {state.get('status', 'unknown')}: {state.get('message', 'no reason')}"
            )
    version = _find_version(seen)
    if not version.get("served") or not version.get("storage"):
        return f"{VERSION} is not the version that is served and stored"
    return ""


def find_differences(wanted: Any, seen: Any, place: str) -> Iterator[str]:
    """Yield the path and description of each difference, in the key order of `wanted`."""
    if isinstance(wanted, Mapping) and isinstance(seen, Mapping):
        for key in (*wanted, *(key for key in seen if key not in wanted)):
            inner = f"{place}.{key}"
            if key not in seen:
                yield f"{inner}: missing in the cluster"
            elif key not in wanted:
                yield f"{inner}: only in the cluster"
            else:
                yield from find_differences(wanted[key], seen[key], inner)
    elif isinstance(wanted, list) and isinstance(seen, list) and len(wanted) == len(seen):
        for number, (mine, theirs) in enumerate(zip(wanted, seen, strict=True)):
            yield from find_differences(mine, theirs, f"{place}[{number}]")
    elif wanted != seen:
        yield f"{place}: {_shorten(seen)} in the cluster, expected {_shorten(wanted)}"


def check_seldon_crds(
    seen: Mapping[str, Found], commands: SuggestedCommands
) -> Iterator[CheckResult]:
    """Check that all CRDs of Seldon Core 2 or of Seldon Core 1 are installed."""
    unknown = next((one for one in seen.values() if isinstance(one, Unknown)), None)
    if unknown is not None:
        yield RESULT.unknown("Seldon's kinds", unknown, commands)
        return
    missing = [name for name in SELDON_2 if seen[name] is None]
    if len(missing) < len(SELDON_2):
        yield from (_missing_crd(name, commands) for name in missing)
    elif seen[SELDON_1] is None:
        yield _missing_crd(SELDON_2[0], commands, "neither Seldon Core 2 nor 1 is installed")
    else:
        yield RESULT.not_installed("Seldon Core 2", "Seldon Core 1 is installed instead")
    for name in (*SELDON_2, SELDON_1):
        if seen[name] is not None:
            yield RESULT.ok(f"customresourcedefinition {name}", "installed")


def _missing_crd(
    name: str, commands: SuggestedCommands, message: str = "not installed"
) -> CheckResult:
    step = commands.install_seldon("seldon-core-v2-crds")
    return RESULT.failure(f"customresourcedefinition {name}", message, step)


def _read_crd(installation: Installation, name: str) -> Found:
    return installation.reader.one(f"{COLLECTION}/{name}")


def _find_version(definition: Plain) -> Plain:
    versions: list[Plain] = definition["spec"]["versions"]
    return next((version for version in versions if version["name"] == VERSION), {})


def _is_description(place: str) -> bool:
    return DESCRIPTIONS.search(place.partition(":")[0]) is not None


def _shorten(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= MAX_SHOWN else f"{text[:MAX_SHOWN]}..."
