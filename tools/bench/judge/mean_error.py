"""Check the guarantees of regression gates on heavy-tailed and on bounded errors.

Each request has its own difficulty, which is lognormal or truncated, and each revision's error
varies around it by a fifth. Paired revisions serve the same requests. On split traffic, each
revision serves its own.
"""

import sys
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np
from detection import Detection
from fleet import MixtureFleet
from record import Claim, Options, Report, kept, options, progress, show
from sluice_judge.bounded_error import log_stakes
from sluice_judge.bounded_mean import BoundedErrorRatioTest
from sluice_judge.e_values import FloatArray, log_e_value
from sluice_judge.error_gain import gain_within, harm_gain
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.unbounded_mean import MIN_EFFECTIVE_SIZE, log_less, log_mixture, log_more

HARDEST, HIGHEST = 10.0, 14.0
"""For bounded errors: the highest difficulty, and an error that no revision reaches."""
PAIRS = GateHypotheses(metric="MeanAbsoluteError", comparison="Paired", margin=0.05)
SPLIT = GateHypotheses(metric="MeanAbsoluteError", margin=1.1, lowest=0.0, highest=HIGHEST)
PER_LOOK = 100
"""Predictions per revision in one look."""
LOOKS = {"pairs": 60, "split": 80}
WORSE = {"pairs": (1.1,), "split": (1.25, 1.5)}
"""Harmful candidates. The last one must be detected."""
OWN = 0.2
HARM, SAFE = "harm", "safe"
Errors = tuple[FloatArray, FloatArray]
"""Errors of stable and of the candidate. Shapes: (runs, predictions)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """One gate with one type of candidate."""

    traffic: str
    is_bounded: bool
    ratio: float
    """Candidate's mean error over stable's."""
    side: str
    is_false: bool

    @property
    def test(self) -> GateHypotheses:
        """The gate's hypotheses."""
        return PAIRS if self.traffic == "pairs" else SPLIT

    @property
    def alpha(self) -> float:
        """The guaranteed error rate."""
        return self.test.alpha_harm if self.side == HARM else self.test.alpha_safe

    @property
    def name(self) -> str:
        """The name used in claims."""
        return f"{self.traffic}, {'bounded' if self.is_bounded else 'lognormal'}"

    def judged(self, runs: int, rng: np.random.Generator) -> Detection:
        """Return the number of candidate predictions until the proof in each run."""
        first = np.full(runs, np.inf)
        looks = self._looks(runs, rng)
        logs = self._log_pairs(looks) if self.traffic == "pairs" else self._log_split(runs, looks)
        for number, log in enumerate(logs, start=1):
            first[(log >= -np.log(self.alpha)) & np.isinf(first)] = number
        return Detection(first * PER_LOOK)

    def _looks(self, runs: int, rng: np.random.Generator) -> Iterator[Errors]:
        def hard(answers: int) -> FloatArray:
            sizes: FloatArray = np.exp(rng.normal(-0.5, 1.0, (runs, answers)))
            return np.minimum(sizes, HARDEST) if self.is_bounded else sizes

        def own(answers: int) -> FloatArray:
            heads: FloatArray = rng.integers(0, 2, (runs, answers)).astype(np.float64)
            return 1.0 + OWN * (2.0 * heads - 1.0)

        for _ in range(LOOKS[self.traffic]):
            mine = hard(PER_LOOK)
            theirs = mine if self.traffic == "pairs" else hard(PER_LOOK)
            yield theirs * own(theirs.shape[1]), self.ratio * mine * own(PER_LOOK)

    def _log_pairs(self, looks: Iterator[Errors]) -> Iterator[FloatArray]:
        gain = harm_gain(PAIRS) if self.side == HARM else gain_within(PAIRS, PAIRS.margin)
        counts = np.zeros(6)
        for one, other in looks:
            sums = [each.sum(axis=1) for each in (one, other, one**2, other**2, one * other)]
            counts = counts + np.stack([np.full(len(one), one.shape[1]), *sums], axis=1)
            if self.is_bounded:
                yield log_e_value(log_stakes(counts, gain, HIGHEST))
                continue
            total, squares = gain.sums(counts)
            weights = np.minimum(*(counts[:, n] ** 2 / counts[:, n + 2] for n in (1, 2)))
            yield log_mixture(
                total, np.where(weights < MIN_EFFECTIVE_SIZE, 0.0, squares), counts[:, 0]
            )

    def _log_split(self, runs: int, looks: Iterator[Errors]) -> Iterator[FloatArray]:
        fleet = MixtureFleet(BoundedErrorRatioTest(), SPLIT, runs)
        size = PER_LOOK / 2
        sums, counts = np.zeros((4, runs)), np.zeros(2)
        for errors in looks:
            totals = [each.sum(axis=1) for each in errors]
            answers = [each.shape[1] for each in errors]
            if self.is_bounded:
                columns = zip(answers, totals, strict=True)
                row = [c for n, total in columns for c in (np.full(runs, n), total / HIGHEST)]
                harm, safe = fleet.add(np.stack(row, axis=1))
                yield harm if self.side == HARM else safe
                continue
            sums += np.stack([*totals, *((each**2).sum(axis=1) for each in errors)])
            counts += answers
            yield self._log_means(sums, counts, size)

    def _log_means(self, sums: FloatArray, counts: FloatArray, size: float) -> FloatArray:
        means = sums[:2] / counts[:, None]
        variance: Any = (sums[2:] / counts[:, None] - means**2).max(axis=0)
        variance[(sums[:2] ** 2 / sums[2:]).min(axis=0) < MIN_EFFECTIVE_SIZE] = 0.0
        looks = counts[1] / PER_LOOK
        weight = looks * size**2 / PER_LOOK
        spread = (looks * size * means[0], looks * size * means[1], weight, weight)
        if self.side == HARM:
            return log_more(spread, variance, np.ones(1))
        return log_less(spread, variance, np.array([SPLIT.margin]))


def cases() -> list[Case]:
    """Return a few candidates for each type of traffic and of errors."""
    found = []
    for traffic, margin in (("pairs", 1 + PAIRS.margin), ("split", SPLIT.margin)):
        worse = [(ratio, HARM, False) for ratio in WORSE[traffic]]
        told = [(1.0, HARM, True), *worse, (margin, SAFE, True), (1.0, SAFE, False)]
        found += [
            Case(traffic=traffic, is_bounded=bounded, ratio=ratio, side=side, is_false=is_false)
            for bounded in (False, True)
            for ratio, side, is_false in told
        ]
    return found


def words(case: Case, found: Detection) -> tuple[str, ...]:
    """Format a table row."""
    times = (found.quantile(0.5), found.quantile(0.95))
    said = (f"{time:,.0f}" if time is not None else "-" for time in times)
    proof = f"{case.side}, {'false' if case.is_false else 'true'}"
    return (case.name, f"{case.ratio:.2f}", proof, f"{found.found:.2%}", *said)


def claims(found: list[tuple[Case, Detection]], runs: int) -> list[Claim]:
    """Check that false proofs stay within alpha, and that harmful candidates are detected."""
    promised = []
    for case, seen in found:
        if case.is_false:
            what = f"{case.name}: false {case.side}"
            promised.append(kept(what, seen.found, case.alpha, runs))
        elif case.ratio == WORSE[case.traffic][-1]:
            more = f"{case.name}: {case.ratio - 1:.0%} more error detected in {seen.found:.0%}"
            promised.append(Claim(claim=f"{more} >= 90%", holds=seen.found >= 0.9))
    return promised


def measured(given: Options) -> list[tuple[Case, Detection]]:
    """Run all cases with a progress bar."""
    found = []
    with progress() as bar:
        task = bar.add_task("simulating", total=len(cases()))
        for number, case in enumerate(cases()):
            found.append((case, case.judged(given.runs, given.rng(number))))
            bar.advance(task)
    return found


def main() -> int:
    """Simulate, print and save the results."""
    given = options("Gates of regressions.", runs=1000, quick=50)
    report = Report(name="judge-mean-error", options=given)
    found = measured(given)
    head = ("gate", "error", "proof", "proven", "median answers", "95 %")
    show("Mean errors", head, [words(*line) for line in found])
    rows = [
        {"gate": case.name, "ratio": case.ratio, "side": case.side, "false": case.is_false}
        | {"runs": given.runs, "answers": seen.record()}
        for case, seen in found
    ]
    return report.write(rows, claims(found, given.runs))


if __name__ == "__main__":
    sys.exit(main())
