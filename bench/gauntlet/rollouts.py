"""With the defaults, is every bad candidate stopped and every good one promoted?

Each candidate goes through the real gateway and model servers, under the policy that
`sluice rollout init` writes. Only the model's URI in that file is changed.
"""

import argparse
import json
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import asdict
from pathlib import Path

from candidates import CANDIDATES
from datasets import SCRATCH, read_parts
from project import Project
from trial import PROMOTED, Result, run_trial


def main() -> int:
    """Run the candidates, and return 1 if one of them ended wrongly."""
    options = parse_options()
    chosen = [one for one in CANDIDATES if one.kind in options.kinds]
    shutil.rmtree(SCRATCH / "projects", ignore_errors=True)
    projects = {
        dataset: Project(
            program=options.sluice.absolute(),
            folder=SCRATCH / "projects" / dataset.name,
            dataset=dataset,
            parts=read_parts(dataset, options.seed),
        )
        for dataset in {one.dataset for one in chosen}
    }
    results = []
    with ThreadPoolExecutor(options.jobs) as pool:
        # good candidates take longest, so they start first
        ordered = sorted(chosen, key=lambda one: (one.is_bad, -one.fault_weight))
        trials = [pool.submit(run_trial, projects[one.dataset], one) for one in ordered]
        for trial in as_completed(trials):
            results.append(trial.result())
            print(format_result(results[-1]), flush=True)
    wrong = [one.kind for one in results if (one.outcome == PROMOTED) == one.is_bad]
    print(f"{len(results) - len(wrong)} of {len(results)} ended correctly; wrong: {wrong}")
    record = {"name": "gauntlet", "seed": options.seed, "rows": [asdict(one) for one in results]}
    SCRATCH.with_suffix(".json").write_text(json.dumps(record, indent=2) + "\n")
    return 1 if wrong else 0


def parse_options() -> argparse.Namespace:
    """Read the command line."""
    kinds = [one.kind for one in CANDIDATES]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kinds", nargs="+", choices=kinds, default=kinds, metavar="KIND")
    parser.add_argument(
        "--quick", action="store_const", dest="kinds", const=kinds[:1], help="run one candidate"
    )
    parser.add_argument("--jobs", type=int, default=4, help="rollouts at the same time")
    parser.add_argument("--seed", type=int, default=1, help="decides how the rows are split")
    parser.add_argument(
        "--sluice",
        type=Path,
        default=Path(sys.executable).with_name("sluice"),
        help="the program to test, such as that of an earlier release",
    )
    return parser.parse_args()


def format_result(result: Result) -> str:
    """Describe one trial in two lines."""
    losses = ", ".join(
        f"{role} {'unknown' if loss is None else f'{loss:.4g}'}"
        for role, loss in result.losses.items()
    )
    return (
        f"{result.kind} on {result.dataset}: {result.outcome} after {result.requests} requests"
        f" ({result.failed_requests} failed) and {result.labels} labels,"
        f" at {result.peak_weight}% of the traffic; loss: {losses or 'unknown'}\n  {result.cause}"
    )


if __name__ == "__main__":
    sys.exit(main())
