"""Selects between the checks of a cluster and the tests of its models."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path

from sluice.services.doctor.diagnosis import diagnose
from sluice.services.doctor.group import Group
from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice.services.doctor.suggested_commands import SuggestedCommands
from sluice.services.installation.target import Target


def diagnose_with_models(
    commands: SuggestedCommands,
    groups: Collection[Group],
    wait_seconds: float | None,
    target: Target,
    workspace: Path,
    images: Sequence[str],
) -> tuple[CheckResult, ...]:
    """Run `diagnose`, and test the target's models if their group or an image is specified."""
    if Group.MODELS not in groups and not images:
        found = diagnose(commands, groups, wait_seconds)
        return found if groups else _report_untested(found)
    from sluice.services.upgrade.models import ModelScope, check_models  # noqa: PLC0415 - slow to import

    others = [one for one in groups if one is not Group.MODELS]
    needs_cluster = bool(others) or wait_seconds is not None
    if needs_cluster or images or target.traits.runs_pods:
        target = replace(target, namespace=commands.namespace)
    found = diagnose(commands, [*others, Group.MODELS], wait_seconds) if needs_cluster else ()
    return (*found, *check_models(ModelScope(target=target, workspace=workspace, images=images)))


def _report_untested(found: tuple[CheckResult, ...]) -> tuple[CheckResult, ...]:
    """Keep a clean result from being mistaken for a test of the models."""
    local = "in local mode, test the models with `sluice doctor --only models`"
    if [one.object for one in found] == ["kubeconfig"]:
        return (replace(found[0], message=f"{found[0].message}; {local}"),)
    message = f"no model was tested; before an upgrade, add --image NEW_SERVING_IMAGE, or {local}"
    return (*found, CheckResult(Group.MODELS, "models", CheckStatus.NOT_ASKED, message))
