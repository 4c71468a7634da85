"""Runs the training pipeline on this machine, through Kubeflow's own local runner.

Everything lies below one workspace: `mlflow.db` and `artifacts/` (tracking and registry),
`outputs/` (what each step wrote), `cache/` and `logs/`.
"""

import contextlib
import os
import shutil
import warnings
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from kfp import local
from sluice_components.evaluation_report import Comparison, unpack_report
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.project.config import Project
from sluice_components.quarantine import format_reasons, write_spreadsheet_of
from sluice_components.serving_report import ServingReport
from sluice_components.workspace import lock_workspace, make_workspace

from sluice_pipelines.cache import content_key, prepare_cache
from sluice_pipelines.child_processes import stop_children_on_interrupt
from sluice_pipelines.errors import PipelineFailedError, find_failure_in_log
from sluice_pipelines.forked_steps import run_steps_in_forks
from sluice_pipelines.git import find_commit
from sluice_pipelines.kfp_output import (
    KfpOutputParser,
    find_upstream_steps,
    redirect_kfp_output,
)
from sluice_pipelines.module_runner import ModuleRunner, start_module_runner
from sluice_pipelines.progress import OnProgress
from sluice_pipelines.settings import ClusterSettings
from sluice_pipelines.train import training_pipeline


@dataclass(frozen=True, slots=True, kw_only=True)
class Workspace:
    """Where a laptop keeps what training makes."""

    root: Path

    @property
    def database(self) -> Path:
        """The file of the MLflow store."""
        return self.root / "mlflow.db"

    @property
    def tracking_uri(self) -> str:
        """The MLflow store for tracking and registry."""
        return f"sqlite:///{self.database}"

    @property
    def artifacts(self) -> Path:
        """Where MLflow keeps registered packages and reports."""
        return self.root / "artifacts"

    @property
    def outputs(self) -> Path:
        """Where the steps write."""
        return self.root / "outputs"

    @property
    def cache(self) -> Path:
        """What was made from which content."""
        return self.root / "cache"

    @property
    def reports(self) -> Path:
        """What people open: a folder per version, with its report and its quarantine."""
        return self.root / "reports"

    @property
    def logs(self) -> Path:
        """One file per run."""
        return self.root / "logs"


@dataclass(frozen=True, slots=True, kw_only=True)
class RowCounts:
    """Where the rows of a source went; `read` is always `kept` plus `quarantined`."""

    read: int
    kept: int
    quarantined: int
    reasons: str
    """The commonest reasons, with their counts and examples; empty without a quarantine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingResult:
    """A registered model and how it came about."""

    model_name: str
    version: str
    run_id: str
    """MLflow run."""
    digest: str
    source: str
    """Where the registered package lies: a folder, or a URI that MLflow can download."""
    metrics: Mapping[str, float]
    """On the hold-out, those of the acceptance rules first."""
    artifacts: Mapping[str, Path]
    """`report` (HTML), `verdict` (Markdown), `quarantine`, `train` and `holdout` (Parquet)."""
    rows: RowCounts
    """Where the rows of the source went."""
    report: Path
    """The report as a page that a browser opens."""
    quarantine: Path
    """The quarantined rows with their reasons, as CSV."""
    seconds: Mapping[str, float]
    """Wall time per step; 0 for a step that was reused."""
    log: Path
    baseline: Mapping[str, float] = field(default_factory=dict)
    """What a constant answer scores by the same metrics."""
    warnings: tuple[str, ...] = ()
    """What evaluation found that keeps no model from being registered."""
    dropped: tuple[str, ...] = ()
    """Features that did not help, and that the model does without."""
    compilation: str = ""
    """Whether the model was compiled to ONNX, or why not, in one sentence."""
    serving: ServingReport | None = None
    """What the serving test of this run measured, if the project has one."""
    refit_rows: int | None = None
    """The rows of the final fit. None if the evaluated model was registered."""
    champion: Comparison | None = None
    """The comparison with the champion, if the project has one."""

    @property
    def package_path(self) -> Path:
        """The registered package, where it lies in a folder."""
        return Path(self.source)


def run_local(  # noqa: PLR0913 - all but the project are named, and half have defaults
    project: Project,
    *,
    base: Path,
    workspace: Path,
    on_progress: OnProgress = lambda _: None,
    runner: ModuleRunner | None = None,
    settings: ClusterSettings | None = None,
) -> TrainingResult:
    """Train, evaluate, package and register; steps whose content is unchanged are reused.

    Args:
        project: What to train.
        base: Folder of the project file; its sources are relative to it.
        workspace: Folder for everything that is made; created if absent.
        on_progress: Told of every change of a step.
        runner: Runs the steps; one that was started earlier has read more libraries by now.
        settings: Their `base`, `tracking_uri` and `artifacts` hold in place of the local ones.

    Raises:
        PipelineFailedError: A step failed; nothing was registered.
        ProjectError: Another run is under way in the workspace.
    """
    place = Workspace(root=workspace.absolute())
    make_workspace(place.root)
    remote = settings or ClusterSettings()
    with lock_workspace(place.root), keep_snapshots(place.root):
        pipeline = training_pipeline(project, content_key=content_key(project, remote.base or base))
        with _use_or_start(runner) as used:
            with (
                capture_kfp_output(pipeline, place.logs, on_progress) as parser,
                stop_children_on_interrupt(),
                contextlib.nullcontext() if remote.tracking_uri else _prepare_registry(place, used),
                use_local_kubeflow(place),
                run_steps_in_forks(used),
            ):
                finished = pipeline(
                    base=remote.base or str(base.absolute()),
                    tracking_uri=remote.tracking_uri or place.tracking_uri,
                    artifacts=remote.artifacts if remote.tracking_uri else str(place.artifacts),
                    commit=find_commit(base),
                )
            return build_result(finished.outputs, parser, place.reports, used)


@contextlib.contextmanager
def capture_kfp_output(
    pipeline: Any, logs: Path, on_progress: OnProgress
) -> Iterator[KfpOutputParser]:
    """Whatever Kubeflow prints inside goes to a new log, and the steps that it tells of are shown.

    Raises:
        PipelineFailedError: A step failed inside.
    """
    kind = pipeline.name.partition("-")[0]
    log = logs / f"{kind}-{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}.log"
    logs.mkdir(parents=True, exist_ok=True)
    with log.open("w", encoding="utf-8") as file:
        parser = KfpOutputParser(
            find_upstream_steps(_list_dependencies(pipeline)), file, on_progress
        )
        on_progress(parser.steps)
        try:
            with redirect_kfp_output(parser):
                yield parser
        except RuntimeError as failed:
            parser.interrupt()  # what ran beside the step that failed
            if not parser.failed:
                raise
            failure = find_failure_in_log(parser.tail)
            raise PipelineFailedError(
                parser.failed, failure.message, str(log), code=failure.code
            ) from failed
        except BaseException:
            parser.interrupt()
            raise
        parser.finish()


def _use_or_start(
    runner: ModuleRunner | None,
) -> contextlib.AbstractContextManager[ModuleRunner]:
    return start_module_runner() if runner is None else contextlib.nullcontext(runner)


@contextlib.contextmanager
def _prepare_registry(place: Workspace, runner: ModuleRunner) -> Iterator[None]:
    """A new registry takes seconds to make; they pass beside the first steps."""
    if place.database.exists():
        yield
        return
    # what goes wrong here goes wrong again in `register`, which says so
    with Path(os.devnull).open("w", encoding="utf-8") as quiet:
        making = runner.start(["sluice_components.registry", place.tracking_uri], quiet.fileno())
    try:
        yield
    except Exception:  # not when interrupted: then it is stopped
        making.wait()
        raise
    making.wait()


@contextlib.contextmanager
def use_local_kubeflow(place: Workspace) -> Iterator[None]:
    """A pipeline that is called inside runs on this machine."""
    prepare_cache(place.cache, place.outputs)
    local.init(
        local.SubprocessRunner(use_venv=False),
        pipeline_root=str(place.outputs),
        enable_caching=True,
        cache_root=str(place.cache),
    )
    with warnings.catch_warnings():
        # it takes an image for one without Python unless its name says so
        warnings.filterwarnings("ignore", message=".*custom or non-Python base image")
        yield


def _list_dependencies(pipeline: Any) -> dict[str, frozenset[str]]:
    tasks = pipeline.pipeline_spec.root.dag.tasks
    return {name: frozenset(task.dependent_tasks) for name, task in tasks.items()}


def build_result(
    outputs: Mapping[str, Any],
    parser: KfpOutputParser,
    reports: Path,
    runner: ModuleRunner | None = None,
) -> TrainingResult:
    """What came of a pipeline that has ended well.

    Args:
        outputs: Of the pipeline.
        parser: Its steps and its log.
        reports: Folder for what people open.
        runner: Has read the libraries that this process then need not read.
    """
    facts = outputs["registered"].metadata
    folder = reports / f"{facts['name']}-{facts['version']}"
    folder.mkdir(parents=True, exist_ok=True)
    report, quarantine = folder / "report.html", folder / "quarantine.csv"
    shutil.copyfile(outputs["report"].path, report)
    command = ["sluice_components.quarantine", outputs["quarantine"].path, str(quarantine)]
    if runner is None or runner.run(command, lambda _: None):
        write_spreadsheet_of(outputs["quarantine"].path, quarantine)  # raises what went wrong
    told = outputs["verdict"].metadata
    refit_rows = outputs["package"].metadata.get("refit_rows")
    files = ("report", "verdict", "quarantine", "train", "holdout")
    return TrainingResult(
        model_name=facts["name"],
        version=facts["version"],
        run_id=facts["run"],
        digest=facts["digest"],
        source=facts["source"],
        metrics=_sort_metrics(outputs["metrics"].metadata, told.get("metrics", ())),
        artifacts={name: Path(outputs[name].path) for name in files},
        rows=_count_rows(outputs["quarantine"].metadata),
        report=report,
        quarantine=quarantine,
        seconds={step.name: step.seconds for step in parser.steps},
        log=parser.log,
        baseline=dict(told.get("baseline", {})),
        warnings=tuple(told.get("warnings", ())),
        dropped=tuple(told.get("dropped", ())),
        compilation=outputs["package"].metadata.get("compilation", ""),
        serving=unpack_report(ServingReport, facts.get("serving")),
        champion=unpack_report(Comparison, told.get("champion")),
        refit_rows=None if refit_rows is None else int(refit_rows),
    )


def _sort_metrics(metrics: Mapping[str, float], order: Iterable[str]) -> dict[str, float]:
    """The metrics in the order of the evaluation, which Kubeflow does not keep."""
    return {name: metrics[name] for name in dict.fromkeys([*order, *metrics]) if name in metrics}


def _count_rows(facts: Mapping[str, Any]) -> RowCounts:
    return RowCounts(
        read=int(facts["rows"]),
        kept=int(facts["clean"]),
        quarantined=int(facts["quarantined"]),
        reasons=format_reasons(facts["reasons"], facts["examples"]),
    )
