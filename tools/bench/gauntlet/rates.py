"""How often does the default policy reach the wrong verdict on the gauntlet's candidates?

The losses of the real models on the live rows are resampled, and Sluice's own tests judge them with
the gates that `sluice rollout init` wrote. Pass --resume to reuse the models of `rollouts.py`.
"""

import argparse
import json
import sys
import time
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from typing import Final

import numpy as np
import pandas as pd
from candidates import CANDIDATES, Candidate, Truth
from datasets import SCRATCH, Dataset
from shadow import Population, get_columns, read_gates, run_shadow
from sluice_core.types import Verdict
from truth import find_quality_gate
from workspace import Workspace, add_options

AT_MARGIN: Final = "at the margin"
MAX_ERROR_RATE: Final = 0.05
_SIMULATED: Final = {Truth.BETTER, Truth.EQUAL, Truth.WORSE, Truth.WORSE_IN_SEGMENT}


@dataclass(frozen=True, slots=True, kw_only=True)
class Rates:
    """The shares of the simulated rollouts of one candidate, and their labels until the verdict."""

    kind: str
    dataset: str
    truth: str
    by: str
    promoted: float
    rolled_back: float
    median_labels: int
    p90_labels: int


def main() -> int:
    """Simulate every candidate, and return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    add_options(parser)
    parser.add_argument("--runs", type=int, default=500, help="rollouts of each candidate")
    parser.add_argument("--quick", action="store_true", help="20 runs on one dataset")
    options = parser.parse_args()
    chosen = [one for one in CANDIDATES if one.truth in _SIMULATED]
    if options.quick:
        chosen, options.runs = [one for one in chosen if one.dataset.name == "wages"], 20
    workspace = Workspace(options)
    workspace.prepare(chosen)
    start, rows = time.process_time(), []
    print("| kind | dataset | by | promoted | rolled back | undecided | labels: median | p90 |")
    print("| --- " * 8 + "|")
    for kind, dataset, truth, losses in list_scenarios(workspace, chosen):
        gates, population = (
            read_gates(workspace.get_policy(dataset)),
            Population.from_losses(losses),
        )
        rng = np.random.default_rng([options.seed, zlib.crc32(f"{dataset.name}-{kind}".encode())])
        verdicts, labels = zip(
            *(run_shadow(gates, population, rng) for _ in range(options.runs)), strict=True
        )
        rows.append(
            Rates(
                kind=kind,
                dataset=dataset.name,
                truth=truth,
                by=", ".join(column for gate in gates for column in get_columns(gate)),
                promoted=verdicts.count(Verdict.SAFE) / options.runs,
                rolled_back=verdicts.count(Verdict.HARM) / options.runs,
                median_labels=round(np.median(labels)),
                p90_labels=round(np.quantile(labels, 0.9)),
            )
        )
        print(format_rates(rows[-1]), flush=True)
    claims = dict(check_claims(rows))
    print(f"\n{options.runs} runs each, in {time.process_time() - start:.0f} CPU seconds")
    for claim, holds in claims.items():
        print(f"{'holds' if holds else 'FAILS'}: {claim}")
    record = {
        "name": "gauntlet-rates",
        "runs": options.runs,
        "seed": options.seed,
        "rows": [asdict(one) for one in rows],
        "claims": [{"claim": claim, "holds": holds} for claim, holds in claims.items()],
    }
    SCRATCH.with_name("gauntlet-rates.json").write_text(json.dumps(record, indent=2) + "\n")
    return 0 if all(claims.values()) else 1


def list_scenarios(
    workspace: Workspace, candidates: Sequence[Candidate]
) -> Iterator[tuple[str, Dataset, str, pd.DataFrame]]:
    """Yield the kind, dataset, truth and losses of each candidate, then of one at each margin."""
    for one in candidates:
        yield one.kind, one.dataset, one.truth, workspace.read_losses(one)
    for equal in (one for one in candidates if one.kind == "equal"):
        data = equal.dataset
        worse = next(one for one in candidates if (one.dataset, one.truth) == (data, Truth.WORSE))
        yield "at-margin", data, AT_MARGIN, mix_at_margin(workspace, equal, worse)


def mix_at_margin(workspace: Workspace, equal: Candidate, worse: Candidate) -> pd.DataFrame:
    """Mix the rows of two candidates so that the expected excess loss is exactly the margin."""
    margin, tables, gaps = find_quality_gate(workspace, equal).margin, [], []
    for candidate in (equal, worse):
        tables.append(losses := workspace.read_losses(candidate).dropna())
        allowed = margin * (losses["stable"].mean() if equal.dataset.is_regression else 1)
        gaps.append(losses["candidate"].mean() - losses["stable"].mean() - allowed)
    below, above = gaps
    if not below < 0 < above:
        raise ValueError(f"the margin is not between {equal.name} and {worse.name}")
    return pd.concat(
        table.assign(weight=weight / len(table))
        for table, weight in zip(tables, (above, -below), strict=True)
    )


def format_rates(row: Rates) -> str:
    """Return one row of the Markdown table."""
    undecided = abs(1 - row.promoted - row.rolled_back)
    return (
        f"| {row.kind} | {row.dataset} | {row.by} | {row.promoted:.1%} | {row.rolled_back:.1%}"
        f" | {undecided:.1%} | {row.median_labels:,} | {row.p90_labels:,} |"
    )


def check_claims(rows: Sequence[Rates]) -> Iterator[tuple[str, bool]]:
    """Yield each claim with its worst candidate, and whether it holds."""
    good, bad = {Truth.BETTER, Truth.EQUAL}, {Truth.WORSE, Truth.WORSE_IN_SEGMENT}
    failures = {
        "candidates at the margin are promoted": {
            one: one.promoted for one in rows if one.truth == AT_MARGIN
        },
        "worse candidates are promoted": {one: one.promoted for one in rows if one.truth in bad},
        "equal or better candidates are rolled back": {
            one: one.rolled_back for one in rows if one.truth in good
        },
        "better candidates are not promoted": {
            one: 1 - one.promoted for one in rows if one.truth == Truth.BETTER
        },
    }
    for what, shares in failures.items():
        worst, share = max(shares.items(), key=lambda item: item[1])
        claim = f"{what} in at most 5% of the runs: {share:.1%} for {worst.dataset}-{worst.kind}"
        yield claim, round(share, 9) <= MAX_ERROR_RATE


if __name__ == "__main__":
    sys.exit(main())
