"""Measure the size of a rollout's journal, and the CPU time of its passes and its explanation.

`python tools/bench/controller/record_cost.py [--seconds 150]`

The local controller runs a canary with an error gate, and a shadow with a quality gate and three
segments, in a seeded simulation. Prints the results and writes build/bench/record_cost.json.
"""

import argparse
import json
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from sluice.services.history.explain import decisions_to_dict, select_decisions
from sluice.services.history.source import load_attempt
from sluice.services.installation.target import Target

ROOT = Path(__file__).parents[3]
sys.path.insert(0, str(ROOT / "tests"))

from support.local.simulated import NAME, wanted  # type: ignore[import-not-found]  # noqa: E402
from support.stored_state import LabelledLaptop  # type: ignore[import-not-found]  # noqa: E402

ERRORS = {"name": "errors", "metric": "ErrorRate", "margin": "2"}
QUALITY = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "margin": "0.01"}
CASES: dict[str, tuple[dict[str, Any], list[dict[str, str]]]] = {
    "canary": ({"setWeight": 20}, [ERRORS]),
    "shadow": ({"mirror": {"percent": 100}}, [ERRORS, QUALITY]),
}
ROWS_PER_SECOND = 5


def measure(case: str, seconds: int, folder: Path) -> dict[str, Any]:
    """Run one rollout, and return its figures."""
    step, gates = CASES[case]
    analysis = {"gates": [gates[-1]["name"]], "minDuration": "1h", "maxDuration": "2h"}
    strategy = {"type": case.title(), "steps": [step, {"analysis": analysis}]}
    laptop, cpu = LabelledLaptop.at(folder).wants("1").until_stable("1"), 0.0
    laptop.wants("2").home.apply(wanted("2", gates=gates, strategy=strategy))
    for first in range(0, seconds * ROWS_PER_SECOND, ROWS_PER_SECOND):
        if QUALITY in gates:
            laptop.label_pairs(range(first, first + ROWS_PER_SECOND), "1", "2", 0.3)
        start = time.process_time()
        laptop.run(1)
        cpu += time.process_time() - start
    runs = [one for one in laptop.home.rollouts.runs(NAME) if one["spec"]["attempt"] > 1]
    start = time.process_time()
    record = load_attempt(Target(home=folder), NAME, 0)
    decisions_to_dict(record, select_decisions(record, ""))
    explaining, passes = time.process_time() - start, len(record.replay)
    return {
        "case": case,
        "passes": passes,
        "characters_per_pass": round(sum(len(one["status"]["journal"]) for one in runs) / passes),
        "ms_per_pass": round(1000 * cpu / passes, 1),
        "explain_ms_per_pass": round(1000 * explaining / passes, 1),
    }


def main() -> None:
    """Measure each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=150, help="the simulated duration")
    seconds, rows = parser.parse_args().seconds, []
    for case in CASES:
        with TemporaryDirectory() as folder:
            rows.append(measure(case, seconds, Path(folder)))
        print(json.dumps(rows[-1]))
    (ROOT / "build/bench").mkdir(parents=True, exist_ok=True)
    (ROOT / "build/bench/record_cost.json").write_text(json.dumps({"rows": rows}), encoding="utf-8")


if __name__ == "__main__":
    main()
