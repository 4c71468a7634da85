"""Rows that two models have predicted, and rollouts that judge them."""

from dataclasses import replace

import numpy as np
from sluice_core.tally import ModelObjective
from sluice_operator.rollout.gates import format_findings

from support.rollout.shadow import ShadowRollout, SimulatedPairs
from support.rollout.specs import spec

HOUR, DAY = 3600, 86_400
DETECT = ModelObjective(goal="detect", positive="1", has_probabilities=True)
CLASSIFY = replace(DETECT, goal="classify")
MANY_CLASSES = ModelObjective(goal="classify")
AMOUNT = ModelObjective(goal="amount", loss="squared", error_cap=150.0, has_total=True)
ACCURACY = {"metric": "Accuracy", "comparison": "Paired", "margin": "0.02", "tolerance": "0.01"}
DETECTION = {"metric": "Detection"}


def build_pairs(predictions, labels, confidences=None):
    """Rows that are spread over an hour, and labelled at once."""
    rows = len(labels)
    return SimulatedPairs(
        times=np.arange(rows) * HOUR // rows,
        predictions=np.array(predictions),
        confidences=np.full((2, rows), np.nan) if confidences is None else confidences,
        labels=labels,
        delays=np.zeros(rows),
    )


def binary(*, rare=False, flags=1.0, noise=0.1, odds=1.0):
    """The candidate flags `flags` times as many rows as stable, of which 4% or 30% are positive."""
    rng = np.random.default_rng(7)
    signal, first, second = rng.standard_normal((3, 24_000 if rare else 8_000))
    logits = 3 * signal - (6.0 if rare else 1.8)
    truth = rng.random(len(signal)) < 1 / (1 + np.exp(-logits))
    both = np.stack((logits + 0.1 * first, logits + noise * second + np.log(odds)))
    scores, share = 1 / (1 + np.exp(-both)), truth.mean()
    cuts = [[np.quantile(scores[0], 1 - share)], [np.quantile(scores[1], 1 - flags * share)]]
    said = scores > cuts
    confidences = np.where(said, scores, 1 - scores)
    return build_pairs(np.where(said, "1", "0"), np.where(truth, "1", "0"), confidences)


def amounts(*, stable=1.0, candidate=1.0):
    """Skewed amounts with zeros. Each model predicts this multiple of the expected amount."""
    rng = np.random.default_rng(7)
    means = rng.lognormal(3, 0.5, 8_000)
    labels = (rng.random(len(means)) < 0.6) * rng.exponential(means / 0.6)
    return build_pairs(
        [stable * means, candidate * means * rng.normal(1, 0.03, len(means))], labels
    )


def delay(pairs, where, seconds=np.inf):
    """Delay some labels, by default forever."""
    return replace(pairs, delays=np.where(where, seconds, pairs.delays))


def correct_later(pairs, seconds):
    """Label each row as the candidate predicted it, and correct that later."""
    return replace(delay(pairs, True, seconds), provisional=pairs.predictions[1])  # noqa: FBT003


def shadow_policy(gate, *, then=(), bake="0s", **rollback):
    """A shadow that waits for the gate `quality`, followed by further steps."""
    analysis = {"gates": ["quality"], "minDuration": "0s", "maxDuration": "168h"}
    steps = [{"mirror": {"percent": 100}}, {"analysis": analysis}, *then]
    return {
        "gates": [{"name": "quality", **gate}],
        "strategy": {"type": "Canary" if then else "Shadow", "steps": steps},
        "rollback": {"bake": bake, **rollback},
    }


class Rollout(ShadowRollout):
    """A shadow in which all rows have been predicted."""

    def __init__(self, pairs, gate=DETECTION, objective=DETECT, **policy):
        super().__init__(spec(**shadow_policy(gate, **policy)), objective)
        self.submit(pairs)

    def submit(self, pairs):
        self.start(pairs)
        return self.wait(HOUR)

    def wait(self, seconds):
        self.advance(seconds)
        return self

    @property
    def outcome(self):
        """The reason of the pause, or else the phase."""
        return self.status.pause.reason.value if self.status.pause else self.status.phase.value

    @property
    def evidence(self):
        return self.status.gates["quality"].evidence

    @property
    def findings(self):
        return format_findings(self.status.gates["quality"])

    @property
    def gates(self):
        return {gate.name: gate for gate in self.passes[-1].spec.gates}

    @property
    def reasons(self):
        return [event.reason for one in self.passes for event in one.decision.events]
