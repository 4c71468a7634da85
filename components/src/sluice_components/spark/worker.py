"""The code that runs in the Python processes of Spark's workers.

A task reports a failure in its result instead of raising it. Spark would otherwise repeat the task
in a new process, and reduce the error to text.
"""

import os
import pickle
import socket
import sys
import traceback
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from importlib.metadata import version
from itertools import chain
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.parquet as pq

from sluice_components.environment import source_digest
from sluice_components.spark.errors import SparkError
from sluice_components.spark.staging import ADVICE

Batches = Iterator[pa.RecordBatch]
RESULT: Final = "problem string, result binary"
"""The columns of a task's only row. `problem` describes an environment that cannot run the job."""
_LIBRARIES: Final = ("numpy", "pandas", "pyarrow", "scikit-learn")
GROUP_ROWS: Final = 2**17
_GROUP_BYTES: Final = 2**25


@cache
def describe_environment() -> dict[str, str]:
    """Return the versions that affect how cells are read and predicted."""
    code = source_digest().removeprefix("sha256:")[:12]
    return {"Sluice build": code} | {name: version(name) for name in _LIBRARIES}


def build_task(job: Path, expected: Mapping[str, str]) -> Callable[[Batches], Batches]:
    """Return the function for `mapInArrow`, which calls the function that is pickled in `job`."""
    path, versions = str(job), dict(expected)

    # A nested function is pickled with its code, so it also runs on a worker that lacks Sluice.
    def run(batches: Batches) -> Batches:
        try:
            from sluice_components.spark import worker  # noqa: PLC0415, PLW0406 - see above

            found = worker.describe_environment()
        except ImportError as error:
            problem = f"cannot import Sluice ({error})"
        else:
            problem = ", ".join(
                f"has {name} {found.get(name)} instead of {wanted}"
                for name, wanted in versions.items()
                if found.get(name) != wanted
            )
        if problem:
            problem, result = f"{sys.executable} on {socket.gethostname()} {problem}", b""
        else:
            result = worker.run_job(Path(path), batches)
        yield pa.record_batch({"problem": [problem], "result": [result]})

    return run


def run_job(job: Path, batches: Batches) -> bytes:
    """Call the job's function, and return its pickled value and error."""
    try:
        # The session has written this file to its private folder.
        return pickle.dumps((pickle.loads(_read_job(job))(batches), None))  # noqa: S301
    except Exception as error:  # noqa: BLE001 - the client raises it
        if not hasattr(error, "code"):  # only an unexpected error needs its traceback
            error.add_note(f"On the Spark worker {socket.gethostname()}:\n{traceback.format_exc()}")
        return _pickle_error(error)


def _read_job(job: Path) -> bytes:
    try:
        return job.read_bytes()
    except OSError as error:
        raise SparkError(
            f"{job.parents[2]}: the Spark worker {socket.gethostname()} (user ID {os.getuid()})"
            f" cannot read Sluice's files in this staging folder ({error.strerror})",
            hint=ADVICE,
            code="SparkStagingNotShared",
        ) from error


def _pickle_error(error: Exception) -> bytes:
    try:
        pickle.loads(content := pickle.dumps((None, error)))  # noqa: S301 - our own bytes
    except Exception:  # noqa: BLE001 - the constructor of any library's error may fail here
        return pickle.dumps((None, RuntimeError("".join(traceback.format_exception(error)))))
    return content


def call_function(function: Callable[[Any], Any], folder: Path, batches: Batches) -> Any:
    """Call a function with the pickled item whose number is the task's only row."""
    (number,) = (number for batch in batches for number in batch["id"].to_pylist())
    return function(pickle.loads((folder / str(number)).read_bytes()))  # noqa: S301 - as in run_job


def write_part(folder: Path, schema: pa.Schema, batches: Batches) -> str | None:
    """Write a partition to a Parquet file, and return its path. An empty one has no file.

    The name is unique, because a worker that Spark considers lost may still be writing.
    """
    if (first := next(filter(len, batches), None)) is None:
        return None
    path, schema = folder / f"{uuid.uuid4().hex}.parquet", make_nullable(schema)
    with pq.ParquetWriter(path, schema) as writer:
        for group in _gather(chain([first], batches)):
            writer.write_table(group.rename_columns(schema.names).cast(schema))
    return str(path)


def make_nullable(schema: pa.Schema) -> pa.Schema:
    """Return the schema without Spark's metadata and constraints."""
    return pa.schema((field.name, field.type) for field in schema)


def _gather(batches: Batches) -> Iterator[pa.Table]:
    held, rows, size = list[pa.RecordBatch](), 0, 0
    for batch in batches:
        held.append(batch)
        rows, size = rows + len(batch), size + batch.nbytes
        if rows >= GROUP_ROWS or size >= _GROUP_BYTES:
            yield pa.Table.from_batches(held)
            held, rows, size = [], 0, 0
    if held:
        yield pa.Table.from_batches(held)


def identify_files(paths: Sequence[str]) -> list[tuple[int, int] | None]:
    """Return the size and modification time of each file, or None if it cannot be read here."""
    facts = (Path(path).stat() if os.access(path, os.R_OK) else None for path in paths)
    return [one and (one.st_size, one.st_mtime_ns) for one in facts]
