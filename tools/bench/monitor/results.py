"""Options, table and JSON record that benchmarks of the monitor share."""

import argparse
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from rich.console import Console
from rich.table import Table

ROOT: Final = Path(__file__).resolve().parents[3]
FOLDER: Final = ROOT / "build" / "bench"
CONSOLE: Final = Console()
Row = dict[str, Any]


def build_parser(description: str | None) -> argparse.ArgumentParser:
    """Return an argument parser with `--seed` and `--quick`."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--quick", action="store_true", help="smoke test with little data")
    return parser


def publish(
    name: str, given: argparse.Namespace, rows: Sequence[Row], claims: Mapping[str, bool]
) -> int:
    """Print the results, and save those of a full run. Return 1 if a claim does not hold."""
    table = Table(*rows[0])
    for row in rows:
        table.add_row(*map(str, row.values()))
    CONSOLE.print(table)
    for claim, holds in claims.items():
        CONSOLE.print(f"{'holds' if holds else 'FAILS'}: {claim}", markup=False)
    if given.quick:
        return 0
    said = [{"claim": claim, "holds": bool(holds)} for claim, holds in claims.items()]
    record = {"name": name, "seed": given.seed, "rows": rows, "claims": said}
    FOLDER.mkdir(parents=True, exist_ok=True)
    (FOLDER / f"{name}.json").write_text(json.dumps(record, indent=2) + "\n", encoding="utf-8")
    return 0 if all(claims.values()) else 1
