"""Copy the results of benchmarks and the demo from `build/` to docs/internals/figures.md.

Usage: `python tools/figures.py`, after `make demo`, `make bench` or single benchmarks. Rows without
a new result are kept. The exit status is 1 if a result on the page misses its target.
"""

import json
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[1]
PAGE: Final = ROOT / "docs" / "internals" / "figures.md"
BEGIN: Final = "<!-- rows begin: written by tools/figures.py -->"
END: Final = "<!-- rows end -->"
BROKEN: Final = "**no**"

Row = tuple[str, str]
"""The description of a result, and whether it meets its target."""
Document = Mapping[str, Any]


def main(root: Path = ROOT) -> int:
    """Update the page. Return 1 if a result misses its target."""
    page = root / PAGE.relative_to(ROOT)
    head, rows, tail = parts_of(page.read_text(encoding="utf-8"))
    rows = [row for name in SOURCES for row in fresh(root, name) or kept(rows, name)]
    text = "\n".join([head + BEGIN, "| Command | Result | Target met |", "| --- | --- | --- |"])
    page.write_text("\n".join([text, *rows, END + tail]), encoding="utf-8")
    broken = [row for row in rows if row.endswith(f"{BROKEN} |")]
    print("\n".join(broken) or f"{page.relative_to(root)}: {len(rows)} rows, all targets met")
    return 1 if broken else 0


def parts_of(text: str) -> tuple[str, list[str], str]:
    """Split the page into the text before the table, its rows, and the text after it."""
    head, _, rest = text.partition(BEGIN)
    table, _, tail = rest.partition(END)
    return head, [line for line in table.splitlines() if line.startswith("| `")], tail


def fresh(root: Path, name: str) -> list[str]:
    """Return the rows for a command's result file, or none if the file does not exist."""
    file, rows_of = SOURCES[name]
    if not (root / "build" / file).exists():
        return []
    found = rows_of(json.loads((root / "build" / file).read_text(encoding="utf-8")))
    return [f"| `{name}` | {words} | {held} |" for words, held in found]


def kept(rows: list[str], name: str) -> list[str]:
    """Return the page's existing rows for a command, or a placeholder."""
    old = [row for row in rows if row.startswith(f"| `{name}` |")]
    return old or [f"| `{name}` | not measured yet | |"]


def held(*, holds: bool) -> str:
    """Return the text of the "Target met" column."""
    return "yes" if holds else BROKEN


def claims(document: Document) -> Iterator[Row]:
    """Yield the claims that a benchmark has worded and checked itself."""
    for one in document["claims"]:
        yield one["claim"], held(holds=one["holds"])


def demo(document: Document) -> Iterator[Row]:
    """Yield the duration, failed requests and rollout outcomes of `make demo`."""
    wall, outside = document["wall_seconds"], document["user_errors_outside_candidate"]
    yield f"the whole demo: {wall} s, at most {DEMO_SECONDS} s", held(holds=wall <= DEMO_SECONDS)
    words = f"{outside} of {document['requests']:,} requests failed outside a candidate, at most 0"
    yield words, held(holds=outside == 0)
    for one in document["rollouts"]:
        to_zero = one["first_bad_answer_to_zero_weight_seconds"]
        back = "" if to_zero is None else f", first error to weight 0 in {to_zero} s"
        words = f"{one['name']}: {one['outcome']}, peak weight {one['peak_weight']}%{back}"
        yield words, held(holds=one["outcome"] == one["expected"])


DEMO_SECONDS: Final = 240
SOURCES: Final[Mapping[str, tuple[str, Callable[[Document], Iterator[Row]]]]] = {
    "make demo": ("demo/summary.json", demo),
    "tools/bench/client/footprint.py": ("bench/footprint.json", claims),
    "tools/bench/serving/recording.py": ("bench/recording.json", claims),
    "tools/bench/serving/peers.py": ("bench/peers.json", claims),
    "tools/bench/serving/relay.py": ("bench/relay.json", claims),
    "tools/bench/judge/paired.py": ("bench/judge-paired.json", claims),
    "tools/bench/monitor/power.py": ("bench/monitor-power.json", claims),
}
"""For each command, its result file under `build/` and the function that reads it."""


if __name__ == "__main__":
    sys.exit(main())
