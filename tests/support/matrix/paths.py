"""Every way in which labels and predictions become a verdict, each from its own entry.

The live paths also differ in how their labels arrive: as an uploaded file, from Python, over HTTP,
by an incremental import, or from a topic.
"""

import json
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import cached_property
from pathlib import Path
from typing import Any

import httpx
import numpy as np
import pandas as pd
import sluice
from confluent_kafka import Message
from sluice.errors import SluiceError
from sluice.services.backtest.run import BacktestOptions, Place, run_backtest
from sluice.services.labels.incremental.run import LabelImport, import_labels, parse_label_source
from sluice.services.labels.outcome_files import read_labels
from sluice.services.labels.outcomes import build_labels, submit_labels
from sluice_base.errors import CodedError
from sluice_client import PredictionLogger
from sluice_components.predict.job import BatchJob, Locations, ModelChoice
from sluice_components.predict.model import choose_stable
from sluice_components.predict.stage import predict
from sluice_components.project.source import Source
from sluice_core.api.defaults import apply_defaults
from sluice_core.api.metric import LABEL_METRICS
from sluice_core.api.modelmonitor import Signal
from sluice_core.api.serving import Stream
from sluice_core.api.v1alpha1 import Spec
from sluice_ledger.monitoring import DocumentKey, DocumentKind, SummaryRecord
from sluice_ledger.server.local import serve_labels
from sluice_monitor.deployment import Deployment
from sluice_monitor.tracker import Tracker
from sluice_package.package import ModelPackage
from sluice_package.reference import Reference
from sluice_package.summary import summarize
from sluice_serving.record_batch import BatchScorer, RecordBatch, build_document
from sluice_streams.deployment import DeploymentWatch
from sluice_streams.ledger.outcomes import LABELS, Outcome, parse_outcomes, submit_outcomes
from sluice_streams.scoring.batch import Reply
from sluice_streams.scoring.messages import Outgoing
from sluice_streams.scoring.recorder import append_predictions, read_predictions
from sluice_streams.scoring.records import Record, RecordParser
from sluice_streams.scoring.scorer import Scorer
from sluice_streams.settings import Settings
from sluice_streams.worker import Context, WorkerStatus
from sluice_topics.formats import Decoder

from support.matrix.site import NAME, PER_SECOND, Site, list_records
from support.matrix.tasks import MODELS, Task, evaluate_model
from support.matrix.troubles import START

SAFE, HARM, OPEN, REFUSED = "Safe", "Harm", "Inconclusive", "Refused"
DAY, MAX_DAYS = 86_400, 4
DEFAULT = {"strategy": {"type": "Canary"}}
"""Its first steps are a shadow that waits for a verdict on quality."""


@dataclass
class Run:
    """One table on one path."""

    task: Task
    rows: pd.DataFrame
    packages: Sequence[ModelPackage]
    folder: Path
    output: list[str] = field(default_factory=list)
    """The messages, notes, warnings and errors that the user sees."""

    def judge(self, path: "Callable[[Run], str]") -> str:
        """Return the path's verdict."""
        self.rows = self.rows.assign(request_id="r" + self.rows.index.astype(str))
        try:
            with self.note_errors():
                return path(self)
            return REFUSED
        finally:
            if "site" in vars(self):
                self.site.ledger.close()

    @contextmanager
    def note_errors(self) -> Iterator[None]:
        with warnings.catch_warnings(record=True, action="always") as caught:
            try:
                yield
            except (CodedError, SluiceError) as error:
                self.output.append(str(error))
        self.output += [str(one.message) for one in caught]

    @cached_property
    def site(self) -> Site:
        site, uri = Site(self.folder / "home", self.packages), self.packages[1].folder.as_uri()
        if failures := self.rows.new.isna().mean():  # the simulated router counts them
            site.world.behaviours[uri] = replace(site.world.behaviours[uri], error_rate=failures)
        return site

    @property
    def time(self) -> str:
        return "day" if "day" in self.rows else ""

    def write(self, rows: pd.DataFrame, name: str = "rows.csv") -> Path:
        rows.to_csv(self.folder / name, index=False)
        return self.folder / name

    def iter_days(self) -> Iterator[pd.DataFrame]:
        """Yield the traffic day by day. Many days are compressed into a few."""
        days = self.rows.day.dt.date.factorize()[0] if self.time else np.zeros(len(self.rows), int)
        for day, rows in self.rows.groupby(days * MAX_DAYS // max(days.max() + 1, MAX_DAYS)):
            self.site.run(DAY if day else 20)
            yield rows

    def list_labels(self) -> list[dict[str, Any]]:
        """Return the known labels as JSON objects."""
        known = self.rows.dropna(subset="y")
        pairs = zip(known.request_id.tolist(), known.y.tolist(), strict=True)
        return [{"request_id": key, "label": label} for key, label in pairs]

    def submit_series(self) -> None:
        with self.note_errors():
            labels = build_labels(self.rows.request_id, self.rows.y, 0, correct=False, by="")
            submit_labels(self.site.ledger, labels)

    def finish_rollout(self) -> str:
        """Return Safe if the rollout gets past the step that waits for labels."""
        before = self.site.status
        self.site.run(40, 40, 40)
        status = self.site.status
        shown = self.site.body["status"]
        gates = (one for one in shown.get("gates", ()) if one["metric"] in LABEL_METRICS)
        self.output += [shown["message"], *(one.get("message", "") for one in gates)]
        if before.candidate is None or status.going_back or status.rejected:
            return HARM
        return SAFE if status.step > before.step or status.stable != before.stable else OPEN

    def predict_outside(self, column: str, rows: pd.DataFrame) -> Any:
        """Return a model's outputs as a user's own code has them."""
        if self.task.classes and not self.task.has_scores:
            return self.task.name_classes(rows[column])
        return self.task.build_model(column).read(rows)


def compare(run: Run) -> str:
    task, rows = run.task, run.rows.drop(columns="request_id")
    rows = rows.assign(**{one: run.predict_outside(one, rows) for one in MODELS})
    is_typed = task.dtype != "float64"
    found = sluice.compare(
        rows if is_typed else run.write(rows),
        *MODELS,
        label="y",
        weight=task.weight,
        objective=task.goal,
        loss=task.loss,
        positive=task.classes[1] if task.has_scores else None,
        threshold=task.target.get("threshold", 0.5 if task.has_scores else None),
    )
    run.output += [found.message, *found.notes]
    return found.verdict


def training(run: Run) -> str:
    task, rows, sections = run.task, run.rows.drop(columns="request_id"), {"champion": {}}
    if run.time:
        first = rows.day[0]
        rows = pd.concat([task.draw(1, 200, seed=3).assign(day=first - pd.Timedelta(days=9)), rows])
        sections["split"] = {
            "method": "temporal",
            "after": str(START.date() - pd.Timedelta(days=2)),
        }
    project = task.build_project(is_dated=bool(run.time), **sections)
    champion = f"{run.packages[0].folder}#{run.packages[0].digest}"
    found = evaluate_model(project, task.build_model("new"), rows, run.folder, champion)
    run.output += [found.champion.reason, *(one.reason for one in found.champion.losses)]
    return found.champion.verdict or OPEN


def backtest(run: Run) -> str:
    run.site.deploy(0, **DEFAULT)
    body = run.site.body
    spec = apply_defaults(Spec.model_validate(body["spec"]))
    place = Place(body=body, spec=spec, registry="", ledger=run.site.ledger, actor="ann")
    table = str(run.write(run.rows.drop(columns="request_id")))
    options = BacktestOptions(table=table, time=run.time, assume_unseen=True)
    candidate = ModelChoice(uri=run.packages[1].folder.as_uri())
    found = run_backtest(place, candidate, options, lambda *_: None)
    run.output += [found.message, *found.notes]
    return found.verdict


def shadow(run: Run) -> str:
    stable, candidate = run.site.deploy(0, 1, **DEFAULT)
    for rows in run.iter_days():
        run.site.serve(stable, rows)
        run.site.serve(candidate, rows, mirrored=True)
    file = run.write(run.rows[["request_id", "y"]].rename(columns={"y": "label"}).dropna())
    with run.note_errors():
        labels, doubtful = read_labels(file, None, correct=False)
        submit_labels(run.site.ledger, [one.record for one in labels], doubtful)
    return run.finish_rollout()


def canary(run: Run) -> str:
    metric = "Accuracy" if run.task.classes else "MeanAbsoluteError"
    gate = {"name": "quality", "metric": metric, "role": "Objective", "comparison": "Relative"}
    gate |= {"margin": "1.2", "labels": {"maturity": "10s"}}
    errors = {"name": "errors", "metric": "ErrorRate", "margin": "2"}
    steps = [{"setWeight": 50}, {"analysis": {"gates": ["quality"], "maxDuration": "168h"}}]
    strategy = {"type": "Canary", "steps": steps}
    revisions = run.site.deploy(0, 1, strategy=strategy, gates=[gate, errors])
    for rows in run.iter_days():
        sides = np.random.default_rng(0).integers(2, size=len(rows))
        for side, revision in enumerate(revisions):
            run.site.serve(revision, rows[sides == side])
        if rows.new.isna().any():  # the simulated router must count as many requests as the ledger
            run.site.run(*[10] * (len(rows) // (10 * PER_SECOND)))
    run.submit_series()
    return run.finish_rollout()


def _log_both(run: Run, logger: PredictionLogger, rows: pd.DataFrame) -> None:
    for version in MODELS:
        outputs = {"prediction": (values := run.predict_outside(version, rows))}
        if run.task.has_scores:
            places = values >= run.task.target.get("threshold", 0.5)
            outputs = {"prediction": run.task.name_classes(places), "score": values}
        ids, mirrored = rows.request_id, version == "new"
        logger.log(NAME, version=version, request_id=ids, mirrored=mirrored, **outputs)
    assert not logger.flush(60).pending


def log_only(run: Run) -> str:
    task, site = run.task, run.site
    response = {"classes": list(map(str, task.classes))} if task.classes else {}
    response |= {"positive": str(task.classes[1])} if task.has_scores else {}
    model = {"version": "new", "baseline": {"version": "old"}, "objective": {"goal": task.goal}}
    model |= {"response": response} if response else {}
    gate = {"name": "quality", "metric": "CustomLoss", "loss": task.loss, "role": "Objective"}
    own = {"gates": [gate]} if task.loss else {}  # there is no package that could declare it
    site.apply(backend={"type": "External"}, model=model, strategy={"type": "Shadow"}, **own)
    with serve_labels(site.ledger, lambda _: None) as port:
        url = f"http://127.0.0.1:{port}"
        with PredictionLogger(url) as logger:
            for rows in run.iter_days():
                _log_both(run, logger, rows)
        body = json.dumps({"records": [one | {"at": site.clock()} for one in run.list_labels()]})
        with httpx.Client(trust_env=False, verify=False, timeout=60) as client:
            headers = {"content-type": "application/json"}
            reply = client.post(f"{url}/v1/labels", content=body, headers=headers)
    run.output += [reply.text] if reply.is_error else []
    return run.finish_rollout()


def batch(run: Run) -> str:
    site, target, outputs = run.site, run.folder / "out.parquet", []

    class Places(Locations):
        def open_ledger(self, namespace: str) -> Any:
            return nullcontext(site.ledger)

    for revision in site.deploy(0, 1, **DEFAULT):
        site.start_server(revision)
    for rows in run.iter_days():
        source = Source(path=str(run.write(rows.drop(columns=["y", "request_id"]))))
        job = BatchJob(model=choose_stable(site.body), source=source, target=str(target))
        run.output += predict(job, Places(ledger="shared"), clock=site.clock).warnings
        outputs.append(pd.read_parquet(target)[["request_id"]].assign(label=rows.y.to_numpy()))
    file = run.write(pd.concat(outputs).dropna(), "labels.csv")
    with run.note_errors():
        import_labels(
            site.ledger, LabelImport(source=parse_label_source({"path": str(file)}, None))
        )
    return run.finish_rollout()


class _Topics:
    """Stands in for the broker, and for the HTTP call from the scorer to a model server."""

    def __init__(self, site: Site) -> None:
        self._site, self.results = site, list[Outgoing]()

    def commit(self, messages: dict[str, Sequence[Outgoing]]) -> None:
        self.results = list(messages["out"])

    def score(self, revision: str, records: Sequence[Record], **options: Any) -> Reply:
        service = self._site.start_server(revision)
        sent = RecordBatch(
            records=[json.loads(one.body) for one in records],
            ids=[one.request_id for one in records],
            subjects=[one.subject for one in records],
            **options,
        )
        return Reply(**build_document(service, sent, BatchScorer(service, sent, 60).score()))


def _to_messages(values: Sequence[Any]) -> list[Message]:
    return [
        Message(topic="in", partition=0, offset=offset, value=json.dumps(one).encode())
        for offset, one in enumerate(values)
    ]


def stream(run: Run) -> str:
    site, status = run.site, WorkerStatus("scorer")
    topics = {"brokers": "kafka://broker.invalid:9092", "input": "in", "output": "out"}
    topics |= {"rejected": "rejected", "idField": "request_id"}
    site.deploy(0, 1, **DEFAULT)
    body = site.body
    watch = DeploymentWatch(lambda: body | {"spec": {"stream": topics}}, lambda: 0)
    watch.refresh()
    settings = Settings(stream_deployment=NAME, ledger="sqlite:///unused.db")
    context = Context(settings=settings, stream=Stream.model_validate(topics), watch=watch)
    scorer, parser = Scorer(context), RecordParser(context.stream, Decoder({}))
    fake: Any = _Topics(site)
    for rows in run.iter_days():
        scorer.process(_to_messages(list_records(rows)), parser, fake, fake, status)
        results = (Message(headers=[("sluice-ledger", one.entry)]) for one in fake.results)
        found = [*read_predictions(results, context), *scorer.shadow.mirror_next(fake)]
        append_predictions(site.ledger, [replace(one, at=site.clock()) for one in found], status)
    parsed = list(parse_outcomes(LABELS, _to_messages(run.list_labels()), Decoder({})))
    valid = [one for one in parsed if isinstance(one, Outcome)]
    rejected = submit_outcomes(LABELS, valid, site.ledger.take_labels).rejections
    run.output += {one.reason for one in (*parsed, *rejected) if not isinstance(one, Outcome)}
    return run.finish_rollout()


def monitor(run: Run) -> str:
    """The candidate serves, and the monitor compares it with a hold-out as good as stable."""
    site, reference = run.site, Reference.from_package(run.packages[1])
    (revision,) = site.deploy(1, **DEFAULT)
    key = DocumentKey(kind=DocumentKind.REFERENCE, deployment=NAME, name=revision)
    site.ledger.put_document(key, reference.model_dump_json())
    for day, rows in enumerate(run.iter_days()):
        answer, now = site.serve(revision, rows), site.clock()
        outputs = (
            np.array(answer.predictions),
            answer.confidences and np.array(answer.confidences),
        )
        body = summarize(
            reference, rows.dropna(subset="new"), *outputs, (now - 60, now)
        ).model_dump_json()
        record = SummaryRecord(summary_id=str(day), deployment=NAME, revision=revision, body=body)
        site.ledger.append_summaries([record])
    run.submit_series()
    tracker = Tracker(site.ledger, Deployment.from_object(site.body))
    for seconds in (60, 600, 3600):
        findings = tracker.check(datetime.fromtimestamp(site.clock() + seconds, UTC)).findings
    run.output += [
        f"{one.signal}={one.alarm}: {one.message}"
        for one in findings
        if one.alarm or one.signal is Signal.DECAY
    ]
    decay = next(one for one in findings if one.signal is Signal.DECAY)
    has_drifted = any(one.alarm for one in findings if one.signal is Signal.ANSWER_DRIFT)
    if has_drifted and not decay.alarm and run.rows.y.isna().tail(100).all():
        return OPEN  # drift is all that can be known about the latest rows
    return {True: HARM, False: SAFE, None: OPEN}[decay.alarm]


PATHS = {
    one.__name__: one
    for one in (compare, training, backtest, shadow, canary, log_only, batch, stream, monitor)
}
