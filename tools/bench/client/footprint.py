"""Measure the installed size of the prediction client, and the time of `import sluice`.

The client is installed with pip in an empty environment, so the script needs a package index. The
imports alternate in new interpreters, and the median is reported.

Usage: `python tools/bench/client/footprint.py [--quick]`; writes build/bench/footprint.json.
"""

import argparse
import json
import subprocess
import sys
import venv
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[3]
RESULT = ROOT / "build" / "bench" / "footprint.json"
LIMIT_MEGABYTES = 30
LIMIT_SECONDS = 0.2
BASELINE = "import pandas"
STATEMENTS = ("import sluice", "import sluice; sluice.Client()", BASELINE)


def main() -> int:
    """Measure, print and save the results. Return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="three runs instead of 15")
    runs = 3 if parser.parse_args().quick else 15
    megabytes = measure_installation() / 1e6
    rounds = [{code: time_statement(code) for code in STATEMENTS} for _ in range(runs)]
    seconds = {code: median(one[code] for one in rounds) for code in STATEMENTS}
    baseline = seconds.pop(BASELINE)
    claims = [
        {
            "claim": f"`sluice-client` with its dependencies and their bytecode: {megabytes:.1f} MB"
            f" on disk, at most {LIMIT_MEGABYTES} MB",
            "holds": megabytes <= LIMIT_MEGABYTES,
        },
        *(
            {
                "claim": f"`{code}`: {took:.3f} s, at most {LIMIT_SECONDS} s;"
                f" {took / baseline:.2f} times `{BASELINE}`",
                "holds": took <= LIMIT_SECONDS,
            }
            for code, took in seconds.items()
        ),
    ]
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps({"name": "footprint", "rows": rounds, "claims": claims}, indent=2))
    for claim in claims:
        print(f"{'holds' if claim['holds'] else 'FAILS'}: {claim['claim']}")
    return 0 if all(claim["holds"] for claim in claims) else 1


def measure_installation() -> int:
    """Install the client alone, check that it works, and return the bytes that it adds."""
    with TemporaryDirectory() as name:
        folder = Path(name)
        venv.create(folder, with_pip=True)
        python, before = folder / "bin" / "python", measure_folder(folder)
        subprocess.run([python, "-m", "pip", "install", "-q", ROOT / "client"], check=True)
        check = "import sluice_client; sluice_client.Predictor('127.0.0.1:9000', 'churn').close()"
        subprocess.run([python, "-I", "-c", check], check=True)
        return measure_folder(folder) - before


def measure_folder(folder: Path) -> int:
    """Return the bytes that a folder takes on disk."""
    return sum(512 * path.lstat().st_blocks for path in folder.rglob("*"))


def time_statement(code: str) -> float:
    """Return the seconds that a statement takes in a new interpreter."""
    timed = f"import time; began = time.perf_counter(); {code}; print(time.perf_counter() - began)"
    return float(subprocess.check_output([sys.executable, "-c", timed]))


if __name__ == "__main__":
    sys.exit(main())
