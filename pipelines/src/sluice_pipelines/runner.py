"""Run the training pipeline on this machine.

All files are in one workspace: `mlflow.db` and `artifacts/` (tracking and registry), `outputs/`
(step outputs), `cache/` and `logs/`.
"""

import contextlib
import os
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sluice_components.evaluation_report import Comparison, unpack_report
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.privacy.plan import INDEX_FILE
from sluice_components.project.config import Project
from sluice_components.quarantine import format_reasons, write_spreadsheet_of
from sluice_components.register.signatures import find_signing_key
from sluice_components.serving_report import ServingReport
from sluice_components.workspace import (
    lock_workspace,
    make_workspace,
    record_project_folder,
)
from sluice_core.user import find_user

from sluice_pipelines.cache import content_key
from sluice_pipelines.child_processes import stop_children_on_interrupt
from sluice_pipelines.git import find_commit
from sluice_pipelines.local_steps import SHORT_PAUSES, LocalSteps
from sluice_pipelines.module_runner import ModuleRunner, start_module_runner
from sluice_pipelines.orchestrator import FinishedRun, run_graph
from sluice_pipelines.progress import OnProgress
from sluice_pipelines.settings import ClusterSettings
from sluice_pipelines.train import training_graph
from sluice_pipelines.workspace import Workspace

__all__ = ["RowCounts", "TrainingResult", "Workspace", "build_result", "run_local"]


@dataclass(frozen=True, slots=True, kw_only=True)
class RowCounts:
    """Row counts for a source. `read` equals `kept` plus `quarantined` plus `filtered`."""

    read: int
    kept: int
    quarantined: int
    reasons: str
    """The most common quarantine reasons with counts and examples, or empty if there are none."""
    filtered: int = 0
    """The rows that own steps dropped before validation."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingResult:
    """A registered model and the results of its training run."""

    model_name: str
    version: str
    newest: str = ""
    """The model's highest version at registration. It is higher if the run reused a version."""
    run_id: str
    """The MLflow run ID."""
    digest: str
    source: str
    """The location of the registered package: a folder, or a URI that MLflow can download."""
    metrics: Mapping[str, float]
    """The hold-out metrics, starting with those used in acceptance rules."""
    artifacts: Mapping[str, Path]
    """`report` (HTML), `verdict` (Markdown), `quarantine`, `train` and `holdout` (Parquet).

    The table of each own step is included under its task name.
    """
    rows: RowCounts
    """The numbers of source rows that were read, kept and quarantined."""
    report: Path
    """The HTML report."""
    quarantine: Path
    """The quarantined rows with their reasons, as CSV."""
    seconds: Mapping[str, float]
    """Wall time per step; 0 for a step that was reused."""
    log: Path
    baseline: Mapping[str, float] = field(default_factory=dict)
    """The same metrics for a constant prediction."""
    warnings: tuple[str, ...] = ()
    """Findings about the sources and from the evaluation that do not block registration."""
    dropped: tuple[str, ...] = ()
    """Uninformative features that were dropped from the model."""
    compilation: str = ""
    """Whether the model was compiled to ONNX, or why not, in one sentence."""
    serving: ServingReport | None = None
    """What the serving test of this run measured, if the project has one."""
    refit_rows: int | None = None
    """The rows of the final fit. None if the evaluated model was registered."""
    champion: Comparison | None = None
    """The comparison with the champion, if the project has one."""
    built: Path | None = None
    """The package that this run built. A reused version has the evaluation of an earlier run."""
    signed_by: str = ""
    """The ID of the key with which this run signed the package, if it did."""

    @property
    def package_path(self) -> Path:
        """The path of the registered package, if it is in a local folder."""
        return Path(self.source)


def run_local(  # noqa: PLR0913 - all but the project are keyword-only, and half have defaults
    project: Project,
    *,
    base: Path,
    workspace: Path,
    on_progress: OnProgress = lambda _: None,
    runner: ModuleRunner | None = None,
    settings: ClusterSettings | None = None,
    commit: str = "",
    trainer: str = "",
    home: Path | None = None,
    pauses: Sequence[float] = SHORT_PAUSES,
) -> TrainingResult:
    """Train, evaluate, package and register; steps whose content is unchanged are reused.

    Args:
        project: What to train.
        base: Folder of the project file; its sources are relative to it.
        workspace: Folder for all outputs, created if it does not exist.
        on_progress: Called whenever a step changes.
        runner: Runs the steps. Starting one early gives it more time to import libraries.
        settings: Their `base`, `tracking_uri` and `artifacts` override the local ones.
        commit: The commit to record. Defaults to that of `base`.
        trainer: The name for the audit log. Defaults to the current user.
        home: A state directory whose erasure list applies in addition to the default ones.
        pauses: The seconds before each retry of a step whose source or registry is unavailable.

    Raises:
        PipelineFailedError: A step failed; nothing was registered.
        ProjectError: Another run is in progress in the workspace.
    """
    find_signing_key()  # an unusable key would otherwise fail only the last step
    place = Workspace(root=workspace.absolute())
    make_workspace(place.root)
    remote = settings or ClusterSettings()
    with lock_workspace(place.root), keep_snapshots(place.root):
        if project.views and not remote.base:
            record_project_folder(place.root, project.name, base)
        ledgers = _list_ledgers(base, place, home) if project.has_subjects else ()
        graph = training_graph(project, content_key(project, remote.base or base), ledgers=ledgers)
        parameters = {
            "base": remote.base or str(base.absolute()),
            "tracking_uri": remote.tracking_uri or place.tracking_uri,
            "artifacts": remote.artifacts if remote.tracking_uri else str(place.artifacts),
            "commit": commit or find_commit(base),
            "trainer": trainer or find_user(unknown=""),
        }
        with _use_or_start(runner) as used:
            with (
                stop_children_on_interrupt(),
                contextlib.nullcontext() if remote.tracking_uri else _prepare_registry(place, used),
            ):
                steps = LocalSteps(used, pauses=pauses)
                finished = run_graph(graph, parameters, steps, place, on_progress)
            has_libraries = used.is_idle or "validate" in used.inline_steps
            return build_result(finished, place.reports, None if has_libraries else used)


def _list_ledgers(base: Path, place: Workspace, home: Path | None) -> tuple[str, ...]:
    from sluice_components.privacy.ledgers import list_ledgers  # noqa: PLC0415 - slow to import

    return list_ledgers(base, place.root, home)


def _use_or_start(
    runner: ModuleRunner | None,
) -> contextlib.AbstractContextManager[ModuleRunner]:
    return start_module_runner() if runner is None else contextlib.nullcontext(runner)


@contextlib.contextmanager
def _prepare_registry(place: Workspace, runner: ModuleRunner) -> Iterator[None]:
    """Create a missing registry in parallel with the first steps, because it takes seconds."""
    if place.database.exists():
        yield
        return
    # Any failure here happens again in `register`, which reports it.
    with Path(os.devnull).open("w", encoding="utf-8") as quiet:
        making = runner.start(["sluice_components.registry", place.tracking_uri], quiet.fileno())
    try:
        yield
    except Exception:  # on an interrupt, the process is stopped instead
        making.wait()
        raise
    making.wait()


def build_result(
    run: FinishedRun, reports: Path, runner: ModuleRunner | None = None
) -> TrainingResult:
    """Build the result of a successful pipeline run.

    Args:
        run: The run of a training graph.
        reports: The folder for reports.
        runner: A runner with preloaded libraries, so that this process need not import them.
    """
    outputs = run.outputs
    facts = outputs["registered"].metadata
    folder = reports / f"{facts['name']}-{facts['version']}"
    folder.mkdir(parents=True, exist_ok=True)
    report, quarantine = folder / "report.html", folder / "quarantine.csv"
    if indexed := run.task_outputs.get("index-subjects"):  # `sluice erase` finds the folder by it
        shutil.copyfile(indexed["subjects"].path, folder / INDEX_FILE)
    shutil.copyfile(outputs["report"].path, report)
    command = ["sluice_components.quarantine", outputs["quarantine"].path, str(quarantine)]
    if runner is None or runner.run(command, lambda _: None):
        write_spreadsheet_of(outputs["quarantine"].path, quarantine)  # raises any error here
    told = outputs["verdict"].metadata
    raw = run.task_outputs["ingest"]["raw"].metadata
    refit_rows = outputs["package"].metadata.get("refit_rows")
    unsigned = [facts["warning"]] if "warning" in facts else []
    own = {name: one["table"] for name, one in run.task_outputs.items() if "table" in one}
    computed = [one.metadata["warning"] for one in own.values() if "warning" in one.metadata]
    tables = {name: Path(one.path) for name, one in own.items()}
    for name, table in own.items():
        if table.metadata["is_final"] and not indexed:  # `sluice erase` would miss the copy
            tables[name] = shutil.copyfile(table.path, folder / f"{name}.parquet")
    files = ("report", "verdict", "quarantine", "train", "holdout")
    return TrainingResult(
        model_name=facts["name"],
        version=facts["version"],
        newest=facts.get("newest", ""),
        run_id=facts["run"],
        digest=facts["digest"],
        source=facts["source"],
        metrics=_sort_metrics(outputs["metrics"].metadata, told.get("metrics", ())),
        artifacts={name: Path(outputs[name].path) for name in files} | tables,
        rows=_count_rows(int(raw["rows"]), outputs["quarantine"].metadata),
        report=report,
        quarantine=quarantine,
        seconds={step.name: step.seconds for step in run.steps},
        log=run.log,
        baseline=dict(told.get("baseline", {})),
        warnings=(*raw.get("warnings", ()), *computed, *told.get("warnings", ()), *unsigned),
        dropped=tuple(told.get("dropped", ())),
        compilation=outputs["package"].metadata.get("compilation", ""),
        serving=unpack_report(ServingReport, facts.get("serving")),
        champion=unpack_report(Comparison, told.get("champion")),
        built=Path(outputs["package"].path),
        signed_by=facts.get("signed_by", ""),
        refit_rows=None if refit_rows is None else int(refit_rows),
    )


def _sort_metrics(metrics: Mapping[str, float], order: Iterable[str]) -> dict[str, float]:
    """Return the metrics in evaluation order."""
    return {name: metrics[name] for name in dict.fromkeys([*order, *metrics]) if name in metrics}


def _count_rows(read: int, facts: Mapping[str, Any]) -> RowCounts:
    return RowCounts(
        read=read,
        filtered=read - int(facts["rows"]),
        kept=int(facts["clean"]),
        quarantined=int(facts["quarantined"]),
        reasons=format_reasons(facts["reasons"], facts["examples"]),
    )
