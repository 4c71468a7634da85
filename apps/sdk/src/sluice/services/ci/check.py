"""Trains a project on a CI runner, against the champion of a registry that it only reads."""

import os
import shutil
from pathlib import Path

from sluice_components.errors import AcceptanceError
from sluice_components.evaluation_report import Comparison
from sluice_pipelines.errors import PipelineFailedError
from sluice_pipelines.git import find_author
from sluice_pipelines.module_runner import fork_module_runner

from sluice.services.ci.report import DATA_FILE, TEXT_FILE, CheckReport, write_report
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.messages.notices import inform
from sluice.services.messages.text import hide_passwords
from sluice.services.training.local import train_locally

HTML_FILE = "report.html"
UNKNOWN_AUTHOR = "sluice-ci"


def check_project(
    file: Path, workspace: Path, target: Target, folder: Path, table: str = ""
) -> CheckReport:
    """Validate the data, train and compare. Write the report to `folder`, also after a failure.

    Raises:
        ProjectError: The project is invalid.
        PipelineFailedError: A step failed, or the model was refused.
        AcceptanceError: The backtest, on `table` if there is one, proved harm.
    """
    for name in (DATA_FILE, TEXT_FILE, HTML_FILE):
        (folder / name).unlink(missing_ok=True)
    champion = None
    try:
        with fork_module_runner() as runner:  # before any thread starts
            champion = _fetch_champion(file, workspace, target)
            data = train_locally(file, workspace, runner, trainer=_find_trainer(file)).data
    except KNOWN_ERRORS as error:
        write_report(CheckReport(passed=False, error=_explain(error), champion=champion), folder)
        raise
    compared = Comparison.model_validate(data["champion"]) if "champion" in data else None
    if compared and compared.champion and not champion:
        champion = "in the workspace"
    report = CheckReport(
        passed=True,
        champion=champion,
        comparison=compared.describe() if compared else "",
        **{key: data[key] for key in ("digest", "rows", "metrics", "baseline", "warnings")},
    )
    from sluice.services.ci.backtest import add_backtest  # noqa: PLC0415 - only after the fork

    report = add_backtest(report, file, workspace, target, table)
    write_report(report, folder)
    shutil.copyfile(data["report"], folder / HTML_FILE)
    if not report.passed:
        raise AcceptanceError(report.backtest[0], code="BacktestHarm")
    return report


def _find_trainer(file: Path) -> str:
    """Return the author of the commit, because the login name of a runner identifies no person."""
    return os.environ.get("SLUICE_ACTOR") or find_author(file.parent) or UNKNOWN_AUTHOR


def _explain(error: BaseException) -> str:
    if isinstance(error, PipelineFailedError):  # its log stays on the runner
        return hide_passwords(f"{error.step}: {error.reason}")
    return format_message(error)


def _fetch_champion(file: Path, workspace: Path, target: Target) -> str | None:
    """Copy the champion into the workspace. See `CheckReport.champion` for the result."""
    from sluice_components.project.load import load_project  # noqa: PLC0415 - slow to import
    from sluice_components.register import stage  # noqa: PLC0415 - slow to import
    from sluice_components.registry import CHAMPION, set_champion, version_by_alias  # noqa: PLC0415
    from sluice_components.workspace import make_workspace  # noqa: PLC0415
    from sluice_pipelines.workspace import Workspace  # noqa: PLC0415

    from sluice.services.installation.registry import find_user_registry  # noqa: PLC0415
    from sluice.services.installation.registry_access import open_registry  # noqa: PLC0415

    project = load_project(file)
    named = find_user_registry() if target.traits.reads_local_files else None
    if project.champion is None or named == "":  # the workspace's registry needs no copy
        return None
    name, own = project.registered_name, Workspace(root=workspace.absolute())
    with open_registry(target, workspace, named) as registry:
        if (found := version_by_alias(registry.connect(), name, CHAMPION)) is None:
            return ""
        uri = f"models:/{name}/{found.version}"
        make_workspace(own.root)
        place = stage.RegistryLocation(
            tracking_uri=own.tracking_uri, name=name, alias="", artifacts=str(own.artifacts)
        )
        with registry.open_package(uri) as package:
            set_champion(own.tracking_uri, name, stage.copy_version(package.folder, place).version)
        inform(f"copied the champion {uri} from {registry.place}")
    return uri
