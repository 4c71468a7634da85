"""A local installation on a simulated clock.

The ledger, the monitor, training, backtests, the registry, the rollout controller and its
notifications are real. Models predict in this process, and Envoy and its counters are simulated.
"""

import json
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final, cast
from uuid import uuid4

import numpy as np
import pandas as pd
from results import ROOT
from sluice.services.backtest.run import BacktestOptions, Place, run_backtest
from sluice.services.installation.model_registry import (
    WorkspaceRegistry,
    build_resolver,
    tracking_uri,
)
from sluice_components.predict.job import ModelChoice
from sluice_core.api.modelmonitor import MonitorStatus
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.api.trainingrun import TrainingState
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import Revision
from sluice_kube.resources import MODEL_DEPLOYMENT, MODEL_MONITOR, Kind
from sluice_ledger.errors import StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind, SummaryRecord, name_shadow_revision
from sluice_ledger.records import Label, Prediction, Target
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.controller import MAX_POLLS_APART, ControllerSettings, MonitorController
from sluice_monitor.retraining.launcher import TRAINER, Report, Request, Task
from sluice_monitor.retraining.retrainer import Retrainer
from sluice_monitor.retraining.training import TrainingOptions, carry_out
from sluice_operator.controller.intervals import PollIntervals
from sluice_operator.controller.notifier import Notifier
from sluice_operator.evidence.backtests import read_backtest
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.comparison import compare_models
from sluice_operator.evidence.envoy import EnvoyEvidence
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.kube.folder import FolderApiServer
from sluice_operator.local_mode.controller import Controller
from sluice_operator.local_mode.home import KINDS, NAMESPACE, Home
from sluice_operator.notifications.receivers import ReceiversFile
from sluice_operator.rollout.interfaces import EvidenceSource
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.simulation.behaviour import Traffic
from sluice_operator.simulation.world import World
from sluice_package.interface import describe_interface
from sluice_package.objective import read_objective
from sluice_package.package import ModelPackage
from sluice_package.predictor import load_predictor
from sluice_package.reference import Reference
from sluice_package.summary import summarize
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.settings import STEPS

sys.path.insert(0, str(ROOT / "tests"))

from support.servers.receiver import run_endpoint  # type: ignore[import-not-found]

DAY: Final = timedelta(days=1)
SHORT_STEP: Final = timedelta(minutes=5)
"""The clock's step while a training or rollout is moving. Otherwise it jumps to the next day."""
QUIET_STEPS: Final = 2


@dataclass(frozen=True)
class Model:
    """A version that can predict."""

    package: ModelPackage

    @cached_property
    def reference(self) -> Reference:
        """The baseline that a model server stores for the monitor."""
        return Reference.from_package(self.package)

    @cached_property
    def interface(self) -> ModelInterface:
        """What a model server reports to the controller."""
        package = self.package
        plain = describe_interface(
            package.contract, package.profile, objective=read_objective(package)
        )
        return ModelInterface.model_validate(plain | {"digest": package.digest})

    @cached_property
    def _predictor(self) -> Any:
        return load_predictor(self.package)

    def predict(self, rows: pd.DataFrame) -> pd.DataFrame:
        """Return the rows with `prediction` and `confidence`."""
        names = [one.name for one in self.package.contract.input.columns]
        said = self._predictor.predict_columns({name: rows[name].to_numpy() for name in names})
        return rows.assign(prediction=said.predictions, confidence=said.confidences)


@dataclass
class SwitchedLedger:
    """Forwards calls to a ledger, unless it is down. The ledger stays open."""

    ledger: SqliteLedger
    is_down: bool = False

    def in_namespace(self, _namespace: str) -> "SwitchedLedger":
        """Local mode has one namespace."""
        return self

    def close(self) -> None:
        """Leave the shared ledger open."""

    def __getattr__(self, name: str) -> Any:
        if self.is_down:
            raise StoreError("the ledger does not respond", code="LedgerUnreachable")
        return getattr(self.ledger, name)


@dataclass(frozen=True, kw_only=True)
class InlineLauncher:
    """Does the work of the retraining worker at once, in this process."""

    options: TrainingOptions
    ledger: Ledger
    world: World
    reports: dict[str, Report] = field(default_factory=dict)

    def start(self, task: Task) -> str:
        """See `Launcher`."""
        request = task.request
        if request.name not in self.reports:
            is_backtest = bool(request.backtest)
            done = self._backtest(request) if is_backtest else carry_out(request, self.options)
            self.reports[request.name] = done
        return request.name

    def _backtest(self, request: Request) -> Report:
        body = json.loads(request.backtest)
        place = Place(
            body=body,
            spec=Spec.model_validate(body["spec"]),
            registry=tracking_uri(self.options.workspace),
            ledger=self.ledger,
            actor=TRAINER,
            now=self.world.now,
        )
        model = ModelChoice(uri=body["status"]["candidate"]["uri"])
        options = BacktestOptions(project=self.options.file)
        result = run_backtest(place, model, options, lambda *_: None)
        state = TrainingState.SUCCEEDED if result.submission else TrainingState.FAILED
        return Report(state=state, message=result.message)

    def poll(self, _namespace: str, name: str, /) -> Report | None:
        """See `Launcher`."""
        return self.reports.get(name)

    def release(self, name: str) -> None:
        """See `Launcher`."""
        self.reports.pop(name, None)

    def close(self) -> None:
        """See `Launcher`."""


class Installation:
    """Serves the rows of a table, which has the column `time`, and is indexed by request ID."""

    def __init__(
        self, stack: ExitStack, project: Path, requests: pd.DataFrame, start: datetime, seed: int
    ) -> None:
        """Create the state directory and the workspace beside the project file."""
        self.name, self._requests = project.parent.name, requests
        self._rng = np.random.default_rng(seed)
        world = self.world = World(traffic=Traffic(per_second=10), now=start, seed=seed)
        self.home, self.workspace = Home(root=project.with_name(".sluice")), project.with_name("ws")
        self.home.create()
        folder = FolderApiServer(self.home.root / "objects", KINDS, clock=lambda: world.now)
        vars(self.home)["objects"] = folder
        self.file = self.home.root / "ledger.db"
        self.store = stack.enter_context(closing(SqliteLedger(self.file, self._read_seconds)))
        self.switch = SwitchedLedger(self.store)
        self._ledger = ledger = cast("Ledger", self.switch)
        runner = ModuleRunner(None, {})
        runner.inline_steps = frozenset(STEPS)
        options = TrainingOptions(file=project, workspace=self.workspace, runner=runner)
        self.launcher = InlineLauncher(options=options, ledger=ledger, world=world)
        settings = ControllerSettings(poll_seconds=DAY.total_seconds() / MAX_POLLS_APART)
        retrainer = Retrainer(folder, self.launcher)
        self._monitor = MonitorController(folder, ledger, settings, retrainer, lambda: world.now)
        self._receiver = stack.enter_context(run_endpoint())
        self.models: dict[str, Model] = {}
        self.served: list[pd.DataFrame] = []
        """The predictions that clients got, with their `revision`."""
        self._spool: list[tuple[str, list[Any]]] = []
        """Each write that the ledger has not accepted yet, as its method and records."""

    def start(self) -> None:
        """Start the controller. The registry must exist."""
        file = self.home.root / "receivers.yaml"
        receiver = {"name": "team", "url": self._receiver.origin, "signingKey": f"whsec_{'A' * 32}"}
        file.write_text(json.dumps({"receivers": [receiver]}))
        self._notifier = Notifier(ReceiversFile(file), self._read_seconds)
        evidence = LedgerEvidence(lambda: self._ledger, self._read_seconds)
        sources: dict[str, EvidenceSource] = dict.fromkeys(EnvoyEvidence.METRICS, self.world)
        sources |= dict.fromkeys(evidence.METRICS, evidence)
        clients = replace(
            self.world.clients,
            evidence=EvidenceByMetric(sources),
            compare_models=partial(compare_models, self._read_interface),
            read_backtest=partial(read_backtest, evidence.read_document, self._read_interface),
            builtin_metrics=frozenset(sources),
        )
        self._controller = Controller(
            self.home,
            clients,
            clock=self._read_seconds,
            registry=WorkspaceRegistry(tracking_uri(self.workspace)),
            notifier=self._notifier,
            intervals=PollIntervals(passing=timedelta(0), idle=SHORT_STEP / 2),
        )

    @property
    def messages(self) -> list[dict[str, Any]]:
        """The CloudEvents that the receiver has accepted."""
        return [one.json for one in self._receiver.accepted]

    @property
    def rollout(self) -> ModelDeploymentStatus:
        """The status of the deployment."""
        return ModelDeploymentStatus.model_validate(self._read_status(MODEL_DEPLOYMENT))

    @property
    def findings(self) -> MonitorStatus:
        """The status of the monitor."""
        return MonitorStatus.model_validate(self._read_status(MODEL_MONITOR))

    def submit(self, labels: pd.Series) -> None:
        """Submit labels by request ID."""
        at = self._read_seconds()
        records = [Label(request_id=str(k), row=0, label=str(v), at=at) for k, v in labels.items()]
        self._spool.append(("append_labels", records))

    def run_until(self, end: datetime) -> None:
        """Take short steps while anything moves, and then one step to `end`."""
        before, quiet = self._describe_progress(), 0
        self._advance(end - self.world.now)
        while quiet < QUIET_STEPS:
            self._run_passes()
            after = self._describe_progress()
            is_busy = self.rollout.phase in {"Progressing", "Baking"} or "Checking" in after
            before, quiet = after, 0 if after != before or is_busy else quiet + 1
            if self.rollout.phase in {"Healthy", "RolledBack"} and quiet:
                return
            if self.world.now - end > DAY / 8:
                return
            self._advance(SHORT_STEP)

    def _run_passes(self) -> None:
        self._monitor.run_once()
        self._controller.registry.run_once()
        self._controller.reconcile_due()
        self._notifier.run_once()

    def _describe_progress(self) -> str:
        status, words = self._read_status(MODEL_DEPLOYMENT), self._read_status(MODEL_MONITOR)
        parts = status.get("phase"), status.get("step"), status.get("attempt"), self.world.routes
        return f"{parts} {words.get('retraining', '')[:8]} {words.get('revision')}"

    def _advance(self, span: timedelta) -> None:
        times = [one.replace(tzinfo=None) for one in (self.world.now, self.world.now + span)]
        first, last = self._requests["time"].searchsorted(times)
        for rows, revision, is_mirrored in self._route(self._requests.iloc[first:last]):
            self._serve(rows, revision, is_mirrored=is_mirrored)
        self.world.advance(span)
        while self._spool and not self.switch.is_down:
            method, records = self._spool.pop(0)
            getattr(self.store, method)(records)

    def _route(self, rows: pd.DataFrame) -> Iterator[tuple[pd.DataFrame, str, bool]]:
        routes, draws, low = self.world.routes, 100 * self._rng.random(len(rows)), 0
        for revision, weight in routes.weights.items():
            yield rows[(low <= draws) & (draws < low + weight)], revision, False
            low += weight
        for revision, share in routes.mirror.items():
            yield rows[draws < share], revision, True

    def _serve(self, rows: pd.DataFrame, revision: str, *, is_mirrored: bool) -> None:
        if rows.empty:
            return
        model = self.load(revision)
        rows = model.predict(rows)
        times = (rows["time"] - pd.Timestamp(0)).dt.total_seconds().tolist()
        said, sure = rows["prediction"].to_numpy(), rows["confidence"].to_numpy()
        about: dict[str, Any] = {"deployment": self.name, "revision": revision, "row": 0}
        records = [
            Prediction(
                request_id=key,
                prediction=str(one),
                confidence=p,
                mirrored=is_mirrored,
                at=at,
                **about,
            )
            for key, one, p, at in zip(rows.index, said.tolist(), sure.tolist(), times, strict=True)
        ]
        summary = SummaryRecord(
            summary_id=uuid4().hex,
            deployment=self.name,
            revision=name_shadow_revision(revision) if is_mirrored else revision,
            body=summarize(
                model.reference, rows, said, sure, (times[0], times[-1])
            ).model_dump_json(),
        )
        self._spool += [("append_predictions", records), ("append_summaries", [summary])]
        if not is_mirrored:
            self.served.append(rows.assign(revision=revision))

    def load(self, revision: str) -> Model:
        """Return a revision's model. The first call declares it, as its server would."""
        if revision not in self.models:
            resolve, uri = (
                build_resolver(tracking_uri(self.workspace)),
                self.world.running[revision][0],
            )
            model = Model(ModelPackage.open(resolve(Revision(name=revision, uri=uri))))
            key = DocumentKey(kind=DocumentKind.REFERENCE, deployment=self.name, name=revision)
            self.store.put_document(key, model.reference.model_dump_json())
            classes = model.package.contract.classes
            target = Target(deployment=self.name, revision=revision, classes=classes)
            self.store.declare_targets([target])
            self.models[revision] = model
        return self.models[revision]

    def _read_interface(self, revision: str) -> ModelInterface:
        return self.load(revision).interface

    def _read_status(self, kind: Kind) -> dict[str, Any]:
        return dict((self.home.objects.get(kind, NAMESPACE, self.name) or {}).get("status") or {})

    def _read_seconds(self) -> float:
        return self.world.now.timestamp()
