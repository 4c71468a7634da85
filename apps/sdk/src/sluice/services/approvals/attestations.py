"""Builds the ModelAttestations of a package, and submits them to an installation."""

import hashlib
import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from sluice_base.masking import hide_passwords
from sluice_components.predict.job import ModelChoice
from sluice_components.predict.model import open_model
from sluice_components.register.signatures import read_signatures
from sluice_core.api.attestation import (
    MAX_CONTENT,
    AttestationSpec,
    AttestationType,
    ModelAttestation,
)
from sluice_core.errors import SpecError
from sluice_core.types import REGISTRY_PREFIX
from sluice_kube.resources import MODEL_ATTESTATION, Object
from sluice_operator.controller.rollouts import Rollouts
from sluice_package.digest import MANIFEST
from sluice_package.layout import LINEAGE, METRICS, OBJECTIVE
from sluice_package.package import ModelPackage

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.governance_objects import create_record
from sluice.services.installation.registry import Registry
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.rollouts.status import open_rollouts


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredPackage:
    """A verified package, and where it is stored."""

    uri: str
    """The exact version, or the location if the package is not registered."""
    source: str
    package: ModelPackage
    registry: str

    def read_signatures(self) -> list[str]:
        """Return the unverified signatures beside the package."""
        return read_signatures(self.source, self.registry)


@contextmanager
def open_stored(model: str, registry: Registry, digest: str = "") -> Iterator[StoredPackage]:
    """Open a registered version, a folder or a URL. A download is deleted on exit."""
    registry.check_source(model)
    source = model
    if model.startswith(REGISTRY_PREFIX):
        found = registry.find_version(model)
        model, source = f"models:/{found.name}/{found.version}", found.source
    with open_model(ModelChoice(uri=model, digest=digest), registry.uri) as (_, package):
        uri = hide_passwords(model)
        yield StoredPackage(uri=uri, source=source, package=package, registry=registry.uri)


def build_attestations(model: str, registry: Registry, digest: str = "") -> list[AttestationSpec]:
    """Return the Package attestation of a model, and one for each of its signatures.

    Raises:
        PackageError: The package is damaged, or does not have the digest.
        SpecError: Its evaluation does not fit into an object.
    """
    with open_stored(model, registry, digest) as stored:
        return attest_package(stored.package, stored.read_signatures())


def attest_package(package: ModelPackage, signatures: Iterable[str]) -> list[AttestationSpec]:
    """Return the attestations of an opened package."""
    texts = {
        path: package.read(path).decode()
        for path in (METRICS, LINEAGE, OBJECTIVE)
        if path in package.manifest.files
    }
    content = json.dumps({MANIFEST: package.manifest.model_dump_json(), **texts})
    if len(content) > MAX_CONTENT:
        raise SpecError(
            f"the package's evaluation has {len(content):,} characters, but a ModelAttestation"
            f" holds {MAX_CONTENT:,}",
            hint="train with fewer `slices` or classes",
            code="AttestationTooLarge",
        )
    return [
        AttestationSpec(digest=package.digest, type=AttestationType.PACKAGE, content=content),
        *(
            AttestationSpec(digest=package.digest, type=AttestationType.SIGNATURE, content=text)
            for text in signatures
            if 0 < len(text) <= MAX_CONTENT
        ),
    ]


def build_object(spec: AttestationSpec, namespace: str = "") -> Object:
    """Return a ModelAttestation that is named after its content."""
    content = hashlib.sha256(spec.content.encode()).hexdigest()
    name = f"{spec.digest.removeprefix('sha256:')[:12]}-{spec.type.lower()}-{content[:10]}"
    return {
        "apiVersion": MODEL_ATTESTATION.api_version,
        "kind": MODEL_ATTESTATION.kind,
        "metadata": {"name": name, **({"namespace": namespace} if namespace else {})},
        "spec": spec.to_dict(),
    }


def attest_model(
    target: Target, workspace: Path, model: str, digest: str = "", source: Target | None = None
) -> list[str]:
    """Submit the attestations of a model from `source` or the target, and return their names."""
    with open_registry(source or target, workspace) as registry:
        found = build_attestations(model, registry, digest)
    return submit_to(target, found)


def submit_to(target: Target, specs: Iterable[AttestationSpec]) -> list[str]:
    """Submit attestations to an installation, whose state directory may not exist yet."""
    choose_installation(target).create()
    return submit_attestations(open_rollouts(target), specs)


def submit_attestations(rollouts: Rollouts, specs: Iterable[AttestationSpec]) -> list[str]:
    """Create the attestations that do not exist yet, and return the names of all."""
    bodies = [build_object(spec, rollouts.namespace) for spec in specs]
    for body in bodies:
        create_record(rollouts.cluster, rollouts.namespace, ModelAttestation.model_validate(body))
    return [body["metadata"]["name"] for body in bodies]
