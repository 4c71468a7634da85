"""Measure how often pre-registration checks reject a sound model or accept a faulty one.

Each run draws a hold-out set and two models with known weights: a sound one, and one with the fault
that the check targets. Both are evaluated with the limits of `checks`.
"""

import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import pandas as pd
from record import Claim, Options, Report, kept, options, progress, show
from scipy.special import expit
from sluice_components.evaluate.baseline import build_constant, check_baseline
from sluice_components.evaluate.importance import importances
from sluice_components.evaluate.leakage_hints import check_leakage
from sluice_components.evaluate.metrics import measure_all
from sluice_components.evaluate.slices import check_fairness
from sluice_components.evaluate.stability import check_constant, check_stability
from sluice_components.evaluation_report import CheckResult, CheckState
from sluice_components.holdout_predictions import Predictions, predict_holdout
from sluice_components.project.checks import (
    BaselineCheck,
    FairnessCheck,
    LeakageCheck,
    StabilityCheck,
)
from sluice_components.project.metrics import Metric

ROWS = 600
WEIGHTS = np.array([1.2, 0.8, 0.5, 0.2])
"""The weights that generate the ground truth."""
ALPHA = 0.05
POWER = 0.9
NAMES = ["a", "b", "c", "d"]


class Linear:
    """A classifier with fixed weights."""

    classes_ = np.array([0, 1])

    def __init__(self, weights: Any, ripple: float = 0.0) -> None:
        self._weights = np.asarray(weights, dtype=float)
        self._ripple = ripple

    def __getitem__(self, _: int) -> "Linear":
        return self  # the last step of a pipeline

    def predict_proba(self, inputs: pd.DataFrame) -> Any:
        """Return logistic probabilities. Ripples make nearby inputs differ."""
        values = inputs.to_numpy(dtype=float)
        score = values @ self._weights + self._ripple * np.sin(500 * values[:, 0])
        return np.column_stack([expit(-score), expit(score)])

    def predict(self, inputs: pd.DataFrame) -> Any:
        """Return the more likely class."""
        return self.predict_proba(inputs).argmax(axis=1)


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial:
    """One hold-out set and a model's predictions for it."""

    model: Linear
    inputs: pd.DataFrame
    said: Predictions


def draw(rng: np.random.Generator, model: Linear, *, leak: float = 0.0) -> Trial:
    """Draw a hold-out set. With a leak, the first column is the label plus a little noise."""
    inputs = pd.DataFrame(rng.normal(0, 1, (ROWS, len(NAMES))), columns=NAMES)
    truth = rng.random(ROWS) < expit(inputs.to_numpy() @ WEIGHTS)
    if leak:
        inputs["a"] = truth * 2 - 1 + rng.normal(0, leak, ROWS)
    said = predict_holdout(model, inputs, np.where(truth, "1", "0"), ("0", "1"))
    return Trial(model=model, inputs=inputs, said=said)


def constant(rng: np.random.Generator, *, faulty: bool) -> CheckResult:
    """Test the constant check on zero weights (faulty) or nearly zero weights (sound)."""
    one = draw(rng, Linear(WEIGHTS * (0.0 if faulty else 0.001)))
    return check_constant(one.model, one.said, one.inputs, is_refused=True)


def baseline(rng: np.random.Generator, *, faulty: bool) -> CheckResult:
    """Test the baseline check. The faulty model has small weights unrelated to the label."""
    said = draw(rng, Linear(WEIGHTS / 10 if faulty else WEIGHTS)).said
    if faulty:
        said = replace(said, truth=rng.permutation(said.truth))
    answer = build_constant(np.array(["0", "1"]), said)
    assert answer is not None
    return check_baseline(said, answer, measure_all(said), BaselineCheck(metric=Metric.BRIER))


def stability(rng: np.random.Generator, *, faulty: bool) -> CheckResult:
    """Test the stability check on ripples that a hundredth of a standard deviation crosses."""
    one = draw(rng, Linear(WEIGHTS, ripple=1.0 if faulty else 0.0))
    found = check_stability(one.model, one.inputs, NAMES, one.said, StabilityCheck())
    assert found is not None
    return found


def fairness(rng: np.random.Generator, *, faulty: bool) -> CheckResult:
    """Test the fairness check. One of three groups has misses at the limit, or far above it."""
    said = draw(rng, Linear(WEIGHTS)).said
    groups = rng.choice(["left", "middle", "right"], ROWS)
    overlooked = (groups == "left") & (rng.random(ROWS) < (0.5 if faulty else 0.13))
    said = replace(said, predicted=np.where(overlooked, 0, said.predicted))
    rule = FairnessCheck(true_positive_rate=0.1)
    return check_fairness({"side": pd.Series(groups)}, said, rule)


def leakage(rng: np.random.Generator, *, faulty: bool) -> CheckResult:
    """Test the leakage check. The faulty model has a slightly noisy label as a feature."""
    weights = [8.0, *WEIGHTS[1:]] if faulty else WEIGHTS
    one = draw(rng, Linear(weights), leak=0.6 if faulty else 0.0)
    found = importances(one.model, one.inputs, one.said, seed=1)
    return check_leakage(one.model, one.inputs, one.said, found, LeakageCheck())


CHECKS: tuple[Callable[..., CheckResult], ...] = (
    constant,
    baseline,
    stability,
    fairness,
    leakage,
)


def measured(given: Options) -> list[tuple[str, float, float]]:
    """Return the share of sound models rejected and of faulty ones accepted, for each check."""
    found = []
    with progress() as bar:
        task = bar.add_task("simulating", total=len(CHECKS))
        for number, check in enumerate(CHECKS):
            rng = given.rng(number)
            refused = [
                np.mean(
                    [check(rng, faulty=f).state is CheckState.FAILED for _ in range(given.runs)]
                )
                for f in (False, True)
            ]
            found.append((check.__name__, float(refused[0]), 1 - float(refused[1])))
            bar.advance(task)
    return found


def main() -> int:
    """Simulate, print and save the results."""
    given = options("Checks before registration.", runs=500, quick=20)
    report = Report(name="judge-model-checks", options=given)
    found = measured(given)
    head = ("check", "sound, refused", "faulty, let through")
    show("Checks", head, [(name, f"{wrong:.1%}", f"{missed:.1%}") for name, wrong, missed in found])
    claims = [
        kept(f"{name}: good models rejected", wrong, ALPHA, given.runs) for name, wrong, _ in found
    ]
    claims += [
        Claim(
            claim=f"{name}: {1 - missed:.0%} of faulty models rejected >= {POWER:.0%}",
            holds=1 - missed >= POWER,
        )
        for name, _, missed in found
    ]
    rows = [{"check": n, "false_blocks": wrong, "missed": missed} for n, wrong, missed in found]
    return report.write(rows, claims)


if __name__ == "__main__":
    sys.exit(main())
