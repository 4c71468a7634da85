"""Prints and saves the results of a benchmark of feature views."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[3]
RESULTS: Final = ROOT / "build" / "bench"


def report(name: str, rows: list[Any], claims: Iterable[tuple[str, bool]]) -> int:
    """Write `build/bench/NAME.json`. Return 1 if a claim does not hold."""
    stated = [{"claim": claim, "holds": bool(holds)} for claim, holds in claims]
    RESULTS.mkdir(parents=True, exist_ok=True)
    record = {"name": name, "rows": rows, "claims": stated}
    (RESULTS / f"{name}.json").write_text(json.dumps(record, indent=2) + "\n")
    for claim in stated:
        print(f"{'holds' if claim['holds'] else 'FAILS'}: {claim['claim']}")
    return 0 if all(claim["holds"] for claim in stated) else 1
