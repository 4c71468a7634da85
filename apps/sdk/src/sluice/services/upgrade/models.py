"""Tests the models that serve or can return, with a new installation or image. Changes nothing."""

import shlex
import shutil
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from sluice_base.masking import hide_passwords
from sluice_base.text import Text
from sluice_components.predict.model import choose_revision
from sluice_components.serving_test.runtime import find_serving_python
from sluice_core.types import Revision
from sluice_kube.resources import Object, name_of
from sluice_operator.controller.restore import parse_status
from sluice_operator.rollout.rules.actions import find_previous_stable
from sluice_package.trial import Trial, run_trial

from sluice.services.doctor.group import Group
from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.messages.notices import inform
from sluice.services.messages.usage import check_usage
from sluice.services.packages.loading import open_package
from sluice.services.predict.settings import ModelSettings

_result = partial(CheckResult, Group.MODELS)
_CONTAINER = (
    *("run", "--rm", "--interactive", "--network=none", "--read-only", "--tmpfs=/tmp"),
    *("--cap-drop=ALL", "--security-opt=no-new-privileges", "--entrypoint=python", "--"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelScope:
    """The installation whose models are tested, and what runs them."""

    target: Target
    workspace: Path
    images: Sequence[str] = ()
    """`IMAGE`, or `NAME=IMAGE` for the revisions that require the environment `NAME`."""


def check_models(scope: ModelScope) -> Iterator[CheckResult]:
    """Yield a result for each revision. A model that cannot be tested is a failure."""
    commands, target = _build_commands(scope), scope.target
    installation = choose_installation(target)
    try:
        deployments = installation.list_deployments()
    except KNOWN_ERRORS as error:
        yield _result(
            "models", CheckStatus.FAILURE, format_message(error), target.format_command("doctor")
        )
        return
    if not deployments:
        message = f"there is no deployment in {', '.join(target.selectors.values())}"
        yield _result(
            "models", CheckStatus.FAILURE, message, target.format_command("rollout", "list")
        )
    workspace = installation.find_workspace(scope.workspace)
    for body in deployments:
        for revision, role in _list_revisions(body).items():
            subject = f"{name_of(body)}: {role} {hide_passwords(revision.uri)}"
            if revision.server:
                yield _result(subject, CheckStatus.NOT_ASKED, "it runs in your own server")
                continue
            name = next((one.partition("@")[0] for one in revision.requirements if "@" in one), "")
            if scope.images and name not in commands:
                why = f"an upgrade does not change its image; to test it, add --image {name}=IMAGE"
                yield _result(subject, CheckStatus.NOT_ASKED, why)
                continue
            inform(f"testing {subject}")
            uri = choose_revision({"name": revision.name, "uri": revision.uri}, body["status"]).uri
            model = ModelSettings(
                place=target,
                model=uri if "/" in uri else f"./{uri}",
                workspace=workspace,
                digest=revision.digest,
            )
            command = commands.get(name, commands[""])
            yield _check(subject, model, command, scope)


def _build_commands(scope: ModelScope) -> Mapping[str, Sequence[str]]:
    """Return the command that starts Python for each environment. The default's name is empty."""
    if not scope.images and not scope.target.traits.runs_pods:
        return {"": [str(find_serving_python())]}
    images = dict(one.rpartition("=")[::2] for one in scope.images)
    program = shutil.which("docker") or shutil.which("podman") or ""
    check_usage(
        {
            Text("specify the new serving image with {--image}"): "" not in images,
            Text("{--image} is empty, or is repeated without NAME="): not all(images.values())
            or len(images) < len(scope.images),
            Text("{--image} requires Docker or Podman on this machine"): not program,
        }
    )
    return {name: [program, *_CONTAINER, image] for name, image in images.items()}


def _list_revisions(body: Object) -> dict[Revision, str]:
    status = parse_status(body)
    roles = (
        (status.stable, "stable"),
        (status.candidate, "candidate"),
        (status.previous, "undo target"),
        (find_previous_stable(status), "undo target"),
        (status.standby, "standby"),
        (status.anchor, "anchor"),
    )
    found: dict[Revision, str] = {}
    for revision, role in roles:
        if revision:
            found.setdefault(revision, role)
    return found


def _check(
    subject: str, model: ModelSettings, command: Sequence[str], scope: ModelScope
) -> CheckResult:
    try:
        with open_package(model) as (_, package):
            trial = run_trial(command, package)
    except KNOWN_ERRORS as error:
        return _report(subject, Trial(problem=format_message(error), has_run=False), model, scope)
    if scope.images and not trial.has_run:  # the package is intact, so the container may not start
        return _result(
            subject, CheckStatus.FAILURE, trial.problem, shlex.join([*command, "--version"])
        )
    return _report(subject, trial, model, scope)


def _report(subject: str, trial: Trial, model: ModelSettings, scope: ModelScope) -> CheckResult:
    verb = ["image", "--to", "environment"] if scope.images else ["create"]
    words = ["environment", *verb] if trial.has_run else ["package", "verify"]
    where = ["-w", str(model.workspace)]
    if model.workspace.resolve() == DEFAULT_WORKSPACE.resolve():
        where = []
    place = scope.target if trial.has_run or scope.target.traits.runs_pods else Target()
    step = place.format_command(*words, hide_passwords(model.model), *where)
    if trial.problem:
        return _result(subject, CheckStatus.FAILURE, trial.problem, step)
    if trial.warning:
        return _result(subject, CheckStatus.WARNING, trial.warning, step)
    result = "passes its self-check" if trial.is_verified else "runs with its original libraries"
    return _result(
        subject, CheckStatus.OK, result + (trial.environment and f" in {trial.environment}")
    )
