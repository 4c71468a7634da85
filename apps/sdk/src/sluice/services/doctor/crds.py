"""Checks that Sluice's CRDs match this version and that Seldon's CRDs are installed."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from sluice_core.api.backends import BackendType
from sluice_core.api.crd import RESOURCES, VERSION, build_definition
from sluice_kube.resources import SELDON_DEPLOYMENT, SELDON_EXPERIMENT, SELDON_MODEL, SELDON_SERVER

from sluice.services.doctor.installation import Check, Doctor
from sluice.services.doctor.reader import Body, Plain

CRDS = "apiextensions.k8s.io/v1/customresourcedefinitions"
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
BEING_DELETED = (
    "the CRD is being deleted and accepts no new objects;"
    ' see "If deleting hangs" in docs/get-started/install.md'
)


def check_crds(doctor: Doctor) -> None:
    """Check that Sluice's CRDs are served and match this version, then check Seldon's."""
    for wanted in map(Body, map(build_definition, RESOURCES)):
        step = doctor.commands.describe_cluster_scoped("customresourcedefinition", wanted.name)
        with doctor.check(f"customresourcedefinition {wanted.name}", step) as it:
            if (seen := doctor.get(CRDS, wanted.name, "")) is None:
                it.fail("not installed", doctor.install_command)
            elif problem := _explain_not_served(seen):
                it.fail(problem)
            else:
                _compare(it, wanted, seen)
    if doctor.backend != BackendType.KUBERNETES:
        with doctor.check("Seldon's kinds"):
            _check_seldon_crds(doctor)


def list_changes(wanted: Plain, seen: Plain) -> list[str]:
    """Return the differences between two versions of a CRD, except those that the chart makes."""
    every = find_differences(wanted, seen, VERSION)
    return [place for place in every if not DEFAULT_BACKEND.search(place)]


def _compare(it: Check, wanted: Body, seen: Body) -> None:
    """Compare a CRD with this version of Sluice, and report the first difference."""
    found = list_changes(_find_version(wanted), _find_version(seen))
    if not found:
        it.ok(f"{VERSION} is served and stored, and matches this version of Sluice")
        return
    matter = [place for place in found if not DESCRIPTIONS.search(place.partition(":")[0])]
    limit = "" if matter else ", but only its descriptions differ"
    it.fail(
        f"the CRD is from another version of Sluice{limit}; first difference at"
        f" {(matter or found)[0]}",
        _suggest_update(it.doctor, seen.annotations),
        is_minor=not matter,
    )


def _suggest_update(doctor: Doctor, annotations: Mapping[str, str]) -> str:
    """Return the command that updates a CRD, through the Helm release that owns it, if any."""
    if HELM_RELEASE not in annotations:
        return doctor.commands.apply_crds()
    namespace = annotations.get(HELM_NAMESPACE, doctor.namespace)
    owner = replace(doctor.commands, release=annotations[HELM_RELEASE], namespace=namespace)
    return doctor.upgrade() if owner == doctor.commands else owner.upgrade(doctor.chart)


def _explain_not_served(seen: Body) -> str:
    """Return why an installed CRD is unusable, or an empty string if it is usable."""
    if seen.find("metadata.deletionTimestamp"):
        return BEING_DELETED
    for name in ("NamesAccepted", "Established"):
        state = seen.condition(name)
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


def _check_seldon_crds(doctor: Doctor) -> None:
    """Check that all CRDs of Seldon Core 2 or of Seldon Core 1 are installed."""
    installed = [name for name in (*SELDON_2, SELDON_1) if doctor.get(CRDS, name, "") is not None]
    missing = [name for name in SELDON_2 if name not in installed]
    step = doctor.commands.install_seldon("seldon-core-v2-crds")
    if installed == [SELDON_1]:
        doctor.about("Seldon Core 2").absent("Seldon Core 1 is installed instead")
    else:
        message = "not installed" if installed else "neither Seldon Core 2 nor 1 is installed"
        for name in missing if installed else missing[:1]:
            doctor.about(f"customresourcedefinition {name}").fail(message, step)
    for name in installed:
        doctor.about(f"customresourcedefinition {name}").ok("installed")


def _find_version(definition: Plain) -> Plain:
    versions: list[Plain] = definition["spec"]["versions"]
    return next((version for version in versions if version["name"] == VERSION), {})


def _shorten(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= MAX_SHOWN else f"{text[:MAX_SHOWN]}..."
