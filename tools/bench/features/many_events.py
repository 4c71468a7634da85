"""Check that window aggregates fit in 4 GiB, and that their time grows no faster than the events.

Each case computes a 7-day count, sum and maximum for 90 days of Parquet events, and again for a
tenth of the events and rows. It runs in a cgroup that is limited to 4 GiB. Reported memory excludes
the page cache. A sample of the rows is compared with a direct computation.

Usage: `python tools/bench/features/many_events.py [--events 100000000] [--quick]`, as root; writes
build/bench/features-many-events.json. 100 million events need 15 GB of disk.
"""

import argparse
import json
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from sluice_components.ingest.views.history import compute_features
from sluice_components.project.views import View
from sluice_package.schema import ColumnType

sys.path.insert(0, str(Path(__file__).parent))
sys.path.insert(0, str(Path(__file__).parents[1] / "pipeline"))

from large_table import CAP, make_capped_group, read_held_bytes  # type: ignore[import-not-found]
from view_claims import RESULTS, report

DAY: Final = 86_400 * 10**6
PIECE: Final = 1_000_000
CHECKED: Final = 20
ALLOWANCE: Final = 1.25
"""Sorting takes n log n, which is this much more per event for ten times the events."""


class Case(NamedTuple):
    """The shape of the data."""

    events: int
    rows: int
    keys: int
    late: bool
    """Whether events arrive up to 7 days after their time."""

    def shrink(self) -> "Case":
        """Return a tenth of the data. Hot keys stay as few."""
        return Case(self.events // 10, self.rows // 10, max(3, self.keys // 10), self.late)


def main() -> int:
    """Measure each case in a new process. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--events", type=int, default=100_000_000, help="of the largest case")
    parser.add_argument("--quick", action="store_true", help="200,000 events")
    parser.add_argument("--child", nargs=2, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.child:
        print(json.dumps(aggregate(Path(given.child[0]), late=given.child[1] == "True")))
        return 0
    events = 200_000 if given.quick else given.events
    hot = min(300_000, events // 10)
    cases = [
        Case(events, events // 100, events // 1000, late=False),
        Case(hot, hot, 3, late=False),
        Case(hot, hot, 3, late=True),
    ]
    runs = [(measure(case.shrink()), measure(case)) for case in cases]
    return report("features-many-events", [*sum(runs, ())], list_claims(runs))


def list_claims(runs: list[tuple[Any, Any]]) -> Iterator[tuple[str, bool]]:
    """Compare each case with its tenth."""
    for less, more in runs:
        growth, wrong = more["seconds"] / less["seconds"], less["wrong"] + more["wrong"]
        words = (
            f"{more['events']:,} {'late ' if more['late'] else ''}events of {more['keys']:,} keys "
            f"for {more['rows']:,} rows: {more['seconds']:.1f} CPU s, {growth:.1f} times a tenth "
            f"of them, at most {10 * ALLOWANCE}; {more['mebibytes']:,} MiB, at most "
            f"{CAP // 2**20:,}; {wrong} of {2 * CHECKED} checked rows differ"
        )
        yield words, growth <= 10 * ALLOWANCE and not wrong


def measure(case: Case) -> dict[str, Any]:
    """Write the tables, and aggregate them inside the cgroup."""
    RESULTS.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=RESULTS) as folder, make_capped_group() as group:
        write_tables(Path(folder), case)
        enter = ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', str(group)]
        command = [*enter, sys.executable, __file__, "--child", folder, str(case.late)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            most = 0
            while process.poll() is None:
                most = max(most, read_held_bytes(group))
                time.sleep(0.05)
            output = process.communicate()[0]
        if process.returncode:
            raise SystemExit(f"{case}: exit status {process.returncode}")
    return {**case._asdict(), "mebibytes": most // 2**20, **json.loads(output)}


def write_tables(folder: Path, case: Case) -> None:
    """Write seeded rows, and events in files of a million."""
    random = np.random.default_rng(7)

    def draw(count: int) -> dict[str, Any]:
        days = random.integers(0, 90 * DAY, count).astype("timedelta64[us]")
        return {"key": random.integers(0, case.keys, count), "at": np.datetime64("2024-01") + days}

    pq.write_table(pa.table(draw(case.rows)), folder / "rows.parquet")
    (folder / "events").mkdir()
    for start in range(0, case.events, PIECE):
        count = min(PIECE, case.events - start)
        events = draw(count) | {"amount": random.lognormal(3, 1, count).round(2)}
        if case.late:
            events["known"] = events["at"] + random.integers(0, 7 * DAY, count)
        pq.write_table(pa.table(events), folder / "events" / f"{start:012}.parquet")


def aggregate(folder: Path, *, late: bool) -> dict[str, float]:
    """Return the CPU time of the view, and the number of wrong rows in a sample."""
    view = View.model_validate(
        {"name": "spending", "source": {"path": "events"}, "key": ["key"], "time": "at"}
        | {"aggregates": [{"name": f, f: "amount", "over": "7d"} for f in ("count", "sum", "max")]}
        | ({"known_at": "known"} if late else {})
    )
    rows, began = pq.read_table(folder / "rows.parquet"), time.process_time()
    specs = [view.build_spec({"key": ColumnType.INTEGER})]
    found = compute_features([view.source], specs, rows, "at", folder)
    seconds = time.process_time() - began
    sample = rows.slice(0, CHECKED)
    events = pq.read_table(folder / "events", filters=pc.field("key").isin(sample["key"]))
    key, at, amount, known = (
        events[name].to_numpy() for name in ("key", "at", "amount", "known" if late else "at")
    )
    wrong = 0
    for place, (own, now) in enumerate(zip(*(c.to_numpy() for c in sample.columns), strict=True)):
        values = amount[(key == own) & (known < now) & (at >= now - 7 * DAY)]
        cells = [column[place].as_py() or 0 for column in found.columns]
        wrong += not np.allclose(cells, [len(values), values.sum(), values.max(initial=0)], 1e-9, 0)
    return {"seconds": round(seconds, 2), "wrong": wrong}


if __name__ == "__main__":
    sys.exit(main())
