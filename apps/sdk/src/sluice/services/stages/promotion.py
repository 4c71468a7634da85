"""Promotes the stable model of a deployment to the next stage, pinned to its digest."""

import shutil
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import yaml
from sluice_base.text import Phrase, Text
from sluice_components.predict.model import choose_stable
from sluice_components.register.audit import build_registration_event
from sluice_components.register.signatures import copy_signatures
from sluice_components.register.stage import RegistryLocation, copy_version
from sluice_components.registry_address import find_local_path
from sluice_core.api.attestation import AttestationSpec, AttestationType
from sluice_core.api.load import load_documents, parse, parse_documents
from sluice_core.api.server import get_model_uri
from sluice_core.api.status import StableState
from sluice_core.errors import SpecError
from sluice_core.signing.stage import parse_statement, require_passed
from sluice_kube.errors import ConflictError, ForbiddenError
from sluice_kube.resources import MODEL_DEPLOYMENT, Object
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.registry.uri import format_version, parse_alias, parse_version
from sluice_package.atomic_write import write_text_atomically
from sluice_package.package import ModelPackage

from sluice.services.approvals.attestations import (
    attest_package,
    build_object,
    open_stored,
    submit_to,
)
from sluice.services.audit_log.events import submit_event
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn
from sluice.services.messages.usage import check_usage
from sluice.services.rollouts.status import open_rollouts
from sluice.services.stages.origin import (
    forward_trainers,
    read_subject_indexes,
    store_subject_indexes,
)
from sluice.services.stages.statements import (
    Expectation,
    StageStatement,
    find_policy,
    find_requirement,
    read_statement,
    verify_statement,
)

_ATTEMPTS: Final = 10
_SITE_FIELDS: Final = ("stream", "retraining")
"""Fields that a copy of a spec must not have, because it would act on the other stage's data."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """An installation, and the workspace that holds its registry in local mode."""

    target: Target
    workspace: Path


@dataclass(frozen=True, slots=True, kw_only=True)
class PromotionRequest:
    """What to promote, and where to. `sluice stage promote --help` describes each field."""

    name: str
    source: Site
    destination: Site | None
    to_file: Path | None = None
    manifest: Path | None = None
    digest: str = ""

    def __post_init__(self) -> None:
        options = Phrase(
            cli="--to-context, --to-namespace, --to-kubeconfig, --to-home or --to-file",
            python="`to` or `to_file`",
        )
        check_usage({Text("specify {}", options): not (self.destination or self.to_file)})


@dataclass(frozen=True, slots=True, kw_only=True)
class Promotion:
    """A model that was submitted to the next stage, where it still needs its approvals and gates.

    Attributes:
        deployment: The name of the deployment.
        model: The URI of the model in the next stage.
        destination: The installation that was changed, or the file that was written.
        attestations: The names of the ModelAttestations.
        statement: The result of the stage that the model comes from.
    """

    deployment: str
    model: str
    destination: str
    attestations: tuple[str, ...]
    statement: StageStatement

    def to_dict(self) -> dict[str, Any]:
        """Return the result as plain values."""
        return {
            "deployment": self.deployment,
            "model": self.model,
            "digest": self.statement.digest,
            "destination": self.destination,
            "attestations": list(self.attestations),
            "statement": self.statement.to_dict(),
        }


def promote_model(request: PromotionRequest) -> Promotion:
    """Copy the package and its evidence, and then change the model of the next stage's deployment.

    Raises:
        SigningError: The statement does not qualify the model. Nothing is changed in that case.
        SpecError: There is no statement, or no spec for the next stage.
    """
    name, site = request.name, request.destination
    if site:
        _check_site(site)
    source = open_rollouts(request.source.target)
    body = source.find(name)
    stable = choose_stable(body)
    if request.digest not in {"", stable.digest}:
        raise SpecError(
            f"{name}: the stable model has the digest {stable.digest or 'none'}, not"
            f" {request.digest}",
            hint=Text("wait for its rollout, or correct {--digest}"),
            code="DigestMismatch",
        )
    statement = read_statement(source, name, stable.digest)
    signed = parse_statement(statement.text)
    require_passed(signed.claim, datetime.now(UTC), replaces=False)
    _warn_if_lapsed(name, body)
    rollouts = open_rollouts(site.target) if site else None
    current = rollouts.cluster.get(MODEL_DEPLOYMENT, rollouts.namespace, name) if rollouts else None
    document = _choose_document(request, body, current)
    if rollouts:
        statement = _check_destination(rollouts, statement, document, current)
    uri, evidence = _copy_package(request, stable.uri, stable.digest)
    if site:  # before the spec, so that no approval is counted without them
        forward_trainers(request.source.target, request.source.workspace, site.target, signed)
    stage = AttestationSpec(
        digest=stable.digest, type=AttestationType.STAGE, content=statement.text
    )
    evidence.append(stage)
    document = _pin(document, uri, stable.digest)
    if request.to_file:
        names = _write_file(request.to_file, document, evidence)
    else:
        assert site is not None
        assert rollouts is not None
        names = submit_to(site.target, evidence)
        _apply(request, site.target, rollouts, document)
    return Promotion(
        deployment=name,
        model=get_model_uri(document["spec"]["model"]),
        destination=str(request.to_file or (rollouts and rollouts.place)),
        attestations=tuple(names),
        statement=statement,
    )


def _check_site(site: Site) -> None:
    """Refuse a mistyped path, because a new state directory has no policy that checks anything."""
    installation = choose_installation(site.target)
    if not installation.exists():
        raise SpecError(
            f"{site.target.home}: the destination's state directory does not exist",
            hint=Text(
                "check the path, or create it by applying its GovernancePolicy with"
                " {sluice apply --home}"
            ),
            code="DestinationNotFound",
        )
    installation.check_workspace(site.workspace)


def _warn_if_lapsed(name: str, source: Object) -> None:
    """Report what the statement does not contain, and the next stage therefore cannot see."""
    assessed = (source["status"].get("governance") or {}).get("stable") or {}
    if assessed.get("state") == StableState.LAPSED:
        warn(
            f"{name}: the model is no longer approved in this stage, which its statement does not"
            f" show; inform the approvers of the next stage. {assessed['message']}"
        )


def _choose_document(request: PromotionRequest, source: Object, current: Object | None) -> Object:
    """Return the next stage's ModelDeployment: the given one, the existing one, or a copy."""
    if current and current["metadata"]["uid"] == source["metadata"]["uid"]:
        raise SpecError(
            f"{request.name}: the destination is the stage that the model comes from",
            hint="choose another one",
            code="SameStage",
        )
    written = request.to_file if request.to_file and request.to_file.exists() else None
    if file := request.manifest or written:
        return _read_document(file, request.name, is_replaced=file == request.to_file)
    if current is None:
        if named := [field for field in _SITE_FIELDS if source["spec"].get(field)]:
            raise SpecError(
                f"{request.name}: the next stage has no such deployment, and spec.{named[0]}"
                " cannot be copied to it",
                hint=Text("specify its ModelDeployment with {--file}"),
                code="MissingManifest",
            )
        warn(
            Text(
                "{}: copying the spec of this stage; to use another one, specify {--file}",
                request.name,
            )
        )
    metadata = {"name": request.name}
    if current:
        metadata |= {
            key: current["metadata"][key] for key in current["metadata"].keys() & {"labels"}
        }
    kind = {"apiVersion": MODEL_DEPLOYMENT.api_version, "kind": MODEL_DEPLOYMENT.kind}
    return {**kind, "metadata": metadata, "spec": (current or source)["spec"]}


def _read_document(file: Path, name: str, *, is_replaced: bool) -> Object:
    found = load_documents(file)
    own = [one for one in found.deployments if one.metadata.name == name]
    if not own:
        raise SpecError(
            f"{file}: the file has no ModelDeployment {name}",
            hint="choose another file",
            code="DeploymentNotFound",
            params={"deployment": name},
        )
    kinds = [one["kind"] for one in yaml.safe_load_all(file.read_bytes()) if one]
    if len(kinds) - kinds.count("ModelAttestation") > 1:
        fate = "would be removed" if is_replaced else "would not be promoted"
        raise SpecError(
            f"{file}: the objects other than the ModelDeployment {name} {fate}",
            hint="move them to another file",
            code="MultipleDocuments",
        )
    return own[0].model_dump(mode="json", by_alias=True, exclude_none=True, exclude_unset=True)


def _check_destination(
    rollouts: Rollouts, statement: StageStatement, document: Object, current: Object | None
) -> StageStatement:
    """Refuse a statement that the destination's operator would refuse."""
    try:
        policy = find_policy(rollouts)
    except ForbiddenError:
        warn("you cannot read GovernancePolicies, so only the operator will verify the statement")
        return statement
    needed = find_requirement(policy, parse(document).spec) if policy else None
    if policy is None or needed is None:
        warn(f"{rollouts.place} does not require a stage statement, so none was verified")
        return statement
    stable = ((current or {}).get("status") or {}).get("stable") or {}
    expected = Expectation(
        keys=policy.spec.keys,
        stage=needed.name,
        min_soak=needed.min_soak,
        digest=statement.digest,
        replaces=bool(stable) and stable.get("digest") != statement.digest,
    )
    return verify_statement(statement.text, expected)


def _copy_package(
    request: PromotionRequest, uri: str, digest: str
) -> tuple[str, list[AttestationSpec]]:
    """Return the model's URI in the destination, and the attestations of its package."""
    source, site, named = request.source, request.destination, parse_version(uri)
    origin = (
        source.target if find_local_path(uri) is None else Target()
    )  # a folder needs no cluster
    with TemporaryDirectory(prefix="sluice-promote-") as scratch:
        # Two registries are never open together, because their credentials are in the environment.
        with (
            open_registry(origin, source.workspace, None) as registry,
            open_stored(uri, registry, digest) as stored,
        ):
            signatures = stored.read_signatures()
            evidence = attest_package(stored.package, signatures)
            if site is None or named is None:
                return uri, evidence
            indexes = read_subject_indexes(registry, stored.package)
            folder = Path(shutil.copytree(stored.package.folder, Path(scratch, "package")))
        artifacts = choose_installation(site.target).prepare_registry(site.workspace)
        with open_registry(site.target, site.workspace, None) as registry:
            place = RegistryLocation(
                tracking_uri=registry.uri, name=named.name, alias="", artifacts=artifacts
            )
            copied = copy_version(folder, place)
            copy_signatures(signatures, copied, registry.uri)
            store_subject_indexes(registry, indexes, artifacts)
        event = build_registration_event(ModelPackage.open(folder), copied, "", is_copy=True)
        submit_event(site.target, event)
    return format_version(copied.name, copied.version), evidence


def _pin(document: Object, uri: str, digest: str) -> Object:
    model = document["spec"]["model"]
    if parse_alias(get_model_uri(model)):
        warn(f"the next stage is pinned to {uri}, and does not follow {model['uri']}")
    pinned = {**model, "uri": uri, "digest": digest}
    return {**document, "spec": {**document["spec"], "model": pinned}}


def _write_file(file: Path, document: Object, evidence: list[AttestationSpec]) -> list[str]:
    bodies = [build_object(one, document["metadata"].get("namespace", "")) for one in evidence]
    write_text_atomically(file, yaml.safe_dump_all([document, *bodies], sort_keys=False))
    return [body["metadata"]["name"] for body in bodies]


def _apply(request: PromotionRequest, target: Target, rollouts: Rollouts, document: Object) -> None:
    """Apply the document. Without --file, only the model of an existing deployment changes."""
    installation = choose_installation(target)

    def write() -> None:
        found = rollouts.cluster.get(MODEL_DEPLOYMENT, rollouts.namespace, request.name)
        if found and not request.manifest:
            installation.replace_model(found, document["spec"]["model"])
            return
        base = request.manifest.parent if request.manifest else Path.cwd()
        installation.apply(parse_documents([document]), source="--file", base=base)

    for _ in range(_ATTEMPTS - 1):
        with suppress(ConflictError):  # the operator also writes to the object
            write()
            return
    write()
