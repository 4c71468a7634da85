"""A deployment with traffic, on any API server and ledger, and a monitor with a simulated clock."""

from datetime import UTC, datetime, timedelta
from functools import cache
from uuid import uuid4

import numpy as np
import pandas as pd
from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import ModelMonitor
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, MODEL_MONITOR
from sluice_ledger.monitoring import DocumentKey, DocumentKind, SummaryRecord
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_package.contract import Contract
from sluice_package.profile import AnswerProfile, profile_frame
from sluice_package.reference import Reference
from sluice_package.schema import Column, Schema
from sluice_package.summary import summarize

NAME = "churn"
TYPES = {"age": "float", "spend": "float", "city": "string"}
CONTRACT = Contract(
    input=Schema(columns=[Column(name=name, type=kind) for name, kind in TYPES.items()]),
    target="churn",
    classes=("0", "1"),
)


def draw_customers(rng, rows, age=0.0, spend=0.0):
    """Draw customers whose numeric columns are shifted by the given standard deviations."""
    return pd.DataFrame(
        {
            "age": 40 + 10 * rng.normal(age, size=rows),
            "spend": rng.lognormal(spend, size=rows),
            "city": rng.choice(["Oslo", "Lima", "Pune"], rows),
        }
    )


@cache
def build_reference():
    rng = np.random.default_rng(0)
    answers = AnswerProfile.from_classes(rng.choice(["0", "1"], 5000).tolist())
    profile = profile_frame(draw_customers(rng, 20_000), CONTRACT.input)
    reference = Reference.from_profile(CONTRACT, profile.model_copy(update={"answers": answers}))
    return reference.model_copy(update={"importances": {"age": 0.7, "spend": 0.01, "city": 0.29}})


class MonitoredModel:
    def __init__(self, api, ledger, namespace="default", **monitor):
        self.api, self.ledger, self.namespace = api, ledger, namespace
        self.now, self.rng = datetime.now(UTC), np.random.default_rng(1)
        self.apply(**monitor)
        self.promote("v1")
        self.monitors = [self.start_monitor()]

    def start_monitor(self):
        settings = ControllerSettings(namespaces=(self.namespace,), poll_seconds=60)
        return MonitorController(self.api, self.ledger, settings, clock=lambda: self.now)

    def apply(self, **monitor):
        spec = {"model": {"uri": "models:/churn/1"}, "strategy": {"type": "Canary"}}
        metadata = {"name": NAME, "namespace": self.namespace}
        spec |= {"monitor": monitor} if monitor else {}
        self.api.apply(MODEL_DEPLOYMENT, {"metadata": metadata, "spec": spec})

    def promote(self, revision, previous=""):
        self.revision = revision
        self.put_reference(build_reference())
        status = {"stable": {"name": revision, "uri": f"models:/churn/{revision[1:]}"}}
        status |= {"previous": {"name": previous}} if previous else {}
        body = self.api.get(MODEL_DEPLOYMENT, self.namespace, NAME)
        self.api.replace_status(MODEL_DEPLOYMENT, {**body, "status": status})

    def key(self, kind):
        name = self.namespace if kind is DocumentKind.STATE else self.revision
        return DocumentKey(kind=kind, deployment=NAME, name=name)

    def put_reference(self, reference):
        self.reference = reference
        self.ledger.put_document(self.key(DocumentKind.REFERENCE), reference.model_dump_json())

    def summarize(self, rows=500, **shifts):
        frame, end = draw_customers(self.rng, rows, **shifts), self.now.timestamp()
        return summarize(
            self.reference, frame, self.rng.integers(0, 2, rows), period=(end - 60, end)
        )

    def report(self, body):
        about = {"deployment": NAME, "revision": self.revision}
        self.ledger.append_summaries([SummaryRecord(summary_id=uuid4().hex, body=body, **about)])

    def serve(self, minutes, rows=500, **shifts):
        for _ in range(minutes):
            self.report(self.summarize(rows, **shifts).model_dump_json())
            self.wait(1)

    def wait(self, minutes):
        for _ in range(minutes):
            self.now += timedelta(minutes=1)
            for monitor in self.monitors:
                monitor.run_once()

    def act(self, verb, reason=""):
        body = self.api.get(INCIDENT, self.namespace, self.incidents[-1].metadata.name)
        actions = [*body["spec"].get("actions", ()), {"verb": verb, "by": "ann", "reason": reason}]
        self.api.replace(INCIDENT, {**body, "spec": {**body["spec"], "actions": actions}})
        self.wait(1)

    @property
    def status(self):
        return ModelMonitor.model_validate(self.api.get(MODEL_MONITOR, self.namespace, NAME)).status

    def condition(self, signal):
        return next(one for one in self.status.conditions if one.type == signal)

    @property
    def incidents(self):
        found = map(Incident.model_validate, self.api.list(INCIDENT, self.namespace))
        return sorted(found, key=lambda incident: incident.spec.number)

    @property
    def endings(self):
        return [one.status.resolution or one.status.state for one in self.incidents]
