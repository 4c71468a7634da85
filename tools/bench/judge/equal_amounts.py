"""Count the labels that a shadow needs for a regression that is as good as stable.

The errors range from normal to heavy-tailed, where the textbook metric needs a proof of its own.
"""

import sys
from collections.abc import Callable

import numpy as np
from record import Report, options, show
from sluice_core.tally import ModelObjective, Tally
from sluice_core.types import Verdict
from sluice_judge import policy
from sluice_judge.e_values import FloatArray
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_gate_query, build_hypotheses, fill_gate
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.rows import PairPage, PairRows, build_reference
from sluice_judge.pairs.table import tally_page
from sluice_judge.pairs.update import update_pairs

ENDS = np.geomspace(1000, 100_000, 60).astype(int)
Rng = np.random.Generator
LABELS: dict[str, Callable[[Rng, FloatArray], FloatArray]] = {
    "normal": lambda rng, mean: rng.normal(mean, 5),
    "Student, 3": lambda rng, mean: mean + 5 * rng.standard_t(3, len(mean)),
    "log-normal": lambda rng, mean: mean * rng.lognormal(-0.5, 1, len(mean)),
    "95% zeros": lambda rng, mean: (rng.random(len(mean)) < 0.05) * rng.exponential(20 * mean),
}


def count_labels(rng: Rng, kind: str, loss: str, noise: float) -> int:
    """Return the labels until the quality gate is Safe, or the limit."""
    mean = rng.lognormal(3, 0.5, ENDS[-1])
    labels, both = LABELS[kind](rng, mean), mean * rng.lognormal(0, noise, (2, len(mean)))
    cap = float(np.quantile(np.abs(labels - both[0]), 0.99))
    objective = ModelObjective(goal="amount", loss=loss, error_cap=cap)
    gate = fill_gate(policy.build_main_gate(objective, 0.05))
    query, test, evidence = build_gate_query(gate, objective), build_hypotheses(gate), Evidence()
    unknown, zeros = np.full(both.shape, np.nan), np.zeros(len(mean), dtype=np.intp)
    reference = build_reference(query, both[:, :2048], unknown[:, :2048])
    for rows in map(slice, (0, *ENDS), ENDS):
        page = PairPage(
            cursor=0,
            now=0,
            times=zeros[rows],
            delays=zeros[rows],
            is_new=zeros[rows] == 0,
            predictions=both[:, rows],
            confidences=unknown[:, rows],
            previous_labels=unknown[0, rows],
            labels=labels[rows],
        )
        base = Tally(is_numeric=True)
        tally = tally_page(MEASURES[gate.metric], PairRows(page, query, reference), 0, base)
        if (evidence := update_pairs(test, evidence, tally, 0.0)).verdict is Verdict.SAFE:
            break
    return evidence.samples


def main() -> int:
    """Print the geometric mean of the labels for each kind of errors."""
    given, rows = options(__doc__, runs=25, quick=2), []
    report = Report(name="equal_amounts", options=given)
    for place, kind in enumerate(LABELS):
        row: dict[str, object] = {"labels": kind}
        for loss in ("squared", "absolute"):
            for noise in (0.05, 0.2):
                rng = given.rng(place)
                counts = [count_labels(rng, kind, loss, noise) for _ in range(given.runs)]
                row[f"{loss}, {noise:.0%} noise"] = round(float(np.exp(np.log(counts).mean())))
        rows.append(row)
    show("Labels until Safe", list(rows[0]), [list(map(str, one.values())) for one in rows])
    return report.write(rows, [])


if __name__ == "__main__":
    sys.exit(main())
