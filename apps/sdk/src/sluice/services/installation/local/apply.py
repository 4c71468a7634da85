"""Applies and deletes the objects of a state directory."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from sluice_base.errors import CodedError
from sluice_core.api.governance import GovernancePolicy
from sluice_core.api.load import Documents
from sluice_core.api.serving import Access
from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_core.api.validation.deployment import find_invalid_names
from sluice_core.controller.metadata import describe_author
from sluice_core.errors import SpecError
from sluice_core.user import find_user
from sluice_kube.resources import Kind
from sluice_operator.backend.local.model_servers import check_server
from sluice_operator.controller.restore import StatusFormatError, parse_status
from sluice_operator.controller.status import format_earlier_rejection
from sluice_operator.gateway.policy import UNDECLARED, normalize_oidc
from sluice_operator.local_mode.home import NAMESPACE, Home
from sluice_operator.local_mode.lock import lock_owner_pid

from sluice.services.installation.governance_objects import (
    check_records,
    create_record,
    delete_governance_object,
    warn_about_policies,
)
from sluice.services.installation.home import open_home
from sluice.services.installation.local.control import is_exposed, is_unattended
from sluice.services.installation.object_names import DEPLOYMENT, parse_object_name
from sluice.services.messages.notices import warn, warn_about_cluster


def apply_documents(wanted: Documents, folder: Path, base: Path) -> list[str]:
    """Apply objects, and return their names. Their relative paths start at `base`."""
    home = open_home(folder)
    resolved = tuple(
        _resolve_table(_resolve_project(one, base), base) for one in wanted.deployments
    )
    names = list(apply_all(home, replace(wanted, deployments=resolved)))
    for one in wanted.deployments:
        if rejection := _find_earlier_rejection(home, one):
            warn(f"no rollout starts: {rejection}")
        if one.spec.autoscaling is not None:
            warn(
                f"{one.metadata.name}: spec.autoscaling is ignored in local mode, where each"
                " revision has one replica; it takes effect in a cluster"
            )
    return names


def _find_earlier_rejection(home: Home, wanted: ModelDeployment) -> str:
    try:
        status = parse_status(home.rollouts.find(wanted.metadata.name))
    except StatusFormatError:  # the controller reports a damaged status
        return ""
    return format_earlier_rejection(wanted.spec, status)


def _resolve_project(wanted: ModelDeployment, base: Path) -> ModelDeployment:
    """Make `retraining.project` absolute, because the monitor runs in another directory.

    Raises:
        SpecError: There is no such project file.
    """
    if wanted.spec.retraining is None:
        return wanted
    retraining = wanted.spec.retraining.resolve_project(base)
    if retraining.project and not Path(retraining.project).is_file():
        raise SpecError(
            f"{wanted.metadata.name}: spec.retraining.project: {retraining.project} is not a file",
            hint="specify the project file, relative to the file that you apply",
            code="ProjectFileNotFound",
        )
    step = wanted.spec.strategy.backtest
    if retraining.project and step and not (step.source or wanted.spec.recording):
        _warn_without_reserve(Path(retraining.project))
    spec = wanted.spec.model_copy(update={"retraining": retraining})
    return wanted.model_copy(update={"spec": spec})


def _warn_without_reserve(file: Path) -> None:
    from sluice_components.project.load import load_project  # noqa: PLC0415 - slow to import

    with suppress(CodedError):  # retraining reports an invalid project
        if (project := load_project(file)).refit and not (project.reserve or project.time):
            warn(
                f"{file.name} refits on all rows, so retrained models have none for their backtest"
                " and wait for new labels; add `reserve: {share: 0.1}` to it"
            )


def _resolve_table(wanted: ModelDeployment, base: Path) -> ModelDeployment:
    """Make the path of a backtest's source absolute. It need not exist yet."""
    step = wanted.spec.strategy.backtest
    path = ((step and step.source) or "").removeprefix("sqlite:///")
    if not (step and path) or "://" in path or path.startswith("$"):
        return wanted
    source = str((base / Path(path).expanduser()).absolute())
    moved = {"backtest": step.model_copy(update={"source": source})}
    strategy = wanted.spec.strategy
    steps = tuple(one.model_copy(update=moved) if one.backtest else one for one in strategy.steps)
    spec = wanted.spec.model_copy(update={"strategy": strategy.model_copy(update={"steps": steps})})
    return wanted.model_copy(update={"spec": spec})


def apply_all(home: Home, wanted: Documents) -> Iterator[str]:
    """Store the objects in a file, deployments last, and yield their names.

    Raises:
        SpecError: A template is missing or invalid for a deployment that uses it, or a
            deployment's access policy cannot be enforced. Nothing is stored in that case.
    """
    warn_about_cluster(find_invalid_names(wanted.deployments, set(home.deployments())))
    for one in (*wanted.deployments, *_affected_deployments(home, wanted)):
        try:
            home.in_force(one.spec, wanted.gates)
            _check_mode(home, one)
            if one in wanted.deployments and not one.spec.is_external:
                _check_access(home, one.spec.access)
            if one in wanted.deployments and (server := one.spec.model.server):
                check_server(server, home.root)
        except SpecError as error:
            raise SpecError.wrap(error, f"{one.metadata.name}: ") from error
    check_records(home.objects, NAMESPACE, wanted.governance)
    yield from _apply_governance(home, wanted)
    for template in wanted.templates:
        home.save_template(template)
        yield f"{template.kind.lower()}/{template.metadata.name}"
    for deployment in wanted.deployments:
        home.apply(_add_author(deployment))
        yield f"{DEPLOYMENT}/{deployment.metadata.name}"


def _add_author(wanted: ModelDeployment) -> ModelDeployment:
    notes = (wanted.metadata.model_extra or {}).get("annotations") or {}
    notes = notes | describe_author(find_user(), wanted.spec.model.uri)
    metadata = wanted.metadata.model_copy(update={"annotations": notes})
    return wanted.model_copy(update={"metadata": metadata})


def _apply_governance(home: Home, wanted: Documents) -> Iterator[str]:
    for one in wanted.governance:
        if isinstance(one, GovernancePolicy):
            home.save_policy(one)
        else:
            home.create()
            create_record(home.objects, NAMESPACE, one)
        yield f"{one.kind.lower()}/{one.metadata.name}"
    if policies := [p.metadata.name for p in wanted.governance if isinstance(p, GovernancePolicy)]:
        warn_about_policies(home.objects, NAMESPACE, policies)


def _check_mode(home: Home, wanted: ModelDeployment) -> None:
    was_external = wanted.spec.is_external
    with suppress(CodedError):  # the deployment is new, or this repairs its file
        was_external = home.wanted(wanted.metadata.name).spec.is_external
    if was_external != wanted.spec.is_external:
        raise SpecError(
            "spec.backend.type cannot change to or from External",
            hint="use another name, or delete the deployment first",
            code="RuleViolation",
        )


def _check_access(home: Home, access: Access | None) -> None:
    if access is None and is_exposed(home):
        raise SpecError(*UNDECLARED.problems, code="AccessUndeclared")
    if access and access.oidc:
        normalize_oidc(access.oidc)


def _affected_deployments(home: Home, wanted: Documents) -> Iterator[ModelDeployment]:
    """Yield the other local deployments that use a template in the file."""
    given = {deployment.metadata.name for deployment in wanted.deployments}
    for name in home.deployments() if wanted.templates else ():
        other = home.wanted(name)
        borrows = any((ref.kind, ref.name) in wanted.gates for ref in other.spec.gate_templates)
        if name not in given and borrows:
            yield other


def delete_object(name: str, folder: Path) -> str:
    """Delete an object, and describe the result.

    Raises:
        SpecError: No object has that kind and name.
    """
    home = open_home(folder)
    kind, plain = parse_object_name(name)
    if isinstance(kind, Kind):
        return delete_governance_object(home.objects, NAMESPACE, kind, plain)
    if kind is None:
        home.delete(plain)
        # Running servers must be stopped first.
        if lock_owner_pid(home) is None and not is_unattended(folder):
            home.remove_deployment(plain)
            return f"{DEPLOYMENT}/{plain} deleted"
        return f"{DEPLOYMENT}/{plain} is being deleted"
    home.delete_template(kind, plain)
    return f"{kind.lower()}/{plain} deleted"
