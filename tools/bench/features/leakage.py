"""Measure whether unedited drafts leak, on common table designs.

Each design is drafted and trained twice: with a random target, and with a real signal. The designs
are in tests/support/data/leaky_designs.py.

Usage: `python tools/bench/features/leakage.py [--seed N] [--quick]`; writes
build/bench/leakage.json, and exits with 1 if a draft leaks or misses the signal.
"""

import argparse
import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests"))

from support.data.leaky_designs import DESIGNS, Shop, measure_draft  # type: ignore[import-not-found]  # noqa: E402

ERRORS = 3
"""The number of standard errors within which a ROC AUC counts as 0.5."""


def main() -> int:
    """Print one line for each design."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--quick", action="store_true")
    arguments, results = parser.parse_args(), {}
    for design in DESIGNS[:2] if arguments.quick else DESIGNS:
        with TemporaryDirectory() as folder:
            shops = (Shop(6000, arguments.seed, signal=signal) for signal in (False, True))
            (random, error), (real, _) = (
                measure_draft(Path(folder), getattr(one, design)()) for one in shops
            )
        is_right = bool(abs(random - 0.5) < ERRORS * error < real - 0.5)
        results[design] = {"random": random, "error": error, "signal": real, "right": is_right}
        verdict = "ok" if is_right else "FAILED"
        print(
            f"{design:36} random {random:.3f} ± {error:.3f}  signal {real:.3f}  {verdict}",
            flush=True,
        )
    (ROOT / "build/bench").mkdir(parents=True, exist_ok=True)
    (ROOT / "build/bench/leakage.json").write_text(json.dumps(results, indent=2))
    return int(not all(one["right"] for one in results.values()))


if __name__ == "__main__":
    sys.exit(main())
