"""Verdicts of backtests: equal candidates, tuned candidates, reused rows, and chains.

Each backtest has 5,000 rows, on 5% of which the models disagree. The margin is 2 points.
"""

import importlib
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
from record import Claim, Options, Report, kept, options
from sluice_ledger.url import open_ledger

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "tests"))
support = importlib.import_module("support.rollout.backtests")
ROWS, MARGIN, RELEASES, SETTINGS = 5000, 0.02, 20, 10
ALPHA_SAFE, ALPHA_HARM, WEEKS = 0.05, 0.01, 52


@contextmanager
def open_rollout() -> Iterator[Any]:
    """Yield a new deployment with an empty ledger."""
    with TemporaryDirectory() as folder, closing(open_ledger(f"sqlite:///{folder}/l.db")) as ledger:
        yield support.BacktestRollout(ledger)


def draw(rng: np.random.Generator, *gains: float, count: int = ROWS) -> Any:
    """Return new rows for models with these gains in accuracy."""
    return support.draw_rows(*gains, count=count, seed=int(rng.integers(2**62)))


def measure_single(given: Options) -> Iterator[Claim]:
    """Roll out candidates without any live label."""
    for loss, outcome, least, most in (
        (0.0, "Healthy", 0.98, 1.0),
        (MARGIN, "Healthy", 0.0, ALPHA_SAFE),
        (MARGIN / 2, "RolledBack", 0.0, ALPHA_HARM),
        (2 * MARGIN, "RolledBack", 0.99, 1.0),
    ):
        rng, count = given.rng(1), 0
        for _ in range(given.runs):
            with open_rollout() as rollout:
                rollout.release(draw(rng, 0, -loss), draw(rng, 0, -loss, count=2000))
                count += rollout.status.phase == outcome
        share = count / given.runs
        text = f"loss of {100 * loss:g} points, ending {outcome}"
        if least:
            yield Claim(claim=f"{text}: {share:.1%}", holds=share >= least)
        else:
            yield kept(text, share, most, given.runs)


def tune(rng: np.random.Generator) -> bool:
    """Each setting governs a tenth of the rows, has no true effect, and is kept if it scores."""
    truth, is_hard = rng.random(ROWS) < 0.5, rng.random(ROWS) < 0.1
    stable, best = (is_hard & (rng.random(ROWS) < rate) for rate in (0.5, 0.5 + 10 * MARGIN))
    with open_rollout() as rollout:
        for setting in range(SETTINGS):
            fresh = is_hard & (rng.random(ROWS) < 0.5 + 10 * MARGIN)
            wrong = np.where(np.arange(ROWS) % SETTINGS == setting, fresh, best)
            classes = map(support.to_classes, (truth, truth ^ stable, truth ^ wrong))
            if rollout.submit(support.build_rows(*classes), f"m{setting}").verdict == "Safe":
                return True
            best = min(best, wrong, key=np.count_nonzero)
    return False


def measure_tuned(given: Options) -> Iterator[Claim]:
    """Count how often any of ten submissions on the same rows passes."""
    share = sum(tune(given.rng(2, run)) for run in range(given.runs)) / given.runs
    alpha = sum(ALPHA_SAFE / number**2 for number in range(1, SETTINGS + 1))
    yield kept("any pass in ten tuned submissions at the margin", share, alpha, given.runs)


def reuse(rng: np.random.Generator) -> Iterator[bool]:
    """Yield whether each week's equal candidate passes on the same rows."""
    truth, is_hard = rng.random(ROWS) < 0.5, rng.random(ROWS) < 0.1
    stable, *candidates = is_hard & (rng.random((1 + WEEKS, ROWS)) < 0.5)
    with open_rollout() as rollout:
        for week, wrong in enumerate(candidates):
            classes = map(support.to_classes, (truth, truth ^ stable, truth ^ wrong))
            yield rollout.submit(support.build_rows(*classes), f"m{week}").verdict == "Safe"


def measure_reused(given: Options) -> Iterator[Claim]:
    """Check that the growing price of submissions allows a year of weekly retraining."""
    years = [list(reuse(given.rng(4, run))) for run in range(max(given.runs // 20, 1))]
    share = float(np.mean([one[WEEKS // 2 :] for one in years]))
    text = f"{WEEKS} equal submissions on the same rows: {share:.1%} of the later half pass"
    yield Claim(claim=f"{text}, in {len(years)} runs", holds=share >= 0.8)


def run_chain(rng: np.random.Generator, loss: float) -> tuple[float, int]:
    """Return the final loss and the promotions. After an undecided backtest, live labels decide."""
    gains, promoted = {"sim://1": 0.0}, 0
    with open_rollout() as rollout:
        for _ in range(RELEASES):
            stable, anchor = gains[rollout.status.stable.uri], rollout.status.anchor
            rollout.begin(draw(rng, stable, stable - loss, count=10_000), delay=2000)
            gains[uri := rollout.status.candidate.uri] = stable - loss
            rollout.submit(
                draw(rng, stable, stable - loss, *([gains[anchor.uri]] if anchor else []))
            )
            while rollout.status.shown_phase == "Shadowing" and rollout.seconds < 12_000:
                rollout.advance(2000)
            promoted += rollout.status.stable.uri == uri
        return round(-gains[rollout.status.stable.uri], 9), promoted


def measure_chains(given: Options) -> Iterator[Claim]:
    """Submit 20 releases, also after one is stopped. No trade-off is accepted."""
    for loss in (0.0, 0.005, 0.01):
        rng = given.rng(3)
        lost, promoted = np.array([run_chain(rng, loss) for _ in range(max(given.runs // 10, 1))]).T
        within, passed = np.mean(lost <= MARGIN), promoted.mean() / RELEASES
        text = (
            f"{100 * loss:g} points per release: {within:.0%} of {len(lost)} chains end within the"
            f" margin, median loss {100 * np.median(lost):zg}, {passed:.1%} of the releases pass"
        )
        yield Claim(claim=text, holds=bool(within >= 0.95 if loss else passed >= 0.99))


def main() -> int:
    """Run the selected parts."""
    parts = {
        "single": measure_single,
        "tuned": measure_tuned,
        "reused": measure_reused,
        "chains": measure_chains,
    }
    given = options(__doc__, runs=1000, quick=2, parts=tuple(parts))
    report = Report(name="-".join(("backtests", *given.parts)), options=given)
    return report.write([], [claim for part in given.parts for claim in parts[part](given)])


if __name__ == "__main__":
    sys.exit(main())
