"""Compare the cost of profiling and drift detection with Evidently, on 1M rows by 30 columns.

Both get the same two files, and reading them is not timed. Sluice profiles the training rows, then
counts and tests the current ones. Evidently's drift preset compares unbinned values and also
prepares plots. Ten million rows are then streamed. Each measurement runs in its own process. The
rows have no timestamps, so variation over time is not measured.
"""

import json
import os
import resource
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import reduce
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow.parquet as pq
from results import ROOT, Row, build_parser, publish
from sluice_monitor.drift import check_batch
from sluice_package.profile import Profile, profile_frame
from sluice_package.reference import Reference
from sluice_package.summary import Summary, summarize
from tables import build_contract, build_reference, draw_wide

PIECE: Final = 100_000
FILES: Final = ("training.parquet", "current.parquet")


def main() -> int:
    """Measure, print and save the results."""
    given = build_parser(__doc__).parse_args()
    rows = PIECE if given.quick else 1_000_000
    with TemporaryDirectory() as folder:
        files = [Path(folder) / name for name in FILES]
        is_exact = run_apart(write_tables, files, rows, given.seed)
        ours, theirs = run_apart(run_sluice, *files), run_evidently(files)
    small, large = (run_apart(stream, count, given.seed) for count in (rows, 10 * rows))
    ratio = theirs["seconds"] / ours["seconds"]
    found = {"Sluice": ours, "Evidently": theirs, "streamed": small, "ten times as many": large}
    table = [
        {"run": name, "CPU s": round(one["seconds"], 2), "peak MB": round(one["bytes"] / 1e6)}
        for name, one in found.items()
    ]
    megabytes = [row["peak MB"] for row in table]
    claims = {
        f"profile and drift of {rows:,} rows by 30 columns: {ours['seconds']:.2f} CPU s, Evidently"
        f" 0.7.23 {theirs['seconds']:.1f} s; {ratio:.0f} times less, at least 100": ratio >= 100,
        f"peak memory {megabytes[0]} MB, Evidently {megabytes[1]} MB; at most 1 GB": ours["bytes"]
        <= 1e9,
        f"{10 * rows:,} rows streamed in {large['seconds']:.1f} CPU s and {megabytes[3]} MB,"
        f" a tenth of them in {megabytes[2]} MB": large["bytes"] <= 1.1 * small["bytes"],
        "merged profiles and summaries of seven parts have the same counts as the whole": is_exact,
    }
    return publish("monitor-speed", given, table, claims)


def run_apart(function: Callable[..., Any], *arguments: object) -> Any:
    """Run a function in a new process, to isolate its peak memory."""
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as pool:
        return pool.submit(function, *arguments).result()


def write_tables(files: list[Path], rows: int, seed: int) -> bool:
    """Write two tables, with `n0` shifted in the second. Return whether its parts merge exactly."""
    rng = np.random.default_rng(seed)
    for shift, file in zip((0, 0.2), files, strict=True):
        frame = draw_wide(rng, rows)
        frame["n0"] += shift
        frame.to_parquet(file, row_group_size=PIECE)
    contract, parts = build_contract(frame), [frame[k::7] for k in range(7)]
    whole = profile_frame(frame, contract.input)
    merged = reduce(Profile.merge, (profile_frame(part, contract.input) for part in parts))
    rounded = {"columns": {"__all__": {"mean", "squares"}}}
    reference = Reference.from_profile(contract, whole)
    counted = reduce(Summary.merge, (count_rows(reference, part) for part in parts))
    is_equal = whole.model_dump(exclude=rounded) == merged.model_dump(exclude=rounded)
    return is_equal and counted == count_rows(reference, frame)


def run_sluice(training: Path, current: Path) -> Row:
    """Profile the training rows at once, as a pipeline does, and count current rows in chunks."""
    frame = pq.ParquetFile(training).read(use_threads=False).to_pandas(split_blocks=True)
    began = time.process_time()
    reference, summary = build_reference(frame), Summary()
    seconds = time.process_time() - began
    for batch in pq.ParquetFile(current).iter_batches(PIECE, use_threads=False):
        frame, began = batch.to_pandas(), time.process_time()
        summary = summary.merge(count_rows(reference, frame))
        seconds += time.process_time() - began
    began = time.process_time()
    assert [one.name for one in check_batch(reference, summary).inputs if one.alarm] == ["n0"]
    return {"seconds": seconds + time.process_time() - began, "bytes": read_peak()}


def stream(rows: int, seed: int) -> Row:
    """Profile and count rows that are generated in chunks."""
    rng, seconds = np.random.default_rng(seed), 0.0
    frame = draw_wide(rng, PIECE)
    reference, schema = build_reference(frame), build_contract(frame).input
    profile, summary = profile_frame(frame[:0], schema), Summary()
    for _ in range(rows // PIECE):
        frame, began = draw_wide(rng, PIECE), time.process_time()
        profile = profile.merge(profile_frame(frame, schema))
        summary = summary.merge(count_rows(reference, frame))
        seconds += time.process_time() - began
    assert check_batch(reference, summary).inputs[0].rows == profile.rows == rows
    return {"seconds": seconds, "bytes": read_peak()}


def count_rows(reference: Reference, frame: pd.DataFrame) -> Summary:
    """Summarize the inputs of the rows."""
    return summarize(reference, frame, np.zeros(len(frame)))


def read_peak() -> int:
    """Return the peak memory of this process, in bytes."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024


def run_evidently(files: list[Path]) -> Row:
    """Run Evidently in the environment that uv manages for its script."""
    uv, script = ROOT / ".uv" / "bin" / "uv", Path(__file__).with_name("evidently_script.py")
    command = map(
        str, (uv, "run", "--quiet", "--python", sys.executable, "--script", script, *files)
    )
    variables = {**os.environ, "DO_NOT_TRACK": "1", "PYTHONSAFEPATH": "1"}
    found: Row = json.loads(subprocess.check_output([*command], env=variables).splitlines()[-1])
    return found


if __name__ == "__main__":
    sys.exit(main())
