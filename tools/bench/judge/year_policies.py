"""Ways to decide on a candidate: `sluice.compare`, a live shadow, and four simple policies."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import NamedTuple

import numpy as np
from scipy.stats import rankdata
from shadow_rollout import SimulatedPairLog, SimulatedPairs
from sluice_core.api.gate import Gate
from sluice_core.tally import ModelObjective
from sluice_core.types import GateQuery, Verdict
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_gate_query, build_hypotheses, fill_gate
from sluice_judge.pairs.rows import Places
from sluice_judge.policy import AMOUNT, CLASSIFY, DETECT, SCORE, build_main_gate, list_companions
from sluice_judge.update import update
from year_models import Model, Problem

SHIPPED, BLOCKED, UNDECIDED = OUTCOMES = ("shipped", "blocked", "undecided")
Z_SAFE, Z_HARM = 1.645, 2.326
"""One-sided 5% and 1%, which are the error rates of the drafted gate."""
AUC_MARGIN, MOST_FLAGS = 0.02, 1.2
_LOOK_SECONDS = np.geomspace(3_600, 7 * 86_400, 60).astype(int).tolist()


class Decision(NamedTuple):
    """An outcome, and the gates that kept the candidate from shipping."""

    outcome: str
    gates: tuple[str, ...] = ()


Policy = Callable[[Problem, Model, Model, Places], Decision]


def run_compare(problem: Problem, old: Model, new: Model, rows: Places) -> Decision:
    """Ship a candidate that `sluice.compare` finds Safe."""
    result = problem.compare(old, new, rows)
    outcome = {"Safe": SHIPPED, "Inconclusive": UNDECIDED}.get(result.verdict, BLOCKED)
    objections = (one for one in result.gates if one.objects)
    return Decision(
        outcome, tuple(f"{one.name} {one.concern or one.verdict}" for one in objections)
    )


def run_fixed_test(problem: Problem, old: Model, new: Model, rows: Places) -> Decision:
    """Test the hypotheses of the drafted gates once, at their stated error rates."""
    if _test(problem, old, new, rows, problem.margin / 2) < -Z_HARM:
        return Decision(BLOCKED)
    is_safe = _test(problem, old, new, rows, problem.margin) > Z_SAFE
    if is_safe and problem.goal == DETECT:
        is_safe = _compute_z(MOST_FLAGS * old.predictions[rows] - new.predictions[rows]) > Z_SAFE
    if is_safe and problem.goal == SCORE:
        is_safe = _keeps_ranking(problem.truth[rows], old.scores[rows], new.scores[rows])
    return Decision(SHIPPED if is_safe else UNDECIDED)


def _ship_above(least: float, problem: Problem, old: Model, new: Model, rows: Places) -> Decision:
    return Decision(SHIPPED if _test(problem, old, new, rows, 0.0) >= least else BLOCKED)


POLICIES: dict[str, Policy] = {
    "Sluice": run_compare,
    "fixed-sample test": run_fixed_test,
    "unless proven worse": partial(_ship_above, -Z_SAFE),  # McNemar's test, or the paired t-test
    "point estimate": partial(_ship_above, 0.0),
    "always ship": partial(_ship_above, -np.inf),
}


def _test(problem: Problem, old: Model, new: Model, rows: Places, allowed: float) -> float:
    """Return a paired z value. One added win and loss keep it valid for few disagreements."""
    gains = problem.list_gains(old, new, rows, allowed)
    return _compute_z(np.append(gains, [-1, 1]) if problem.goal in {CLASSIFY, DETECT} else gains)


def _compute_z(values: FloatArray) -> float:
    return float(values.mean() / max(values.std() / len(values) ** 0.5, 1e-12))


def _keeps_ranking(y: FloatArray, old: FloatArray, new: FloatArray) -> bool:
    """Return whether DeLong's test proves the margin of ROC AUC."""

    def place(scores: FloatArray, own: BoolArray) -> FloatArray:
        return np.asarray((rankdata(scores)[own] - rankdata(scores[own])) / (~own).sum())

    parts = [place(new, own) - place(old, own) for own in (y == 1, y == 0)]
    error = sum(one.var() / len(one) for one in parts) ** 0.5
    return bool(parts[0].mean() + AUC_MARGIN > Z_SAFE * error)


def count_shadow_labels(problem: Problem, old: Model, new: Model, rows: Places) -> float:
    """Return after how many labels the drafted gates are Safe, if the rows arrive over a week."""
    labels, scores = problem.truth[rows], np.stack((old.scores[rows], new.scores[rows]))
    pairs = SimulatedPairs(
        times=np.arange(len(rows)) * _LOOK_SECONDS[-1] // len(rows),
        predictions=scores,
        confidences=np.full(scores.shape, np.nan),
        labels=labels,
        delays=np.zeros(len(rows)),
    )
    if problem.goal == AMOUNT:
        cap = float(np.quantile(np.abs(old.scores - problem.truth), 0.99))
        objective = ModelObjective(goal=AMOUNT, loss="squared", error_cap=cap)
    else:
        objective = ModelObjective(goal=problem.goal, positive="1", has_probabilities=True)
        flags = np.stack((old.predictions[rows], new.predictions[rows]))
        pairs = replace(
            pairs,
            predictions=np.where(flags, "1", "0"),
            confidences=np.where(flags, scores, 1 - scores),
            labels=np.where(labels, "1", "0"),
        )
    main = build_main_gate(objective, problem.margin)
    gates = (main, *list_companions(main.metric, is_multiclass=False))
    looks = (_iter_verdicts(fill_gate(one), objective, pairs) for one in gates)
    for seconds, *verdicts in zip(_LOOK_SECONDS, *looks, strict=True):
        if Verdict.HARM in verdicts:
            break
        if Verdict.INCONCLUSIVE not in verdicts:
            return float(np.searchsorted(pairs.times, seconds))
    return np.inf


def _iter_verdicts(gate: Gate, goal: ModelObjective, pairs: SimulatedPairs) -> Iterator[Verdict]:
    query = GateQuery(
        gate=gate.name,
        metric=gate.metric,
        comparison=gate.comparison,
        stable="stable",
        candidate="candidate",
        tally=build_gate_query(gate, goal),
        since=0,
    )
    log, evidence = SimulatedPairLog(pairs), Evidence()
    for seconds in _LOOK_SECONDS:
        window = log.window(query, seconds)
        assert window.tally, window.error
        query = replace(query, cursor=window.cursor)
        evidence = update(build_hypotheses(gate), evidence, window)
        yield evidence.verdict
