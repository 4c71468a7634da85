"""Divide the time until a gross failure is proven into the windows and the allowance for bursts.

The demo's candidate fails 30% of its requests, and gets a tenth of 22 requests per second. The
production judge counts each window with the demo's gates. Collection and routing take no time.
"""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import numpy as np
from record import Report, options, show
from sluice_core.api.load import load
from sluice_core.api.v1alpha1 import Gate, Metric
from sluice_core.types import Arm, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses
from sluice_judge.update import update_all
from sluice_operator.rollout.gate_defaults import fill_gate_defaults

POLICY: Final = Path(__file__).parents[3] / "examples/flights/rollouts/v3.yaml"
STABLE_RATE, CANDIDATE_RATE, FAILING = 19.8, 2.2, 0.3


def simulate(gates: Sequence[Gate], seconds: int, rng: np.random.Generator) -> tuple[int, int]:
    """Return the seconds and the failed requests until a gate proves harm."""
    tests, evidence = list(map(build_hypotheses, gates)), [Evidence()] * len(gates)
    elapsed = failed = 0
    while all(one.verdict is not Verdict.HARM for one in evidence):
        stable, total = (int(rng.poisson(one * seconds)) for one in (STABLE_RATE, CANDIDATE_RATE))
        candidate = Arm(total=total, bad=int(rng.binomial(total, FAILING)))
        window = Window(gate="gate", stable=Arm(total=stable, bad=0), candidate=candidate)
        evidence = list(update_all([(*one, window) for one in zip(tests, evidence, strict=True)]))
        elapsed, failed = elapsed + seconds, failed + candidate.bad
    return elapsed, failed


def main() -> int:
    """Print the medians for each length of a window."""
    given = options(__doc__, runs=200, quick=5)
    report, rng = Report(name="judge-gross-failure", options=given), given.rng(0)
    spec = fill_gate_defaults(load(POLICY).spec, set(Metric))
    both = [spec.gate("errors"), spec.gate("slo")]
    policies = {
        "both gates": both,
        "with maxBurst: 1": [one.model_copy(update={"max_burst": 1}) for one in both],
        "only the Absolute gate": both[1:],
    }
    rows = []
    for seconds in (1, 5, 15, 30):
        row = {"window": f"{seconds} s"}
        for name, gates in policies.items():
            runs = [simulate(gates, seconds, rng) for _ in range(given.runs)]
            row[name] = "{:.0f} s, {:.0f} errors".format(*np.median(runs, axis=0))
        rows.append(row)
    show("Until harm is proven", list(rows[0]), [list(row.values()) for row in rows])
    return report.write(rows, [])


if __name__ == "__main__":
    sys.exit(main())
