"""Time `sluice --help` and shell completion against an interpreter that only imports typer.

It also compares the CPU time of `rollout get` and `rollout list` with that of importing pandas.
The commands alternate so that each runs under the same machine load. The median is reported.

Usage: `python tools/bench/cli/start.py [--runs N] [--quick]`; writes build/bench/start.json.
"""

import argparse
import json
import os
import subprocess
import sys
import tarfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median

RESULT = Path(__file__).resolve().parents[3] / "build" / "bench" / "start.json"
ROLLOUTS = RESULT.parents[2] / "tests/unit/operator/local_mode/earlier/homes-0.1.0-e825806.tar.xz"
SLUICE = str(Path(sys.executable).with_name("sluice"))
LIMIT_SECONDS = 0.3
BASELINE = "import typer"
HOME = RESULT.with_suffix("")
TYPED = {
    "a subcommand": "rollout p",
    "an option": "train --c",
    "a name in local mode": "rollout get c",
}
ZSH = {"_SLUICE_COMPLETE": "complete_zsh", "SLUICE_HOME": str(HOME)}
COMMANDS: Mapping[str, tuple[Sequence[str], Mapping[str, str]]] = {
    BASELINE: ([sys.executable, "-c", BASELINE], {}),
    "`sluice --help`": ([SLUICE, "--help"], {}),
    "`sluice rollout watch --help`": ([SLUICE, "rollout", "watch", "--help"], {}),
    **{
        f"completion of {what}": ([SLUICE], {**ZSH, "_TYPER_COMPLETE_ARGS": f"sluice {words}"})
        for what, words in TYPED.items()
    },
}


def main() -> int:
    """Measure, print and save the times. Return 1 if a command is too slow."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=21, help="runs of each command")
    parser.add_argument("--quick", action="store_true", help="three runs")
    given = parser.parse_args()
    deployments = HOME / "objects" / "modeldeployments" / "default"
    deployments.mkdir(parents=True, exist_ok=True)
    (deployments / "churn.json").touch()
    rounds = [
        {name: time_command(*how) for name, how in COMMANDS.items()}
        for _ in range(3 if given.quick else given.runs)
    ]
    seconds = {name: median(one[name] for one in rounds) for name in COMMANDS}
    baseline = seconds.pop(BASELINE)
    claims = [
        {
            "claim": f"{name}: {took:.2f} s, at most {LIMIT_SECONDS} s;"
            f" {took / baseline:.1f} times `python -c '{BASELINE}'`",
            "holds": took <= LIMIT_SECONDS,
        }
        for name, took in seconds.items()
    ]
    claims += compare_with_pandas(3 if given.quick else given.runs)
    RESULT.write_text(json.dumps({"name": "start", "rows": rounds, "claims": claims}, indent=2))
    for claim in claims:
        print(f"{'holds' if claim['holds'] else 'FAILS'}: {claim['claim']}")
    return 0 if all(claim["holds"] for claim in claims) else 1


def compare_with_pandas(runs: int) -> list[dict[str, object]]:
    """Return a claim for each everyday command, on a rollout that waits for labels."""
    with tarfile.open(ROLLOUTS) as archive:
        archive.extractall(HOME)
    home = ("--home", str(HOME / "accuracy"))
    commands = {
        "pandas": [sys.executable, "-c", "import pandas"],
        "rollout get": [SLUICE, "rollout", "get", "churn", *home],
        "rollout list": [SLUICE, "rollout", "list", *home],
    }
    rounds = [{name: measure_cpu(words) for name, words in commands.items()} for _ in range(runs)]
    ratios = {name: median(one[name] / one["pandas"] for one in rounds) for name in commands}
    return [
        {"claim": f"`{name}`: {ratio:.1f} times the CPU of importing pandas", "holds": ratio <= 1}
        for name, ratio in ratios.items()
        if name != "pandas"
    ]


def measure_cpu(command: Sequence[str]) -> float:
    """Return the CPU seconds of a command."""
    before = os.times()
    time_command(command, {})
    after = os.times()
    return sum(after[2:4]) - sum(before[2:4])


def time_command(command: Sequence[str], variables: Mapping[str, str]) -> float:
    """Return the seconds from the command's start to its exit."""
    began = time.perf_counter()
    subprocess.run(command, env={**os.environ, **variables}, check=True, capture_output=True)
    return time.perf_counter() - began


if __name__ == "__main__":
    sys.exit(main())
