"""Labels and days until the review queue decides a shadow, and how often it decides wrongly."""

import os
import pickle
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import pandas as pd
from matrix import build_population, measure_losses
from matrix_models import FURTHER_PROBLEMS, PROBLEMS, Problem, list_faults, load_models, read_public
from objective_cases import ACCURACY, BINARY, DETECTION, REGION_SHARES, build_table
from record import CONSOLE, FOLDER, Claim, Options, Report, kept, options
from shadow_rollout import ShadowRollout
from shadow_runs import (
    DAY,
    OPEN,
    PROMOTED,
    ROLLED_BACK,
    Population,
    Run,
    create_rollout,
    follow,
    format_summary,
    summarize,
)
from sluice_operator.rollout.model_interface import ObjectiveInterface
from sluice_operator.rollout.objective import convert_objective

LABELS_PER_DAY = 200 / 7
TABLES = (
    replace(PROBLEMS[0], name="insurance", training_rows=2_000),
    Problem("diamonds", lambda: read_public("ggplot2", "diamonds", "cut"), 2_000, 60_000),
    Problem("wages", lambda: read_public("AER", "CPS1988", "wage"), 2_000, 60_000),
    PROBLEMS[3],
    FURTHER_PROBLEMS[2],
    PROBLEMS[1],
)
"""The gauntlet's tables without a time column, and three of `matrix.py`."""
SLICES = {"diamonds": ("color",)}
BASELINE = "e825806a"
_RUN_BASELINE = """
import pickle, sys, numpy, shadow
gate, losses, runs = pickle.load(sys.stdin.buffer)
gates, rows = [shadow.Gate.model_validate(gate)], shadow.Population.from_losses(losses)
print(numpy.median([shadow.run_shadow(gates, rows, numpy.random.default_rng(n))[1] for n in runs]))
"""


@dataclass(frozen=True)
class Shadow:
    """The rows of one day, and how they get labels."""

    rows: Population
    count: int = 20_000
    most: int = 20_000
    """The run ends after this many labels."""
    skipped: int | None = None
    """Reviewers skip half of the rows on which only this model is wrong."""
    feed: float = 0.0
    """The share of the rows that also get an ordinary label."""
    growth: float = 0.25
    """The gates are judged whenever the labels have grown by this share."""

    def review(self, rollout: ShadowRollout, rng: np.random.Generator) -> Run:
        """Label what the queue requests until the shadow ends."""
        pairs = self.rows.draw(rng, self.count, 1, "complete")
        is_wrong, skips = pairs.predictions != pairs.labels, None
        if self.skipped is not None:
            skips = is_wrong[self.skipped] & ~is_wrong.all(axis=0) & (rng.random(self.count) < 0.5)
        rollout.start(
            replace(pairs, delays=np.where(rng.random(self.count) < self.feed, 0, np.inf))
        )
        (run,), labels = follow(rollout, [DAY]), 0
        while run.outcome == OPEN and labels < self.most:
            if not (more := rollout.review(max(round(self.growth * labels), 50), skips)):
                break
            (run,), labels = follow(rollout, [rollout.seconds + 60]), labels + more
        return Run(run.outcome, labels, labels / LABELS_PER_DAY)

    def label_at_random(self, rollout: ShadowRollout, rng: np.random.Generator) -> Run:
        """Label every row of a shadow that receives one row per second."""
        pairs = self.rows.draw(rng, self.most, 1, "complete")
        rollout.start(replace(pairs, times=np.arange(self.most)))
        sizes = (round(2_000 * (1 + self.growth) ** step) for step in range(-20, 60))
        for run in follow(rollout, [one for one in sizes if one <= self.most]):
            if run.outcome != OPEN:
                break
        return Run(run.outcome, rollout.seconds, rollout.seconds / LABELS_PER_DAY)


def build_models(disagreement: float, loss: float) -> Population:
    """Return two classifiers of balanced classes."""
    worse, better = (round(2_000 * (disagreement + one)) for one in (loss, -loss))
    right = 3_600 - worse - better
    return build_table((400, better, worse, right), (right, worse, better, 400))


def run_case(name: str, shadow: Shadow, gate: Any, given: Options) -> dict[str, Any]:
    """Return the summary of one simulated candidate."""
    gates, stream = [{"name": "quality", **gate}], given.rng(*name.encode())
    found = summarize(
        [shadow.review(create_rollout(gates, BINARY), stream) for _ in range(given.runs)]
    )
    CONSOLE.print(f"{name}: {format_summary(found)}")
    return {"case": name, **found}


def run_equal(given: Options) -> Iterator[tuple[dict[str, Any], Claim]]:
    """Count the labels with which an equally good candidate passes."""
    for share, most in ((0.005, 0), (0.02, 50), (0.05, 125), (0.15, 600)):
        name = f"equal, {share:.1%} disagreement"
        found = run_case(name, Shadow(build_models(share, 0)), ACCURACY, given)
        holds = found["samples"] <= most and found[PROMOTED] >= 0.98
        yield found, Claim(claim=f"{name}: passes with at most {most} labels", holds=holds)


def run_limits(given: Options) -> Iterator[tuple[dict[str, Any], Claim]]:
    """Put candidates exactly at the margin and at the tolerance."""
    for limit, loss, wrong, alpha in (
        ("margin", 2, PROMOTED, 0.05),
        ("tolerance", 1, ROLLED_BACK, 0.01),
    ):
        usual = Shadow(build_models(0.05, loss / 100), most=600, growth=0.5)
        regions = given.rng().choice(list("abcd"), len(usual.rows.labels), p=REGION_SHARES)
        detectors = build_table((90, 15 - 5 * loss, 15, 85), (3_000, 15 + 5 * loss, 15, 85))
        cases = {
            "5% disagreement": (usual, ACCURACY),
            "15% disagreement": (
                replace(usual, rows=build_models(0.15, loss / 100), most=2_000),
                ACCURACY,
            ),
            "hard rows skipped": (replace(usual, skipped=int(wrong == PROMOTED)), ACCURACY),
            "with a label feed": (replace(usual, feed=0.15), ACCURACY),
            "segments and users": (
                replace(
                    usual,
                    rows=replace(usual.rows, segments={"region": regions}, most_repetitions=5),
                ),
                ACCURACY | {"by": ["region"]},
            ),
            "detection": (replace(usual, rows=detectors, most=1_500), DETECTION),
        }
        for name, (shadow, gate) in cases.items():
            found = run_case(f"at the {limit}, {name}", shadow, gate, given)
            yield found, kept(f"{found['case']}, {wrong}", found[wrong], alpha, given.runs)


def run_tables(given: Options) -> Iterator[dict[str, Any]]:
    """Run the drafted gates and the built-in guardrails, with reviews and with random labels."""
    for problem in TABLES:
        found = load_models(problem, given.seed)
        objective = convert_objective(ObjectiveInterface(**found["objective"].model_dump()))
        models, labels, gates = found["models"], found["labels"], found["gates"]
        if objective.goal != "amount":
            labels = labels.astype(str)
            models = {name: one.astype({"prediction": str}) for name, one in models.items()}
        segments = {
            one: problem.read()[one][labels.index].to_numpy(str)
            for one in SLICES.get(problem.name, ())
        }
        gates[0]["by"] = list(segments)
        stable = models.pop("stable")
        models |= dict(list_faults(models["retrained"], objective, given.rng()))
        for name, candidate in models.items():
            rows = replace(
                build_population(stable, candidate, labels, objective.positive), segments=segments
            )
            loss = max(measure_losses(rows, objective, float(gates[0]["margin"])).values())
            shadow = Shadow(rows, problem.shadow_rows // 3, problem.shadow_rows // 3, growth=0.15)
            differing = np.mean(rows.predictions[0] != rows.predictions[1])
            CONSOLE.print(
                f"{problem.name}, {name}: loses {loss:+.2f} margins, {differing:.1%} differ"
            )
            row = {
                "table": problem.name,
                "metric": gates[0]["metric"],
                "candidate": name,
                "loss": loss,
            }
            for way in (shadow.review, shadow.label_at_random):
                runs = [
                    way(create_rollout(gates, objective, has_guardrails=True), given.rng(run))
                    for run in range(given.runs)
                ]
                row[way.__name__] = summarize(runs)
                CONSOLE.print(f"  {way.__name__}: {format_summary(row[way.__name__])}")
            if gates[0]["metric"] == "Accuracy" and name in {"retrained", "more data"}:
                row[BASELINE] = run_baseline(gates[0], rows, given)
                CONSOLE.print(f"  {BASELINE}: {row[BASELINE]:,.0f} labels")
            yield row


def run_baseline(gate: Any, rows: Population, given: Options) -> float:
    """Return the median labels that the gauntlet's shadow needs with the code of `BASELINE`."""
    if not (folder := FOLDER / f"reviews-{BASELINE}").exists():
        command = ["git", "archive", BASELINE, "*/src/*", "bench/gauntlet"]
        archive = subprocess.check_output(command, cwd=FOLDER.parents[1])
        folder.mkdir()
        subprocess.run(["tar", "-xC", folder], input=archive, check=True)
    stable, candidate = 1.0 * (rows.predictions != rows.labels)
    segment = next(iter(rows.segments.values()), "")
    losses = pd.DataFrame({"stable": stable, "candidate": candidate, "segment": segment})
    paths = os.pathsep.join(map(str, (*folder.rglob("src"), folder / "bench/gauntlet")))
    printed = subprocess.check_output(
        [sys.executable, "-c", _RUN_BASELINE],
        input=pickle.dumps((gate, losses, range(given.runs))),
        env=os.environ | {"PYTHONPATH": paths},
    )
    return float(printed)


def main() -> int:
    """Run the selected parts."""
    given = options(__doc__, runs=100, quick=1, parts=("equal", "limits", "tables"))
    report, parts = (
        Report(name="reviews", options=given),
        {"equal": run_equal, "limits": run_limits},
    )
    results = [one for name in given.parts if name in parts for one in parts[name](given)]
    tables = list(run_tables(given)) if "tables" in given.parts else []
    return report.write([row for row, _ in results] + tables, [claim for _, claim in results])


if __name__ == "__main__":
    sys.exit(main())
