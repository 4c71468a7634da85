"""The drafted shadow on six kinds of problem and six patterns of labels, on public tables."""

import sys
from collections.abc import Iterator
from typing import Any

import numpy as np
import pandas as pd
from matrix_models import FURTHER_PROBLEMS, PROBLEMS, Problem, list_faults, load_models
from record import CONSOLE, Claim, Options, Report, options
from shadow_runs import (
    PATTERNS,
    PROMOTED,
    ROLLED_BACK,
    Population,
    create_rollout,
    follow,
    format_summary,
    list_checks,
    summarize,
)
from sklearn import metrics
from sluice_operator.rollout.model_interface import ObjectiveInterface
from sluice_operator.rollout.objective import convert_objective

DAYS, GROWTH = 90, 1.45
GOOD, BAD, BETWEEN = "good", "bad", "between"
WRONG_SHARE, PROMOTED_SHARE = 0.05, 0.9
MIN_CLASS_ROWS = 30


def build_population(
    stable: pd.DataFrame, candidate: pd.DataFrame, labels: Any, positive: str | None = None
) -> Population:
    """Combine two models. Stable approves what it does not flag, or its lowest 80% of amounts."""
    if "confidence" not in stable:
        numbers = np.stack((stable["prediction"], candidate["prediction"])).astype(float)
        return Population(
            predictions=numbers,
            confidences=np.full(numbers.shape, np.nan),
            labels=labels.to_numpy(float),
            usual=0.0,
            is_approved=numbers[0] <= np.quantile(numbers[0], 0.8),
        )
    classes = np.stack((stable["prediction"], candidate["prediction"])).astype(str)
    usual = labels[labels != positive].mode()[0]
    return Population(
        predictions=classes,
        confidences=np.stack((stable["confidence"], candidate["confidence"])).astype(float),
        labels=labels.to_numpy(str),
        usual=usual,
        is_approved=classes[0] == usual,
    )


def measure_losses(rows: Population, objective: Any, margin: float) -> dict[str, float]:
    """Return the candidate's losses on all true labels in margins, according to scikit-learn."""

    def compare(score: Any, truth: Any, predicted: Any, **more: Any) -> Any:
        return np.array([score(truth, one, **more) for one in predicted])

    if objective.goal == "amount":
        errors = compare(metrics.mean_squared_error, rows.labels, rows.predictions)
        bias = np.abs(rows.predictions.sum(axis=1) / rows.labels.sum() - 1)
        return {"MSE": (errors[1] / errors[0] - 1) / margin, "total": (bias[1] - bias[0]) / 0.1}
    truth, flags = rows.labels == objective.positive, rows.predictions == objective.positive
    if objective.goal == "detect":
        recall = compare(metrics.recall_score, truth, flags)
        precision = compare(metrics.precision_score, truth, flags, zero_division=0)
        lost = 1 - precision[1] / precision[0]
        return {"recall": (1 - recall[1] / recall[0]) / margin, "precision": lost / 0.25}
    accuracy = compare(metrics.accuracy_score, rows.labels, rows.predictions)
    losses = {"accuracy": (accuracy[0] - accuracy[1]) / margin}
    if objective.positive is None:
        names, counts = np.unique(rows.labels, return_counts=True)
        common = names[counts >= MIN_CLASS_ROWS]
        recall = compare(
            metrics.recall_score, rows.labels, rows.predictions, labels=common, average=None
        )
        return losses | {"class recall": ((recall[0] - recall[1]) / (recall[0] / 2 + 0.05)).max()}
    scores = np.where(flags, rows.confidences, 1 - rows.confidences)
    brier, auc = (
        compare(one, truth, scores) for one in (metrics.brier_score_loss, metrics.roc_auc_score)
    )
    growth, fall = brier[1] / brier[0] - 1, auc[0] - auc[1]
    if objective.goal == "score":
        return {"Brier": growth / margin, "AUC": fall / 0.02}
    return losses | {"Brier": growth / 0.1, "AUC": fall / 0.05}


def run_problem(problem: Problem, given: Options) -> Iterator[dict[str, Any]]:
    """Yield the outcomes of each candidate with each pattern. No person ends a pause."""
    found = load_models(problem, given.seed)
    objective = convert_objective(ObjectiveInterface(**found["objective"].model_dump()))
    models, labels, (quality, *others) = found["models"], found["labels"], found["gates"]
    if objective.goal != "amount":
        labels = labels.astype(str)
        models = {name: one.astype({"prediction": str}) for name, one in models.items()}
    stable = models.pop("stable")
    models |= dict(list_faults(models["retrained"], objective, given.rng()))
    for name, candidate in models.items():
        rows = build_population(stable, candidate, labels, objective.positive)
        losses = measure_losses(rows, objective, float(quality["margin"]))
        worst = max(losses.values())
        truth = BAD if worst >= 1 else GOOD if 2 * worst <= 1 else BETWEEN
        shown = ", ".join(f"{metric} {loss:+.2f}" for metric, loss in losses.items())
        CONSOLE.print(f"{problem.name}, {name}: {truth} (losses in margins: {shown})")
        for number, pattern in enumerate(PATTERNS):
            declared = {"labels": {"maturity": "720h", "default": str(rows.usual)}}
            gates = [quality | (declared if pattern == "only positives" else {}), *others]
            runs = []
            for run in range(given.runs):
                rollout = create_rollout(gates, objective, has_guardrails=True)
                rng = given.rng(number, run)
                rollout.start(rows.draw(rng, problem.shadow_rows, DAYS, pattern))
                *_, last = follow(rollout, list_checks(3 * GROWTH ** rng.random(), DAYS, GROWTH))
                runs.append(last)
            summary = summarize(runs)
            CONSOLE.print(f"  {pattern}: {format_summary(summary)}")
            cell = {"problem": problem.name, "labels": pattern}
            yield cell | {"candidate": name, "truth": truth, "losses": losses} | summary


def check_cells(rows: list[dict[str, Any]]) -> Iterator[Claim]:
    """Yield a claim for each cell. Labels of approved rows alone need not allow a verdict."""
    for (problem, pattern), cell in pd.DataFrame(rows).groupby(["problem", "labels"], sort=False):
        bad, good = (cell[cell["truth"] == one] for one in (BAD, GOOD))
        passed, lost, promoted = (
            bad[PROMOTED].mean(),
            good[ROLLED_BACK].mean(),
            good[PROMOTED].mean(),
        )
        claim = (
            f"{problem}, {pattern}: {passed:.0%} of bad promoted, {lost:.0%} of good rolled back,"
            f" {promoted:.0%} of good promoted"
        )
        is_decided = pattern == "approved" or promoted >= PROMOTED_SHARE
        yield Claim(claim=claim, holds=bool(max(passed, lost) <= WRONG_SHARE and is_decided))


def main() -> int:
    """Run the matrix."""
    problems = {one.name: one for one in (*PROBLEMS, *FURTHER_PROBLEMS)}
    given = options(__doc__, runs=20, quick=1, parts=list(problems))
    report = Report(name="matrix", options=given)
    rows = [row for name in given.parts for row in run_problem(problems[name], given)]
    return report.write(rows, list(check_cells(rows)))


if __name__ == "__main__":
    sys.exit(main())
