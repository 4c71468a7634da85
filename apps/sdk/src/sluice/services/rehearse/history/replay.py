"""Plays a history day by day, beside a model that is never retrained and one that always is."""

import gc
import logging
import pickle
import shutil
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from importlib import import_module
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import pyarrow.parquet as pq
import yaml
from sluice_base.text import Text
from sluice_components.environment import digest_json, source_digest
from sluice_components.errors import DataError
from sluice_components.ingest.source_file import join_address
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.load import load_project
from sluice_components.project.metrics import ServingMetric
from sluice_components.project.source import Source
from sluice_components.workspace import lock_workspace
from sluice_core.api.load import load, parse
from sluice_core.api.metric import Metric
from sluice_core.api.retraining import AUTO_SCHEDULE
from sluice_core.api.scalars import format_with_days
from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_core.errors import SpecError
from sluice_ledger.interface import Ledger
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.retraining.launcher import Report, Request
from sluice_monitor.retraining.policy import AUTO_DAYS
from sluice_operator.local_mode.home import Home
from sluice_operator.simulation.behaviour import Traffic
from sluice_operator.simulation.world import World
from sluice_package.atomic_write import write_text_atomically
from sluice_pipelines.kubeflow.cron import find_next_time
from threadpoolctl import threadpool_limits

from sluice.services import defaults
from sluice.services.deploy.new_file import write_new_file
from sluice.services.installation.target import Target
from sluice.services.messages.durations import parse_label_delay
from sluice.services.messages.notices import Listener, inform, listen
from sluice.services.policy.label_options import parse_policy_options
from sluice.services.policy.retraining_draft import RetrainedProject
from sluice.services.project import parse_source, write_draft
from sluice.services.rehearse.history.installation import (
    DAY,
    LONG_STEP,
    METRICS,
    InlineLauncher,
    Installation,
    Served,
    State,
)
from sluice.services.rehearse.history.report import HistoryReport, build_report
from sluice.services.rehearse.history.table import History
from sluice.services.rehearse.policy import Policy

MONTHLY: Final = "0 4 1 * *"
"""The schedule of "always retrain", if the deployment has none."""
MIN_ROWS: Final = 50
"""The labelled rows that the first model needs."""
LONGEST_GAP: Final = 365 * DAY
"""A longer gap is probably a wrong date, and would take hours to play."""
SAVE_DAYS: Final = 14
"""The simulated days between two checkpoints."""

CELL_KEYS: Final = {"decimal", "thousands", "dates", "last_year", "missing", "timezone"}
"""The keys of a source that still apply after its rows are written as Parquet."""
TABLE: Final = "rows.parquet"
_PLAYED: Final = METRICS - {Metric.BUSINESS_KPI, Metric.FEATURE_SKEW}
_NOT_SIMULATED: Final = (
    *("backend", "access", "stream", "notifications", "governance", "autoscaling"),
    *("gateTemplates", "recording", "suspend"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryOptions:
    """What to play. `sluice rehearse --help` describes the fields."""

    history: str
    target: str = ""
    time: str = ""
    label_delay: str | timedelta = defaults.LABEL_DELAY
    since: datetime | None = None
    project: Path | None = None
    policy: Policy | None = None
    keep: Path | None = None
    rate: float = defaults.RATE
    seed: int = defaults.SEED


@dataclass(slots=True, kw_only=True)
class _Progress:
    """All that a checkpoint needs besides the files of the installation."""

    state: State
    rivals: dict[str, Served]
    models: dict[str, str] = field(default_factory=dict)
    """The URI that each rival serves now."""
    switched_at: datetime
    """When "always" was last trained. The rivals have predicted all earlier rows."""
    trained: list[tuple[datetime, Report]] = field(default_factory=list)
    reports: dict[str, Report] = field(default_factory=dict)
    day: int = 0


class Replay:
    """One rehearsal, whose files are in the folder `keep` or in a temporary one."""

    def __init__(self, stack: ExitStack, options: HistoryOptions) -> None:
        """Read the history, and deploy the first model or resume from a checkpoint.

        Raises:
            DataError: The table is unusable, or the first model cannot be trained.
            SpecError: The options, the deployment or the folder are unusable.
        """
        self.options, self._delay = options, parse_label_delay(options.label_delay)
        project = self._read_history(stack)
        root = options.keep or Path(stack.enter_context(TemporaryDirectory(prefix="sluice-")))
        self.folder, start = root.resolve(), self._choose_start()
        self._claim_folder(project, start)
        stack.enter_context(lock_workspace(self.folder))
        stack.enter_context(_hide_logs())
        import_module("sklearn.ensemble")  # the limit applies only to libraries that are loaded
        stack.enter_context(threadpool_limits(1))  # on few rows, more threads only spin
        self.progress = progress = self._restore() or self._begin(start)
        self.world, home = progress.state.world, Home(root=self.folder / "home")
        home.create()
        ledger = stack.enter_context(closing(self.open_ledger(home.root / "ledger.db")))
        self.launcher = InlineLauncher(
            project=self.folder / defaults.PROJECT_FILE,
            workspace=self.folder / "workspace",
            ledger=ledger,
            clock=lambda: self.world.now,
            export=self.export,
            trained=progress.trained,
            reports=progress.reports,
        )
        self._exported = -1
        if not (is_resumed := bool(progress.models)):
            inform(f"training the first model, to serve from {start:%F}")
            self._train_first(project, home)
        gc.freeze()  # otherwise each full collection scans all libraries
        stack.callback(gc.unfreeze)
        self.launcher.first_model = progress.models["never"]
        wanted = self._read_deployment()
        assert wanted.spec.retraining is not None
        self.schedule = wanted.spec.retraining.schedule or MONTHLY
        name = wanted.metadata.name
        self.site = Installation(name, home, ledger, self.launcher, self.history, progress.state)
        if not is_resumed:
            home.apply(wanted)
            self.site.run_until(start)
        if not self.world.routes.weights:
            problem = f"the first model was not deployed: {self.site.rollout.message}"
            raise SpecError(problem, code="FirstModelFailed")
        self.days = int((self.history.times[-1] - start.timestamp()) // DAY.total_seconds()) + 1

    def run(self, on_day: Callable[[], None] = lambda: None) -> HistoryReport:
        """Play the remaining days, and call `on_day` after each."""
        while self.progress.day < self.days:
            self.play_day()
            on_day()
        self._score_rivals(self.world.now)
        return build_report(self.site, self.progress.rivals, self.schedule, self._delay)

    def play_day(self) -> None:
        """Play the next day. If Sluice misses a scheduled run, "always" trains its own model."""
        progress, end = self.progress, self.world.now + DAY
        if (due := self.find_due_time()) < end:
            self._run_until(due)
            self._run_until(min(self.world.now + LONG_STEP / 4, end))
        if self.find_due_time() < self.world.now:
            file = self.folder / "always.yaml"
            uri = copy_without_checks(load_project(self.launcher.project), file)
            self._switch(self.world.now, self.launcher.train(Request(uri=uri), file).model)
        self._run_until(end)
        progress.day += 1
        if self.options.keep and (progress.day % SAVE_DAYS == 0 or progress.day == self.days):
            self._save()

    def open_history(self, stack: ExitStack, source: Source, target: str) -> History:
        """Read the table. Benchmarks override this and the next two methods to inject faults."""
        return History(stack, source, target, self._time, self._delay)

    def open_ledger(self, file: Path) -> Ledger:
        """Open the ledger on the simulated clock."""
        return SqliteLedger(file, lambda: self.world.now.timestamp())  # noqa: PLW0108 - `now` changes

    def export(self) -> None:
        """Write the table that training reads, which has the rows whose labels have arrived."""
        known = self.history.select_known(self.world.now.timestamp())
        if len(known) != self._exported:
            pq.write_table(known, self.folder / TABLE)
            self._exported = len(known)

    def find_due_time(self) -> datetime:
        """Return when "always" needs its next model."""
        last, created = self.progress.switched_at, self.progress.state.start - LONG_STEP
        if self.schedule != AUTO_SCHEDULE:
            return find_next_time(self.schedule, last) or datetime.max.replace(tzinfo=UTC)
        chosen = (one.every_days for _, one in reversed(self.launcher.trained) if one.every_days)
        return created + ((last - created).days + next(chosen, AUTO_DAYS)) * DAY

    def _run_until(self, end: datetime) -> None:
        earlier = len(self.launcher.trained)
        self.site.run_until(end)
        for at, report in self.launcher.trained[earlier:]:
            if report.model:
                self._switch(at, report.model)

    def _switch(self, at: datetime, model: str) -> None:
        """Let "always" serve a new model, unless its training has failed."""
        self._score_rivals(at)
        self.progress.models["always"] = model or self.progress.models["always"]

    def _score_rivals(self, end: datetime) -> None:
        progress = self.progress
        rows = self.site.select_rows(progress.switched_at, end)
        for name, uri in progress.models.items() if len(rows) else ():
            progress.rivals[name].add(rows, self.site.load(uri).predict(rows), uri)
        progress.switched_at = end

    def _read_history(self, stack: ExitStack) -> Project | None:
        options = self.options
        file = options.project or (options.policy.project if options.policy else None)
        self._base, project = file.parent if file else Path(), load_project(file) if file else None
        stated = (project.target.column, project.time or "") if project else ("", "")
        target, self._time = options.target or stated[0], options.time or stated[1]
        if not (target and self._time) or target == self._time:
            raise SpecError(
                "a history needs a target column and a separate time column",
                hint=Text("name them with {--target} and {--time}, or pass a {--project}"),
                code="MissingArgument",
            )
        if project and (target != stated[0] or stated[1] not in {"", self._time}):
            raise SpecError(
                Text("{--target} or {--time} differs from the column in {}", file),
                hint="omit them",
                code="ConflictingArguments",
            )
        path = (
            options.history if "://" in options.history else str(Path(options.history).absolute())
        )
        source = parse_source({"path": options.history}, Path()).model_copy(update={"path": path})
        if project:
            check_views(project, self._delay)
            keys = CELL_KEYS & project.source.model_fields_set
            source = source.model_copy(update={key: getattr(project.source, key) for key in keys})
        self.history = self.open_history(stack, source, target)
        return project

    def _choose_start(self) -> datetime:
        """Return `since`, or the midnight after the first quarter of the labels has arrived."""
        history, since = self.history, self.options.since
        quarter = datetime.fromtimestamp(history.label_times[len(history.times) // 4], UTC)
        start = since or datetime.combine(quarter + DAY, datetime.min.time())
        start = start.astimezone(UTC) if start.tzinfo else start.replace(tzinfo=UTC)
        known = int((history.label_times < (start - LONG_STEP).timestamp()).sum())
        if known < MIN_ROWS or history.times[-1] < start.timestamp():
            first, last = (datetime.fromtimestamp(one, UTC) for one in history.times[[0, -1]])
            raise DataError(
                f"{history.source.title}: too little history; serving would start on {start:%F}"
                f" with {known:,} labelled rows, but it needs {MIN_ROWS} and later rows to serve,"
                f" and the {len(history.times):,} rows are from {first:%F} to {last:%F}",
                hint=Text("use a longer table, or change {--since} or {--label-delay}"),
                code="TooFewRows",
            )
        times = history.times[history.times >= start.timestamp()]
        for after in times[1:][times[1:] - times[:-1] > LONGEST_GAP.total_seconds()]:
            raise DataError(
                f"{history.source.title}: there are no rows for more than {LONGEST_GAP.days} days"
                f" before {datetime.fromtimestamp(after, UTC):%F}",
                hint=Text(
                    "correct or remove the rows after the gap, or start later with {--since}"
                ),
                code="InvalidTime",
            )
        return start

    def _begin(self, start: datetime) -> _Progress:
        for name in ("home", "workspace"):  # left by a start that was interrupted
            shutil.rmtree(self.folder / name, ignore_errors=True)
        for file in self.folder.glob("*.yaml"):
            file.unlink()
        traffic, rows = Traffic(per_second=self.options.rate), len(self.history.times)
        world = World(traffic=traffic, now=start - LONG_STEP, seed=self.options.seed)
        return _Progress(
            state=State(world=world, start=start, served=Served.create(rows)),
            rivals={name: Served.create(rows) for name in ("never", "always")},
            switched_at=start,
        )

    def _train_first(self, project: Project | None, home: Home) -> None:
        """Do what `sluice init`, `sluice train` and `sluice rollout init --retrain` would."""
        file, manifest = self.launcher.project, self.folder / "deployment.yaml"
        self.export()
        if project:
            copy_project(project, self._base, self.history.source, file)
        else:
            source = {"path": str(self.folder / TABLE)}
            write_draft("model", file, source, self.history.target, time=self._time)
            if self._delay:  # before the first training, so that one validation is enough
                with file.open("a", encoding="utf-8") as text:
                    text.write(f"label_delay: {format_with_days(self._delay)}\n")
        model = self._train_or_raise()
        if self.options.policy is None:
            policy = parse_policy_options(max(self._delay, timedelta(seconds=1)))
            name, before = load_project(file).registered_name, file.read_bytes()
            with listen(Listener(warn=lambda _: None, inform=lambda _: None)):
                place = Target(home=home.root), name, manifest, self.launcher.workspace
                write_new_file(*place, None, project=file, **policy)
            manifest.write_text(manifest.read_text().replace("# schedule:", "schedule:"))
            model = model if file.read_bytes() == before else self._train_or_raise()
        self.progress.models = {"never": model, "always": model}

    def _train_or_raise(self) -> str:
        report = self.launcher.train(Request(uri=self._read_uri()))
        if not report.model:
            raise DataError(
                f"{self.history.source.title}: the first model, with the rows"
                f" that were labelled by {self.world.now:%F}, failed: {report.message}",
                hint=Text("start later with {--since}, or pass a corrected {--project}"),
                code="FirstModelFailed",
            )
        return report.model

    def _read_uri(self) -> str:
        return RetrainedProject(self.launcher.project, load_project(self.launcher.project)).uri

    def _read_deployment(self) -> ModelDeployment:
        if policy := self.options.policy:
            return adapt_deployment(policy, self._read_uri(), self.launcher.project)
        return load(self.folder / "deployment.yaml")

    def _claim_folder(self, project: Project | None, start: datetime) -> None:
        options, file = self.options, self.folder / "rehearsal.txt"
        pq.write_table(self.history.table, table := BytesIO())  # the columns can have any type
        inputs = [
            sha256(table.getbuffer()).hexdigest(),
            self.history.target,
            self._time,
            str(start),
        ]
        inputs += [str(self._delay), str(options.rate), str(options.seed), source_digest()]
        given = project and as_parameter(project), options.policy and options.policy.text
        digest = digest_json([inputs, given, str(self.folder)])
        self.folder.mkdir(parents=True, exist_ok=True)
        if any(self.folder.iterdir()) and not (file.is_file() and file.read_text() == digest):
            raise SpecError(
                f"{options.keep} contains other files, or a rehearsal with other inputs",
                hint=Text("remove it, or choose another folder with {--keep}"),
                code="FolderNotEmpty",
            )
        write_text_atomically(file, digest)

    def _save(self) -> None:
        """Write a checkpoint, which counts once it is renamed. The registry's files only grow."""
        self.site.save()
        partial, older = self.folder / "partial", list(self.folder.glob("day-*"))
        shutil.rmtree(partial, ignore_errors=True)
        shutil.copytree(self.folder / "home", partial / "home")
        _copy_database(self.folder / "workspace" / "mlflow.db", partial / "mlflow.db")
        (partial / "progress.pickle").write_bytes(pickle.dumps(self.progress))
        partial.rename(self.folder / f"day-{self.progress.day:06}")
        for folder in older:
            shutil.rmtree(folder)

    def _restore(self) -> _Progress | None:
        if (saved := max(self.folder.glob("day-*"), default=None)) is None:
            return None
        shutil.rmtree(self.folder / "home", ignore_errors=True)
        shutil.copytree(saved / "home", self.folder / "home")
        _copy_database(saved / "mlflow.db", self.folder / "workspace" / "mlflow.db")
        progress: _Progress = pickle.loads((saved / "progress.pickle").read_bytes())  # noqa: S301 - as trusted as the models beside it
        inform(f"resuming at {progress.state.world.now:%F}")
        return progress


def play_history(
    options: HistoryOptions,
    show_count: Callable[[str, int], AbstractContextManager[Callable[[], None]]],
) -> HistoryReport:
    """Run a rehearsal. `show_count` gets the number of days, and yields a callback for each."""
    with ExitStack() as stack:
        replay = Replay(stack, options)
        with show_count("playing days", replay.days - replay.progress.day) as on_day:
            return replay.run(on_day)


def _copy_database(source: Path, target: Path) -> None:
    with closing(sqlite3.connect(source)) as old, closing(sqlite3.connect(target)) as new:
        old.backup(new)


@contextmanager
def _hide_logs() -> Iterator[None]:
    """Hide what the simulated services log, apart from unexpected exceptions."""
    loggers = [logging.getLogger(f"sluice_{one}") for one in ("monitor", "operator", "components")]
    handler = logging.StreamHandler()
    handler.addFilter(lambda record: bool(record.exc_info))
    for logger in loggers:
        logger.addHandler(handler)
        logger.propagate = False
    try:
        yield
    finally:
        for logger in loggers:
            logger.removeHandler(handler)
            logger.propagate = True


def copy_project(project: Project, base: Path, history: Source, file: Path) -> None:
    """Write a project that trains on `TABLE` beside it."""
    document = as_parameter(project)
    for other in (*document.get("joins", ()), *document.get("views", ())):
        if other["source"] == document["source"]:
            other["source"] = as_parameter(history)
        elif "query" not in other["source"] or "://" not in other["source"]["path"]:
            other["source"]["path"] = join_address(base.absolute(), other["source"]["path"])
    document["source"] = {"path": TABLE} | history.model_dump(
        mode="json", include=CELL_KEYS, exclude_unset=True
    )
    document.get("quality", {}).pop("freshness", None)  # it uses the real clock
    rules = document.get("acceptance", ())
    document["acceptance"] = [one for one in rules if one["metric"] not in {*ServingMetric}]
    if function := project.features.function:
        file.with_name(function.file).write_text(function.source, encoding="utf-8")
        document["features"]["function"] = function.name
    _write(file, document, "reviewed", "serving_test", "engine")


def copy_without_checks(project: Project, file: Path) -> str:
    """Write a project that registers every model that it trains, and return its model URI."""
    name = "always" if project.registered_name != "always" else "ungated"
    document = as_parameter(project) | {"register": {"name": name, "alias": "newest"}}
    _write(file, document, "acceptance", "champion", "checks")
    return f"models:/{name}@newest"


def _write(file: Path, document: dict[str, Any], *omitted: str) -> None:
    kept = {key: value for key, value in document.items() if key not in omitted}
    file.write_text(yaml.safe_dump(kept, sort_keys=False), encoding="utf-8")


def check_views(project: Project, label_delay: timedelta) -> None:
    """Raise `SpecError` if a feature view would show a label before it arrives."""
    target = project.target.column
    for view in project.views:
        used = {*view.latest, *view.where}
        for one in view.aggregates:
            used |= {one.count or "", one.sum or "", one.mean or "", one.min or "", one.max or ""}
            used |= set(one.where)
        if target in used and not view.known_at and (view.delay or timedelta()) < label_delay:
            raise SpecError(
                f"the view {view.name!r} would use {target!r} before its labels arrive",
                hint="set its `delay` to at least the label delay",
                code="ConflictingArguments",
            )


def adapt_deployment(policy: Policy, uri: str, project: Path) -> ModelDeployment:
    """Return a deployment that follows the versions of a project, and backtests on its source.

    Raises:
        SpecError: A gate needs data that a history does not have.
    """
    for gate in (one for one in policy.spec.gates if one.metric not in _PLAYED):
        raise SpecError(
            f"the gate {gate.name} uses {gate.metric}, for which a history has no data",
            hint="rehearse a copy of the deployment without this gate",
            code="UnsupportedMetric",
        )
    document = policy.deployment.to_dict()
    spec = {key: one for key, one in document["spec"].items() if key not in _NOT_SIMULATED}
    if policy.deployment.spec.gate_templates:
        spec["gates"] = policy.spec.to_dict()["gates"]
    spec["model"] = {"uri": uri}
    spec["retraining"] = spec.get("retraining", {}) | {"project": str(project), "cronJob": None}
    for step in spec["strategy"].get("steps", ()):
        for key in ("source", "query", "label", "cronJob"):  # another table has future labels
            step.get("backtest", {}).pop(key, None)
    return parse(document | {"metadata": {"name": policy.deployment.metadata.name}, "spec": spec})
