"""Checks what the release needs: matching images, storage, and the Secrets that Pods require."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from sluice_base.version import VERSION

from sluice.services.doctor.images import NAME_PREFIX, parse_image_name, parse_image_tag
from sluice.services.doctor.installation import POD, Doctor, list_containers, list_images
from sluice.services.doctor.reader import Body, UnknownError

CLASSES, CLAIMS = "storage.k8s.io/v1/storageclasses", "v1/persistentvolumeclaims"
DEFAULT_ANNOTATION = "storageclass.kubernetes.io/is-default-class"
DEFAULT_CLASS = "storageclass"
"""The subject of the check for a default StorageClass."""
ANY_KEY = "KEY"
"""A placeholder for the keys of a Secret that is used as a whole."""


def check_versions(doctor: Doctor) -> None:
    """Check that all Sluice images have the same version as this CLI."""
    with doctor.check("images") as it:
        images = {
            f"{one['kind'].lower()} {one.name}": image
            for one in doctor.list_workloads() + doctor.list_model_servers()
            for image in list_images(one)
            if parse_image_name(image).startswith(NAME_PREFIX)
        }
        if not images:
            it.absent(f"no workload in release {doctor.release} runs a Sluice image")
        tags = set(map(parse_image_tag, images.values())) - {""}
        for subject, image in images.items():
            one, tag = doctor.about(subject), parse_image_tag(image)
            if not tag:
                one.skip(f"{image} is pinned by digest, so its version is unknown")
            elif tag == VERSION:
                one.ok(image)
            elif others := ", ".join(sorted(tags - {tag})):
                message = f"runs {image}, but other workloads in the release run version {others}"
                one.fail(message, doctor.upgrade())
            else:
                one.warn(
                    f"runs {image}, but this CLI is version {VERSION}: upgrade the release, or use"
                    " the matching CLI version",
                    doctor.upgrade(),
                )


def check_storage(doctor: Doctor) -> None:
    """Check the StorageClasses, PersistentVolumeClaims and Secrets."""
    _check_default_class(doctor)
    with doctor.check("persistentvolumeclaims"):
        for claim in doctor.list_all(CLAIMS, doctor.selector):
            step = doctor.commands.describe("persistentvolumeclaim", claim.name)
            it = doctor.about(f"persistentvolumeclaim {claim.name}", step)
            if _get_phase(claim) == "Bound":
                it.ok(f"bound, {claim.find('status.capacity.storage', 'size unknown')}")
            else:
                it.fail(f"{_get_phase(claim)}: {_explain_unbound(doctor, claim)}")
    with doctor.check("secrets"):
        workloads = doctor.list_workloads() + doctor.list_model_servers()
        with doctor.check("secrets of cronjobs"):
            jobs = doctor.list_all("batch/v1/cronjobs", doctor.selector)
            workloads += (Body(one.find("spec.jobTemplate")) for one in jobs)
        _check_secrets(doctor, workloads)


def _check_default_class(doctor: Doctor) -> None:
    """Check that there is a default StorageClass for claims that specify none."""
    with doctor.check(DEFAULT_CLASS, doctor.commands.get_cluster_scoped("storageclass")) as it:
        for one in doctor.list_all(CLASSES, namespace=""):
            if one.annotations.get(DEFAULT_ANNOTATION) == "true":
                return doctor.about(f"storageclass {one.name}").ok("the default StorageClass")
        claims = doctor.list_known(CLAIMS, doctor.selector)
        if names := ", ".join(one.name for one in claims if _waits_for_default_class(one)):
            return it.fail(
                f"there is no default StorageClass for {names}; mark one as the default, or set"
                " global.storageClass"
            )
        return it.warn("there is no default StorageClass, so every claim must specify one")


def _waits_for_default_class(claim: Body) -> bool:
    """Return whether a claim is pending and specifies no StorageClass."""
    return _get_phase(claim) == "Pending" and not claim.find("spec.storageClassName")


def _get_phase(claim: Body) -> str:
    return str(claim.find("status.phase", "Pending"))


def _explain_unbound(doctor: Doctor, claim: Body) -> str:
    if _get_phase(claim) == "Lost":
        return f"its volume {claim.find('spec.volumeName', '')} no longer exists"
    if not (name := claim.find("spec.storageClassName")):
        return "it specifies no StorageClass, and no default was assigned"
    with suppress(UnknownError):
        if all(one.name != name for one in doctor.list_all(CLASSES, namespace="")):
            return f"there is no StorageClass {name}"
    return (
        f"StorageClass {name} has not provisioned a volume, or is waiting for a Pod that uses the"
        " claim"
    )


def _check_secrets(doctor: Doctor, workloads: list[Body]) -> None:
    """Check that the Secrets that Pods need in order to start exist, without reading their data."""
    needed = dict.fromkeys(pair for one in workloads for pair in _list_secret_keys(one))
    for name in sorted({secret for secret, _ in needed}):
        keys = [key for secret, key in needed if secret == name and key != ANY_KEY] or [ANY_KEY]
        with doctor.check(f"secret {name}", doctor.commands.secret(name, keys)) as it:
            if doctor.get("v1/secrets", name, metadata=True) is None:
                named = f"key{'s' * (len(keys) > 1)} {', '.join(map(repr, keys))}"
                it.fail(f"not found, but the release's Pods require its {named}")
            else:
                it.ok("exists")


def _list_secret_keys(workload: Body) -> Iterator[tuple[str, str]]:
    """Yield the name and key of each Secret that is not optional."""
    sources: list[Any] = []
    for container in list_containers(workload.find(POD)):
        sources += (Body(one).find("valueFrom.secretKeyRef") for one in container.find("env", ()))
        sources += (one.get("secretRef") for one in container.find("envFrom", ()))
    for volume in map(Body, workload.find(f"{POD}.volumes", ())):
        sources += (one.get("secret") for one in (volume, *volume.find("projected.sources", ())))
    for source in sources:
        if source and not source.get("optional"):
            for item in source.get("items") or [source]:
                yield source.get("secretName") or source["name"], item.get("key", ANY_KEY)
