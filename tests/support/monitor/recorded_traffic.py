"""A monitored model with labels and recorded inputs, into which a test plants a fault."""

from functools import cache

import numpy as np
from scipy.special import expit
from sluice_components.evaluate.performance import measure_performance
from sluice_ledger.batch import digest_user
from sluice_ledger.recorded_inputs import InputBlock, InputTable, RecordingPolicy, list_subjects
from sluice_ledger.records import Label, Prediction
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.reference import Reference
from sluice_package.schema import Column, Schema
from sluice_package.summary import summarize

from support.monitor.labelled_traffic import classify
from support.monitor.monitored_model import NAME, MonitoredModel, draw_customers

TYPES = {"age": "float", "spend": "float", "city": "string"}
TYPES |= {"year": "integer", "ticket": "string", "plan": "string"}
COLUMNS = [Column(name=name, type=kind, nullable=True) for name, kind in TYPES.items()]
CONTRACT = Contract(
    input=Schema(columns=[*COLUMNS, Column(name="income", type="float", personal=True)]),
    target="churn",
    classes=("0", "1"),
)
POLICY = RecordingPolicy(sample_rate=1, max_bytes=1 << 28, retention_seconds=86_400)


def draw(rng, rows, fault):
    """Return rows, predictions and labels. The model is calibrated, and unsure in Pune."""
    frame = draw_customers(rng, rows).assign(
        year=rng.integers(1997, 2006, rows),
        ticket=[f"t{one}" for one in rng.integers(10**9, size=rows)],
        plan="basic",
        income=rng.normal(size=rows),
        user=[f"u{one}" for one in rng.integers(10**6, size=rows)],
        flipped=False,
        label="",
    )
    fault(frame, rng.random(rows))
    stated = expit(np.where(frame.city == "Pune", 0.05, 1) * (frame.age - 40))
    truth = (rng.random(rows) < stated) ^ frame.flipped
    frame["label"] = frame.label.where(frame.label != "", truth.astype(int).astype(str))
    return frame, classify(stated.to_numpy(), truth.to_numpy())


def healthy(_frame, _draws):
    pass


@cache
def build_reference():
    frame, said = draw(np.random.default_rng(0), 10_000, healthy)
    profile = profile_frame(frame, CONTRACT.input).model_copy(update={"answers": said.answers})
    importances = dict.fromkeys(TYPES, 0.02) | {"year": 0.5, "age": 0.3, "city": 0.1}
    known = {"importances": importances, "performance": measure_performance(said, None)}
    return Reference.from_profile(CONTRACT, profile).model_copy(update=known)


class Traffic(MonitoredModel):
    def run(self, fault, *, rows=1000, minutes=4, recorded=True):
        """Serve and label rows, and return the diagnosis of the incident."""
        self.put_reference(build_reference())
        self.ledger.set_recording(NAME, POLICY if recorded else None)
        for _ in range(minutes):
            self.submit(*draw(self.rng, rows, fault))
            self.wait(1)
        return self.incidents[-1].status.diagnosis if self.incidents else ()

    def submit(self, frame, said):
        now, about = self.now.timestamp(), {"deployment": NAME, "revision": self.revision}
        ids, sure = [f"{now}-{row}" for row in frame.index], said.probability.max(axis=1)
        users = frame.user.map(digest_user).tolist()
        period = (now - 60, now)
        summary = summarize(self.reference, frame, said.predicted, sure, period, [users])
        self.report(summary.model_dump_json())
        common = {"row": 0, "at": now, "mirrored": False, **about}
        self.ledger.append_predictions(
            Prediction(request_id=name, prediction=str(one), confidence=p, subject=user, **common)
            for name, one, p, user in zip(ids, said.predicted, sure.tolist(), users, strict=True)
        )
        header = InputBlock(
            requests=[(name, now, [0]) for name in ids],
            types=TYPES,
            withheld=["income"],
            body="",
            subjects=list_subjects(users, [None] * len(ids), []),
            **about,
        )
        for block in InputTable(header, frame[[*TYPES]].to_dict("list")).split(POLICY):
            self.ledger.append_inputs(block)
        self.ledger.append_labels(
            Label(request_id=name, row=0, label=label, at=now)
            for name, label in zip(ids, frame.label, strict=True)
        )
