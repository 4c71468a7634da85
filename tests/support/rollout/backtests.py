"""Backtests of simulated rows, through the real submission, ledger and rollout rules."""

from dataclasses import replace
from datetime import timedelta

import numpy as np
from sluice.services.backtest.judging import Trial, submit
from sluice_components.backtest.scored_rows import ModelScores, ScoredRows
from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import BACKTEST
from sluice_core.tally import ModelObjective
from sluice_core.types import Revision
from sluice_ledger.monitoring import DocumentKey, DocumentKind

from support.rollout.shadow import ShadowRollout, SimulatedPairs

BINARY = ModelObjective(goal="classify", positive="1")
ACCURACY = {"metric": "Accuracy", "margin": "0.02", "tolerance": "0.01", "minSamples": 2000}


def build_rows(labels, *predictions, seed=0, scores=None, **fields):
    hashes = np.random.default_rng(seed).integers(2**64, size=len(labels), dtype=np.uint64)
    scores = np.full((len(predictions), len(labels)), np.nan) if scores is None else scores
    models = (ModelScores(*one, hashes) for one in zip(predictions, scores, strict=True))
    named = dict(zip(("stable", "candidate", "anchor"), models, strict=False))
    return ScoredRows(source="past.csv", rows_read=len(labels), labels=labels, **named, **fields)


def to_classes(flags):
    return np.where(flags, "1", "0").astype(object)


def draw_rows(*gains, count=5000, differ=0.05, seed=0, **fields):
    """Return rows on which stable, the candidate and any anchor have these gains in accuracy."""
    rng = np.random.default_rng(seed)
    truth, is_hard = rng.random(count) < 0.5, rng.random(count) < 2 * differ
    wrong = (is_hard & (rng.random(count) > 0.5 + gain / 2 / differ) for gain in gains)
    predictions = (to_classes(truth ^ one) for one in wrong)
    return build_rows(to_classes(truth), *predictions, seed=seed, **fields)


class BacktestRollout(ShadowRollout):
    """A deployment with a backtest step, and a shadow that waits for the gate `quality`."""

    def __init__(self, ledger, gate=ACCURACY, objective=BINARY, **step):
        steps = [
            {"backtest": {"source": "past.csv"} | step},
            {"mirror": {"percent": 100}},
            {"analysis": {"gates": ["quality"], "maxDuration": "168h"}},
        ]
        plain = {
            "model": {"uri": "sim://1"},
            "strategy": {"type": "Shadow", "steps": steps},
            "rollback": {"bake": "0s"},
            "gates": [{"name": "quality", "comparison": "Paired", "role": "Objective", **gate}],
        }
        self.ledger = ledger
        super().__init__(Spec.model_validate(plain), objective)

    def begin(self, live, delay=np.inf):
        """Start a rollout with one live pair a second, by default without labels."""
        models, count = (live.stable, live.candidate), len(live.labels)
        pairs = SimulatedPairs(
            times=np.arange(count),
            predictions=np.stack([one.predictions for one in models]),
            confidences=np.stack([one.confidences for one in models]),
            labels=live.labels,
            delays=np.full(count, delay),
        )
        self.start(pairs)

    def submit(self, rows, candidate=None):
        """Submit a backtest of the current candidate, or only store one of another model."""
        stable, name = self.status.stable, candidate or self.status.candidate.uri
        trial = Trial(
            spec=self.spec,
            status=self.status,
            stable=replace(stable, digest=stable.name),
            candidate=Revision(name="candidate", uri=name, digest=name),
            now=self.passes[-1].seen.now + timedelta(microseconds=len(self.passes)),
        )
        result = submit(self.ledger, trial.complete(self.comparison), rows, "ann")
        key = DocumentKey(kind=DocumentKind.BACKTEST, deployment="model", name=name)
        if not candidate and (stored := self.ledger.get_document(key)):
            self.backtest = BACKTEST.validate_json(stored.body)
        self.advance(0)
        return result

    def release(self, past, live=None):
        """Roll out a candidate until all live pairs are counted, and return its backtest."""
        self.begin(live or past)
        result = self.submit(past)
        self.advance(len((live or past).labels))
        return result
