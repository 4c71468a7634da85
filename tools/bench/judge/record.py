"""Options, table and JSON record that the benchmarks of the judge share."""

import json
import platform
import time
from argparse import ArgumentParser
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn
from rich.table import Table

FOLDER = Path(__file__).resolve().parents[3] / "build" / "bench"
CONSOLE = Console()


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """Command-line options. The same options give the same results."""

    runs: int
    """Simulated runs per healthy scenario. Other scenarios use a fraction of this number."""
    seed: int
    parts: tuple[str, ...] = ()
    """The selected parts, for a benchmark that has several."""

    def rng(self, *scenario: int) -> np.random.Generator:
        """Return a scenario's random generator, which does not depend on earlier scenarios."""
        return np.random.default_rng([self.seed, *scenario])


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """A claim, and whether the results support it."""

    claim: str
    holds: bool


def kept(what: str, share: float, alpha: float, runs: int) -> Claim:
    """Check that the rate of false proofs is at most `alpha`, within sampling error.

    The tolerance is four standard deviations, so that none of a hundred rates that are exactly
    `alpha` is likely to exceed it.
    """
    chance = 4 * (alpha * (1 - alpha) / runs) ** 0.5
    sentence = f"{what}: {share:.2%}, at most {alpha:.1%} plus {chance:.2%} for sampling error"
    return Claim(claim=sentence, holds=share <= alpha + chance)


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The results of one benchmark, to be printed and saved."""

    name: str
    options: Options
    started: float = field(default_factory=time.perf_counter)

    def write(self, rows: Sequence[Mapping[str, object]], claims: Sequence[Claim]) -> int:
        """Save the results and print their path. Return 1 if a claim does not hold."""
        record = {
            "name": self.name,
            "runs": self.options.runs,
            "seed": self.options.seed,
            "seconds": round(time.perf_counter() - self.started, 1),
            "machine": {"python": platform.python_version(), "numpy": np.__version__},
            "rows": list(rows),
            "claims": [{"claim": c.claim, "holds": c.holds} for c in claims],
        }
        FOLDER.mkdir(parents=True, exist_ok=True)
        path = FOLDER / f"{self.name}.json"
        path.write_text(json.dumps(record, indent=2) + "\n")
        for claim in claims:
            CONSOLE.print(f"{'holds' if claim.holds else 'FAILS'}: {claim.claim}")
        CONSOLE.print(f"{record['seconds']} s, written to {path.relative_to(FOLDER.parents[1])}")
        return 0 if all(claim.holds for claim in claims) else 1


def options(description: str, *, runs: int, quick: int, parts: Sequence[str] = ()) -> Options:
    """Parse the command-line options."""
    parser = ArgumentParser(description=description)
    parser.add_argument("--runs", type=int, default=runs, help="healthy runs per scenario")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--quick", action="store_true", help=f"smoke test with {quick} runs")
    if parts:
        parser.add_argument("--parts", nargs="+", choices=parts, help="by default, all of them")
    given = parser.parse_args()
    selected = tuple(getattr(given, "parts", None) or parts)
    return Options(runs=quick if given.quick else given.runs, seed=given.seed, parts=selected)


def progress() -> Progress:
    """Return the progress bar that all benchmarks use."""
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn())
    return Progress(*columns, TimeElapsedColumn(), console=CONSOLE)


def show(title: str, head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print one table."""
    table = Table(*head, title=title, title_justify="left")
    for row in rows:
        table.add_row(*row)
    CONSOLE.print(table)
