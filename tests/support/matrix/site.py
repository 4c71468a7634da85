"""An installation with the real controller, ledger and model code, and simulated routing."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from functools import cache, partial
from pathlib import Path
from typing import Any

import pandas as pd
from sluice_core.api.load import parse
from sluice_core.api.v1alpha1 import Metric
from sluice_core.phase import Phase
from sluice_kube.resources import MODEL_DEPLOYMENT, Object
from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.comparison import compare_models
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.local_mode.controller import Controller
from sluice_operator.local_mode.home import Home
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.rollout.status import Status
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.world import World
from sluice_package.interface import describe_interface
from sluice_package.objective import read_objective
from sluice_package.package import ModelPackage
from sluice_package.predictor import Predictions
from sluice_serving.json_rows import RecordRows
from sluice_serving.metrics import LedgerMetrics
from sluice_serving.model_service import ModelService
from sluice_serving.predictor import build_target, predict_columns
from sluice_serving.recorder import AnsweredRequest, RevisionLabels, SpoolWriter
from sluice_serving.settings import RuntimeSettings

NAME, PER_SECOND = "rows", 20


class Site:
    """One deployment, on a clock that only `run` advances."""

    def __init__(self, folder: Path, packages: Sequence[ModelPackage]) -> None:
        self.packages, self.home = packages, Home(root=folder)
        self.world = World(
            traffic=Traffic(per_second=PER_SECOND),
            now=pd.Timestamp.now("UTC").normalize().to_pydatetime(),
        )
        self.world.behaviours = {
            one.folder.as_uri(): Behaviour(startup=timedelta(0)) for one in packages
        }
        self.home.create()
        self.ledger = SqliteLedger(folder / "ledger.db", clock=self.clock)
        source = LedgerEvidence(lambda: self.ledger, self.clock)
        sources = dict.fromkeys(Metric, self.world) | dict.fromkeys(source.METRICS, source)
        clients = replace(
            self.world.clients,
            evidence=EvidenceByMetric(sources),
            compare_models=partial(compare_models, lambda name: _describe(self.find_package(name))),
            builtin_metrics=frozenset(sources),
        )
        self._controller = Controller(
            self.home,
            clients,
            clock=self.clock,
            open_ledger=lambda _: self.ledger,
        )

    def clock(self) -> float:
        return self.world.now.timestamp()

    @property
    def status(self) -> Status:
        return self.home.status(NAME)

    @property
    def body(self) -> Object:
        return self.home.objects.get(MODEL_DEPLOYMENT, "default", NAME)

    def apply(self, **spec: Any) -> None:
        head = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
        self.home.apply(parse(head | {"metadata": {"name": NAME}, "spec": spec}))
        self.run(5, 5)

    def deploy(self, *places: int, **spec: Any) -> list[str]:
        """Apply these packages in turn, and return the names of their revisions."""
        for place in places:
            self.apply(model={"uri": self.packages[place].folder.as_uri()}, **spec)
        status = self.status
        assert status.phase is not Phase.FAILED, status.message
        return [one.name for one in (status.stable, status.candidate) if one]

    def run(self, *steps: float) -> None:
        """Reconcile after each of these numbers of seconds."""
        for seconds in steps:
            self.world.advance(timedelta(seconds=seconds))
            self._controller.reconcile_due()

    def find_package(self, revision: str) -> ModelPackage:
        uri, _ = self.world.running[revision]
        return next(one for one in self.packages if one.folder.as_uri() == uri)

    def start_server(self, revision: str) -> ModelService:
        """Return a revision's model server, which has declared its classes."""
        service = _load(self.find_package(revision).folder, revision)
        self.ledger.declare_targets(
            [build_target(service.predictor, service.contract, NAME, revision)]
        )
        return service

    def serve(self, revision: str, rows: pd.DataFrame, *, mirrored: bool = False) -> Predictions:
        """Predict and record the rows as separate requests. One that would fail has no record."""
        service = self.start_server(revision)
        rows = rows.dropna(subset=self.find_package(revision).folder.name)
        inputs = RecordRows(list_records(rows))
        columns = service.parser.parse_columns(inputs)
        answer = predict_columns(service.predictor, columns)
        tags = service.tagger.tag(inputs, columns, mirrored=mirrored)
        labels = RevisionLabels(deployment=NAME, revision=revision)
        writer = SpoolWriter(self, labels, LedgerMetrics(NAME, revision))
        for row, key in enumerate(rows.request_id):
            one = slice(row, row + 1)
            own = Predictions(
                predictions=answer.predictions[one],
                confidences=answer.confidences and answer.confidences[one],
            )
            segments = tags and {name: values[one] for name, values in tags.items()}
            writer.record(AnsweredRequest(key, mirrored, own, self.clock(), segments))
        writer.start()
        assert writer.close(within=60)
        return answer

    def write_blocks(self, blocks: Sequence[PredictionBlock]) -> int:
        """Stand in for the spool and its shipper."""
        return self.ledger.append_blocks(blocks)


def list_records(rows: pd.DataFrame) -> list[dict[str, Any]]:
    """Return the rows as a client sends them, without labels and times."""
    sent = rows.drop(columns=["y", "day"], errors="ignore")
    cells = sent.astype(object).where(sent.notna(), None).to_numpy().tolist()
    names = list(sent)
    return [dict(zip(names, one, strict=True)) for one in cells]


@cache
def _load(folder: Path, revision: str) -> ModelService:
    return ModelService.from_package(folder, RuntimeSettings(deployment=NAME, revision=revision))


def _describe(package: ModelPackage) -> ModelInterface:
    facts = {"segments": (), "has_views": False, "objective": read_objective(package)}
    return ModelInterface.model_validate(
        describe_interface(package.contract, package.profile, **facts)
    )
