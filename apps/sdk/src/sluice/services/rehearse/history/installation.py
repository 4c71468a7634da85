"""A local installation on a simulated clock.

The ledger, the monitor, training, backtests, the registry and the rollout controller are real.
Models predict in this process, and Envoy and its counters are simulated.
"""

import io
import json
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from sluice_base.environment import override_variables
from sluice_components.predict.answers import Answers
from sluice_components.predict.job import LEDGER_URL, ModelChoice
from sluice_components.predict.recorder import SEGMENTS, append_segments
from sluice_components.register.signatures import SIGNING_KEY
from sluice_components.registry import connect
from sluice_core.api.modelmonitor import MonitorStatus
from sluice_core.api.status import ModelDeploymentStatus, NotificationStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import Phase
from sluice_core.types import Revision
from sluice_kube.resources import MODEL_DEPLOYMENT, MODEL_MONITOR, Kind
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind, SummaryRecord, name_shadow_revision
from sluice_ledger.records import Label, Prediction, Target, canonical_text
from sluice_monitor.controller import MAX_POLLS_APART, ControllerSettings, MonitorController
from sluice_monitor.retraining.launcher import TRAINER, Report, Request, Task
from sluice_monitor.retraining.retrainer import Retrainer
from sluice_monitor.retraining.training import TrainingOptions, carry_out
from sluice_operator.controller.notifier import Notifier
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.controller.workqueue import Key
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.comparison import compare_models, read_backtest
from sluice_operator.evidence.envoy import EnvoyEvidence
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.kube.folder import FolderApiServer
from sluice_operator.local_mode.controller import Controller
from sluice_operator.local_mode.home import KINDS, NAMESPACE, Home
from sluice_operator.notifications.outbox import Outbox
from sluice_operator.rollout.interfaces import EvidenceSource
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.simulation.world import World
from sluice_package.package import ModelPackage
from sluice_package.reference import CONFIDENCE, PREDICTION
from sluice_package.segments import read_segments
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.settings import STEPS
from typing_extensions import override

from sluice.services.backtest.result import BacktestResult
from sluice.services.backtest.run import BacktestOptions, Place, build_interface, run_backtest
from sluice.services.backtest.worker import report_backtest
from sluice.services.installation.registry import WorkspaceRegistry, build_resolver, tracking_uri
from sluice.services.rehearse.history.table import History, Model

DAY: Final = timedelta(days=1)
SHORT_STEP, LONG_STEP = timedelta(minutes=5), timedelta(hours=1)
"""The clock takes two short steps after each change, and then long ones that double."""
METRICS: Final = frozenset({*EnvoyEvidence.METRICS, *LedgerEvidence.METRICS})
_LOADED_MODELS: Final = 6
_AT_REST: Final = frozenset({Phase.HEALTHY, Phase.ROLLED_BACK})
Rows = NDArray[np.intp]


@dataclass(kw_only=True)
class InlineLauncher:
    """A `Launcher` whose tasks take no simulated time."""

    project: Path
    workspace: Path
    ledger: Ledger
    clock: Callable[[], datetime]
    export: Callable[[], None]
    """Writes the project's source as it is now."""
    first_model: str = ""
    trained: list[tuple[datetime, Report]] = field(default_factory=list)
    """The result of each training run that the monitor has started."""
    reports: dict[str, Report] = field(default_factory=dict)
    started: int = 0

    @property
    def registry(self) -> str:
        """The tracking URI of the workspace."""
        return tracking_uri(self.workspace)

    def train(self, request: Request, project: Path | None = None) -> Report:
        """Run a training or a check on the current table."""
        self.export()
        runner = ModuleRunner(None, {})
        runner.inline_steps = frozenset(STEPS)
        self.workspace.mkdir(exist_ok=True)
        connect(self.registry)  # otherwise a second process would create the registry too
        file, unseen = project or self.project, io.StringIO()
        options = TrainingOptions(file=file, workspace=self.workspace, runner=runner)
        # A simulated run must stay out of the real audit log, and must not sign its model.
        hidden = override_variables({LEDGER_URL: None, SIGNING_KEY: None})
        with hidden, redirect_stdout(unseen), redirect_stderr(unseen):
            return carry_out(request, options)

    def start(self, task: Task) -> str:
        """See `Launcher`."""
        request = task.request
        if request.name not in self.reports:
            self.started += 1
            backtest = partial(self._backtest, request)
            report = report_backtest(backtest) if request.backtest else self.train(request)
            self.reports[request.name] = report
            if not request.is_check:
                self.trained.append((self.clock(), report))
        return request.name

    def _backtest(self, request: Request) -> BacktestResult:
        self.export()
        body = json.loads(request.backtest)
        place = Place(
            body=body,
            spec=Spec.model_validate(body["spec"]),
            registry=self.registry,
            ledger=self.ledger,
            actor=TRAINER,
            now=self.clock(),
        )
        model = ModelChoice(uri=body["status"]["candidate"]["uri"])
        return run_backtest(place, model, BacktestOptions(project=self.project), lambda *_: None)

    def poll(self, _namespace: str, name: str, /) -> Report | None:
        """See `Launcher`."""
        return self.reports.get(name)

    def release(self, name: str) -> None:
        """See `Launcher`."""
        self.reports.pop(name, None)

    def close(self) -> None:
        """See `Launcher`."""


@dataclass(slots=True, kw_only=True)
class Served:
    """What clients got for each row of a history. A row that was not served has None."""

    predictions: NDArray[Any]
    confidences: NDArray[np.float64]
    models: NDArray[Any]

    @classmethod
    def create(cls, rows: int) -> "Served":
        """Return the state before the first request."""
        nothing = np.full(rows, None)
        return cls(predictions=nothing, confidences=np.full(rows, np.nan), models=nothing.copy())

    def add(self, rows: Rows, answers: Answers, uri: str) -> None:
        """Store a model's predictions for some rows."""
        accepted = rows[answers.inputs.index]
        self.predictions[accepted] = answers.outputs[PREDICTION].to_pylist()
        self.models[accepted] = uri
        if CONFIDENCE in answers.outputs.column_names:
            self.confidences[accepted] = answers.outputs[CONFIDENCE].to_numpy()


@dataclass(slots=True, kw_only=True)
class State:
    """The part of an installation that is not in its files."""

    world: World
    start: datetime
    """Earlier rows are not served."""
    served: Served
    messages: dict[str, NotificationStatus] = field(default_factory=dict)
    uris: dict[str, str] = field(default_factory=dict)
    """The model of each revision that has started."""


class _Inbox(Notifier):
    """Keeps notifications instead of sending them."""

    def __init__(self, messages: dict[str, NotificationStatus]) -> None:
        super().__init__()
        self._messages = messages

    @override
    def prepare(
        self, key: Key, spec: Spec, entries: Sequence[NotificationStatus], now: datetime
    ) -> Outbox:
        self._messages |= {one.id: one for one in entries}
        return Outbox()


class Installation:
    """Serves the rows of a history, and submits each label when it arrives."""

    def __init__(
        self,
        name: str,
        home: Home,
        ledger: Ledger,
        launcher: InlineLauncher,
        history: History,
        state: State,
    ) -> None:
        """Start the monitor and the controller. The launcher's registry must have a model."""
        self.name, self.home, self.ledger, self.launcher = name, home, ledger, launcher
        self.history, self.state, self.world = history, state, state.world
        self.load = lru_cache(_LOADED_MODELS)(self._load)
        self.labels = history.read_labels(self.load(launcher.first_model).package)
        self._interfaces: dict[str, ModelInterface] = {}
        self._draws = 100 * np.random.default_rng(self.world.seed).random(len(history.times))
        self._progress, self._changed_at = "", self.world.now
        objects = FolderApiServer(home.root / "objects", KINDS, clock=lambda: self.world.now)
        vars(home)["objects"] = objects
        settings = ControllerSettings(poll_seconds=DAY.total_seconds() / MAX_POLLS_APART)
        retrainer = Retrainer(objects, launcher)
        self._monitor = MonitorController(
            objects, ledger, settings, retrainer, lambda: self.world.now
        )
        evidence = LedgerEvidence(lambda: ledger, self._read_seconds)
        sources: dict[str, EvidenceSource] = dict.fromkeys(EnvoyEvidence.METRICS, self.world)
        sources |= dict.fromkeys(evidence.METRICS, evidence)
        clients = replace(
            self.world.clients,
            evidence=EvidenceByMetric(sources),
            compare_models=partial(compare_models, self._read_interface),
            read_backtest=partial(read_backtest, evidence.read_document, self._read_interface),
            builtin_metrics=METRICS,
        )
        self._controller = Controller(
            home,
            clients,
            clock=self._read_seconds,
            registry=WorkspaceRegistry(launcher.registry),
            notifier=_Inbox(state.messages),
            intervals=PollIntervals(passing=timedelta(0), idle=SHORT_STEP / 2),
        )

    @property
    def rollout(self) -> ModelDeploymentStatus:
        """The status of the deployment."""
        return ModelDeploymentStatus.model_validate(self._read_status(MODEL_DEPLOYMENT))

    @property
    def findings(self) -> MonitorStatus:
        """The status of the monitor."""
        return MonitorStatus.model_validate(self._read_status(MODEL_MONITOR))

    def run_until(self, end: datetime) -> None:
        """Alternate between passes of the controllers and steps of the clock."""
        while self.world.now < end:
            self._monitor.run_once()
            self._controller.registry.run_once()
            self._controller.reconcile_due()
            self._advance(min(self._choose_step(), end - self.world.now))

    def save(self) -> None:
        """Make the monitor write its checkpoints, as it does on a shutdown."""
        stop = threading.Event()
        stop.set()
        self._monitor.run(stop)
        stop.clear()

    def select_rows(self, start: datetime, end: datetime) -> Rows:
        """Return the positions of the requests in a period."""
        period = max(start, self.state.start).timestamp(), end.timestamp()
        return np.arange(*self.history.times.searchsorted(period))

    def _choose_step(self) -> timedelta:
        status, findings = self._read_status(MODEL_DEPLOYMENT), self._read_status(MODEL_MONITOR)
        parts = [status.get(name) for name in ("phase", "step", "attempt")]
        activity = findings.get("retraining", "").partition(" ")[0]
        progress = f"{parts} {self.world.routes} {activity} {self.launcher.started}"
        if progress != self._progress:
            self._progress, self._changed_at = progress, self.world.now
        quiet = self.world.now - self._changed_at
        if quiet and status.get("phase") in _AT_REST:
            return DAY
        return SHORT_STEP if quiet < 2 * SHORT_STEP else max(LONG_STEP, quiet)

    def _advance(self, span: timedelta) -> None:
        start, history = self.world.now, self.history
        self.world.advance(span)
        for rows, revision, is_mirrored in self._route(self.select_rows(start, self.world.now)):
            if len(rows):
                self._serve(rows, revision, is_mirrored=is_mirrored)
        due = history.label_times
        has_arrived = (start.timestamp() <= due) & (due < self._read_seconds())
        rows = np.flatnonzero(has_arrived & (history.times >= self.state.start.timestamp()))
        labels = [
            Label(request_id=str(row), row=0, label=canonical_text(label), at=float(due[row]))
            for row, label in zip(rows, self.labels[rows].tolist(), strict=True)
            if isinstance(label, str) or (label is not None and np.isfinite(label))
        ]
        if labels:
            self.ledger.append_labels(labels)

    def _route(self, rows: Rows) -> Iterator[tuple[Rows, str, bool]]:
        routes, draws, low = self.world.routes, self._draws[rows], 0
        for revision, weight in routes.weights.items():
            yield rows[(low <= draws) & (draws < low + weight)], revision, False
            low += weight
        for revision, share in routes.mirror.items():
            yield rows[draws < share], revision, True

    def _serve(self, rows: Rows, revision: str, *, is_mirrored: bool) -> None:
        self._read_interface(revision)
        model, times = self.load(uri := self.state.uris[revision]), self.history.times
        answers, segments = model.predict(rows, summarizes=True), read_segments(model.package)
        outputs, piece = (
            answers.outputs,
            self.history.table.take(rows) if segments else pa.table({}),
        )
        outputs = append_segments(outputs, segments, revision, answers.inputs, piece)
        about: dict[str, Any] = {"deployment": self.name, "revision": revision, "row": 0}
        self.ledger.append_predictions(
            [
                Prediction(
                    request_id=str(row),
                    prediction=canonical_text(one[PREDICTION]),
                    confidence=one.get(CONFIDENCE),
                    segments=one.get(SEGMENTS),
                    mirrored=is_mirrored,
                    at=float(times[row]),
                    **about,
                )
                for row, one in zip(rows[answers.inputs.index], outputs.to_pylist(), strict=True)
            ]
        )
        period = {"start": float(times[rows[0]]), "end": float(times[rows[-1]])}
        summary = SummaryRecord(
            summary_id=uuid4().hex,
            deployment=self.name,
            revision=name_shadow_revision(revision) if is_mirrored else revision,
            body=answers.summary.model_copy(update=period).model_dump_json(),
        )
        self.ledger.append_summaries([summary])
        if not is_mirrored:
            self.state.served.add(rows, answers, uri)

    def _load(self, uri: str) -> Model:
        folder = build_resolver(self.launcher.registry)(Revision(name="model", uri=uri))
        return Model(ModelPackage.open(folder), self.history)

    def _read_interface(self, revision: str) -> ModelInterface:
        """Return what a revision's server reports. The first call also declares its model."""
        if revision not in self._interfaces:
            self.state.uris |= {name: uri for name, (uri, _) in self.world.running.items()}
            model = self.load(self.state.uris[revision])
            key = DocumentKey(kind=DocumentKind.REFERENCE, deployment=self.name, name=revision)
            self.ledger.put_document(key, model.batch.reference.model_dump_json())
            target = Target(
                deployment=self.name,
                revision=revision,
                classes=model.package.contract.classes,
                are_texts=model.batch.predictor.has_text_classes,
            )
            self.ledger.declare_targets([target])
            self._interfaces[revision] = build_interface(model.package)
        return self._interfaces[revision]

    def _read_status(self, kind: Kind) -> dict[str, Any]:
        return dict((self.home.objects.get(kind, NAMESPACE, self.name) or {}).get("status") or {})

    def _read_seconds(self) -> float:
        return self.world.now.timestamp()
