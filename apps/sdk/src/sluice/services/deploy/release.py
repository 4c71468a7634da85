"""Deploys one model: creates its ModelDeployment, or changes the model of an existing one."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from threading import Lock
from typing import Any, Final

from sluice_base.text import Text
from sluice_components.deploy.stage import ModelVersion as RunVersion
from sluice_components.deploy.stage import describe_ended_rollout, describe_later_version
from sluice_components.errors import RegistrationError
from sluice_components.project.yaml_document import parse_value
from sluice_components.register.audit import build_registration_event
from sluice_components.register.signatures import copy_signatures, read_signatures
from sluice_components.register.stage import RegistryLocation, copy_version
from sluice_core.api.defaults import apply_defaults
from sluice_core.api.gate import Labels
from sluice_core.api.load import Documents, parse_documents
from sluice_core.api.server import get_model_uri
from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import ModelNotFoundError, SpecError
from sluice_core.types import REGISTRY_PREFIX
from sluice_kube.errors import ConflictError
from sluice_kube.resources import MODEL_DEPLOYMENT, Object
from sluice_operator.registry.uri import format_version, parse_alias, parse_version
from sluice_operator.rollout.batches import needs_requests
from sluice_operator.rollout.quality import find_quality_gates
from sluice_package.package import ModelPackage

from sluice.errors import RolloutError
from sluice.services.approvals.attach import attach_to_deployments
from sluice.services.audit_log.events import forward_training, submit_event
from sluice.services.defaults import ALIAS
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.governance_objects import is_governed
from sluice.services.installation.model_version import ModelVersion
from sluice.services.installation.registry import Registry
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice.services.messages.notices import inform, warn
from sluice.services.own_server.options import Server
from sluice.services.policy.deployment_file import (
    build_default_gate,
    build_spec,
    check_batch_option,
    draft_replicas,
    inspect_cluster,
    report_draft,
)
from sluice.services.policy.label_options import is_same_declaration
from sluice.services.project import require_name
from sluice.services.rollouts.status import open_rollouts
from sluice.services.rollouts.waiting import (
    Model,
    find_first_attempt,
    list_revisions,
    list_stable_revisions,
)
from sluice.services.stages.origin import read_subject_indexes, store_subject_indexes

_ATTEMPTS: Final = 10
_DEPLOYING: Final = Lock()
"""Two threads must not both find a deployment missing and create it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployRequest:
    """A model, and how to deploy it."""

    model: ModelVersion | str
    name: str
    """The name of the deployment. If it is empty, the model's name is used."""
    has_labels: bool
    policy: Mapping[str, Any]
    """Fields of the spec that replace the default or current ones. None removes a field."""
    labels: Labels | None = None
    """How labels arrive, for the default policy of a new deployment."""
    is_batch: bool = False
    is_from_run: bool = False
    """Whether an automatic run trained the model. It then never replaces a later version."""
    annotate: Callable[[Object, Model], Mapping[str, str]] = lambda _body, _model: {}
    """Returns annotations to write with the spec, for the current object and the exact model."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Release:
    """A model that the installation can load."""

    uri: str
    """The URI for the spec, which may be an alias."""
    model: Model
    open_package: Callable[[], AbstractContextManager[ModelPackage]]
    must_pin: bool = False
    """Whether a GovernancePolicy requires the digest in the spec."""


class _Place:
    """An installation. Its registry is opened on first use, because a URL does not need it."""

    def __init__(self, target: Target, workspace: Path, resources: ExitStack) -> None:
        self.target, self.rollouts = target, open_rollouts(target)
        self._workspace, self._resources = workspace, resources

    @cached_property
    def registry(self) -> Registry:
        return self._resources.enter_context(open_registry(self.target, self._workspace, None))


def deploy_model(target: Target, workspace: Path, request: DeployRequest) -> tuple[str, Model]:
    """Deploy a model, and return the deployment's name and the exact model.

    In local mode, this starts Sluice if necessary.

    Raises:
        SpecError: The request is invalid, or the model is in another workspace or cluster.
        ModelNotFoundError: The model is not registered.
        RegistrationError: The registry has another package under the model's URI.
    """
    name = choose_name(request)
    _check_policy(request)
    if target.traits.reads_local_files:
        _check_origin(workspace, request.model)
    choose_installation(target).check_workspace(workspace)
    with _DEPLOYING, ExitStack() as resources:
        place = _Place(target, workspace, resources)
        body = place.rollouts.cluster.get(MODEL_DEPLOYMENT, place.rollouts.namespace, name)
        release = _prepare(place, request.model)
        if is_governed(place.rollouts, body or {"spec": request.policy}):
            release = _pin(release, body or {})
        if body:
            _update(
                target,
                name,
                request,
                release.model,
                partial(_replace_package, place, release, request),
            )
        else:
            _create(place, name, release, request)
    if release.must_pin:
        attach_to_deployments(target, [name], workspace)
    choose_installation(target).ensure_running(workspace)
    return name, replace(release.model, first_attempt=find_first_attempt(body or {}, release.model))


def deploy_server(target: Target, workspace: Path, request: DeployRequest, server: Server) -> Model:
    """Create the deployment of a user's own server, or roll out its next version."""
    from sluice.services.own_server.draft import redraft_model  # noqa: PLC0415 - slow to import
    from sluice.services.own_server.manifest import format_manifest  # noqa: PLC0415 - slow to import

    name, rollouts, installation = (
        choose_name(request),
        open_rollouts(target),
        choose_installation(target),
    )
    _check_policy(request)
    installation.check_workspace(workspace)
    with _DEPLOYING:
        if body := rollouts.cluster.get(MODEL_DEPLOYMENT, rollouts.namespace, name):
            fields = redraft_model(target, name, server, body)
            _update(target, name, request, Model(uri=get_model_uri(fields)), lambda _: fields)
        else:
            text = format_manifest(
                target,
                name,
                server,
                has_labels=request.has_labels,
                labels=request.labels,
                is_batch=request.is_batch,
            )
            spec = _merge_spec(parse_value(text)["spec"], request.policy)
            wanted = _parse({"name": name}, spec)
            installation.apply(wanted, source="policy", base=Path.cwd(), on_applied=inform)
        model = Model(uri=get_model_uri(rollouts.find(name)["spec"]["model"]))
    installation.ensure_running(workspace)
    return replace(model, first_attempt=find_first_attempt(body or {}, model))


def _check_policy(request: DeployRequest) -> None:
    fields = request.policy.get("model") or {}
    if not isinstance(fields, Mapping) or {"uri", "digest"} & fields.keys():
        raise SpecError(
            "`policy` must not specify model.uri or model.digest",
            hint="pass the model as the first argument",
            code="ConflictingArguments",
        )
    if request.labels and "gates" in request.policy:
        raise SpecError(
            "`label_maturity` applies only to default gates",
            hint="set `labels` on a gate in `policy`",
            code="ConflictingArguments",
        )


def choose_name(request: DeployRequest) -> str:
    """Return the name of the deployment."""
    uri = str(request.model)
    named = parse_version(uri) or parse_alias(uri)
    if named is None and (uri.startswith(REGISTRY_PREFIX) or "://" not in uri):
        raise SpecError(
            f"{uri}: invalid model URI",
            hint="use models:/NAME/NUMBER, models:/NAME@ALIAS, or the URL of a package, such as"
            " file:///FOLDER",
            code="InvalidModelUri",
        )
    if not (name := request.name or (named.name if named else "")):
        raise SpecError(
            "a model outside the registry has no name", hint="pass `name`", code="MissingArgument"
        )
    require_name(name)
    return name


def _check_origin(workspace: Path, model: ModelVersion | str) -> None:
    if isinstance(model, ModelVersion) and model.workspace is None:
        raise SpecError(
            f"{model} is registered in a cluster, but this client uses local mode",
            hint="use Client(namespace=...)",
            code="ModelInCluster",
        )
    own = model.workspace if isinstance(model, ModelVersion) else None
    if own and own.resolve() != workspace.resolve():
        raise SpecError(
            f"{model} is registered in the workspace {own}, but this client uses {workspace}",
            hint=f"use Client(workspace={str(own)!r})",
            code="WorkspaceMismatch",
        )


def _prepare(place: _Place, model: ModelVersion | str) -> _Release:
    """Resolve a model to a version in the registry, after copying a local one to a cluster."""
    if isinstance(model, str) and not model.startswith(REGISTRY_PREFIX):
        opener = partial(_open_location, model, place)
        return _Release(uri=model, model=Model(uri=model), open_package=opener)
    registry = place.registry
    uri, digest = (model, "") if isinstance(model, str) else (model.uri, model.digest)
    needs_copy = not place.target.traits.reads_local_files
    if isinstance(model, ModelVersion) and model.workspace and needs_copy:
        uri = _publish(model, model.workspace, registry)
    found = registry.find_version(uri)
    _check_digest(registry, uri, found.digest, digest)
    exact = Model(uri=format_version(found.name, found.version), digest=found.digest)
    return _Release(uri=uri, model=exact, open_package=partial(registry.open_package, exact.uri))


def _pin(release: _Release, body: Object) -> _Release:
    if not release.model.digest:
        try:
            with release.open_package() as package:
                release = replace(release, model=replace(release.model, digest=package.digest))
        except KNOWN_ERRORS:  # a rollback must work without access to the package
            if not any(map(release.model.matches, list_stable_revisions(body))):
                raise
    return replace(release, must_pin=True)


@contextmanager
def _open_location(uri: str, place: _Place) -> Iterator[ModelPackage]:
    from sluice_components.predict.job import ModelChoice  # noqa: PLC0415 - slow to import
    from sluice_components.predict.model import open_model  # noqa: PLC0415 - slow to import

    with open_model(ModelChoice(uri=uri), place.registry.uri) as (_, package):
        yield package


def _publish(model: ModelVersion, workspace: Path, registry: Registry) -> str:
    """Copy a local version to a cluster's registry, and return its URI there."""
    with open_registry(Target(), workspace, None) as own, own.open_package(model.uri) as package:
        _check_digest(own, model.uri, package.digest, model.digest)
        place = RegistryLocation(tracking_uri=registry.uri, name=model.name, alias="")
        copied = copy_version(package.folder, place)
        forward_training(registry.target, workspace, package.digest)
        event = build_registration_event(package, copied, "", is_copy=True)
        submit_event(registry.target, event)
        signatures = read_signatures(own.find_version(model.uri).source, own.uri)
        copy_signatures(signatures, copied, registry.uri)
        store_subject_indexes(registry, read_subject_indexes(own, package))
    uri = format_version(copied.name, copied.version)
    with registry.open_package(uri) as stored:  # verifies the files that model servers will load
        _check_digest(registry, uri, stored.digest, model.digest)
    inform(f"published {model} as {uri} in {registry.place}")
    return uri


def _check_digest(registry: Registry, uri: str, found: str, expected: str) -> None:
    if expected not in {"", found}:
        raise RegistrationError(
            f"{registry.place}: {uri} is another model there, with the digest {found or 'unknown'}"
            f" instead of {expected}",
            hint="train the model again, or pass the URI to deploy that one",
            code="DigestMismatch",
        )


def _create(place: _Place, name: str, release: _Release, request: DeployRequest) -> None:
    check_batch_option(is_batch=request.is_batch, has_labels=request.has_labels)
    target = place.target
    needs_token = "access" not in request.policy and inspect_cluster(place.registry.installation)[1]
    spec: Object = {}
    if not {"strategy", "gates"} <= request.policy.keys():
        with release.open_package() as package:
            gate = build_default_gate(
                package,
                has_labels=request.has_labels,
                labels=request.labels,
                may_take_days=not request.is_batch and "strategy" not in request.policy,
            )
        if "gates" in request.policy:  # the default steps must not await gates that it lacks
            gate = replace(gate, companions=())
        else:
            report_draft(target, name, gate, request.labels)
        spec = build_spec(gate, has_labels=request.has_labels, is_batch=request.is_batch)
    spec = {**spec, "access": {"tokens": {}}} if needs_token else spec
    # With the digest, a version number that a recreated registry reuses is another revision.
    digest = "" if parse_alias(release.uri) else release.model.digest
    model: dict[str, Any] = {"uri": release.uri, "digest": digest or None}
    if not request.policy.get("autoscaling"):
        model["replicas"] = draft_replicas(target, is_batch=request.is_batch)
    spec = _merge_spec({**spec, "model": model}, request.policy)
    wanted = _parse({"name": name, "annotations": request.annotate({}, release.model)}, spec)
    announce = (lambda one: inform(f"{one} created")) if target.traits.is_shared else lambda _: None
    choose_installation(target).apply(wanted, source="policy", base=Path.cwd(), on_applied=announce)
    if needs_token:
        hint = format_hint(target, "token", "create", name, "CLIENT")
        warn(
            Text(
                "{} requires a token, because the cluster's gateway may require one; run {}",
                name,
                hint,
            )
        )


def _update(
    target: Target,
    name: str,
    request: DeployRequest,
    exact: Model,
    build_model: Callable[[Object], Object],
) -> None:
    rollouts = open_rollouts(target)

    def write() -> None:
        body = rollouts.find(name)
        if "deletionTimestamp" in body["metadata"]:
            raise SpecError(
                f"{name} is still being deleted",
                hint="deploy it again once it is gone",
                code="ObjectBeingDeleted",
            )
        spec = _merge_spec({**body["spec"], "model": build_model(body)}, request.policy)
        metadata = body["metadata"]
        if added := request.annotate(body, exact):
            metadata = metadata | {"annotations": {**metadata.get("annotations", {}), **added}}
        kept = {key: metadata.get(key) for key in ("name", "labels", "annotations")}
        wanted = _parse(kept, spec)
        choose_installation(target).replace_spec(wanted, {"metadata": metadata, "spec": spec})
        before = get_model_uri(body["spec"]["model"])
        if parse_alias(before) and get_model_uri(spec["model"]) != before:
            warn(f"{name} no longer follows {before}; to follow it again, deploy that URI")
        if ended := describe_ended_rollout(body, exact.uri):
            inform(f"{name}: {ended}")
        _warn_about_kept_policy(name, wanted.deployments[0].spec, request)

    for _ in range(_ATTEMPTS - 1):
        with suppress(ConflictError):  # the operator also writes to the object
            write()
            return
    write()


def _warn_about_kept_policy(name: str, spec: Spec, request: DeployRequest) -> None:
    if not request.has_labels and find_quality_gates(spec):
        warn(f"{name} keeps its policy, which needs labels; to change it, pass `policy`")
    if request.is_batch and needs_requests(apply_defaults(spec)):
        warn(f"{name} keeps its policy, which needs online requests; to change it, pass `policy`")
    declared = (gate.labels for gate in spec.gates if gate.labels)
    if request.labels and not any(is_same_declaration(one, request.labels) for one in declared):
        warn(
            f"{name} keeps its policy, so `label_maturity` and `label_default` have no effect; to"
            " change the `labels` of its gates, pass `policy`"
        )


def _require_latest_run(place: _Place, uri: str, body: Object) -> None:
    """Fail for the version of an outdated run. A later run that reuses it has moved the alias."""
    own = parse_version(uri)
    assert own is not None
    kept = describe_later_version(body, RunVersion(name=own.name, number=own.version, digest=""))
    if not kept:
        return
    with suppress(ModelNotFoundError):
        if place.registry.find_version(f"models:/{own.name}@{ALIAS}").version == own.version:
            return
    raise RolloutError(
        kept.removesuffix("."), hint="to deploy it anyway, pass its URI", code="Superseded"
    )


def _replace_package(
    place: _Place, release: _Release, request: DeployRequest, body: Object
) -> Object:
    if "uri" not in body["spec"]["model"]:
        raise SpecError(
            f"{body['metadata']['name']} is for a server of your own, not for a model package",
            hint="deploy the package under another name",
            code="ConflictingArguments",
        )
    if request.is_from_run:
        _require_latest_run(place, release.model.uri, body)
    model = _choose_model(place, body, release)
    return {**body["spec"]["model"], "uri": model.uri, "digest": model.digest or None}


def _choose_model(place: _Place, body: Object, release: _Release) -> Model:
    """Return the URI and the digest for the spec of an existing deployment."""
    current = body["spec"]["model"]
    if parse_alias(release.uri):
        return Model(uri=release.uri)
    if parse_alias(current["uri"]) and parse_version(release.uri) and not current.get("digest"):
        with suppress(ModelNotFoundError):
            found = place.registry.find_version(current["uri"])
            if format_version(found.name, found.version) == release.model.uri:
                return Model(uri=current["uri"])
    # The digest is part of a revision's identity. A model that is serving or was rolled back must
    # keep its revision, or it would be rolled out again.
    known = (one for one in list_revisions(body) if release.model.matches(one))
    if release.must_pin:  # any other revision without a digest could never be approved
        stable = {one["name"] for one in list_stable_revisions(body)}
        known = (one for one in known if one.get("digest") or one["name"] in stable)
    if (revision := next(known, None)) is not None:
        return Model(uri=release.uri, digest=revision.get("digest", ""))
    # A digest that the owner did not specify would block the owner's next change of the URI.
    return release.model if current.get("digest") or release.must_pin else Model(uri=release.uri)


def _merge_spec(spec: Object, policy: Mapping[str, Any]) -> Object:
    merged = {key: value for key, value in {**spec, **policy}.items() if value is not None}
    fields = {**spec["model"], **(policy.get("model") or {})}
    return merged | {"model": {key: value for key, value in fields.items() if value is not None}}


def _parse(metadata: Object, spec: Object) -> Documents:
    kind = {"apiVersion": MODEL_DEPLOYMENT.api_version, "kind": MODEL_DEPLOYMENT.kind}
    metadata = {key: value for key, value in metadata.items() if value}
    return parse_documents([{**kind, "metadata": metadata, "spec": spec}])
