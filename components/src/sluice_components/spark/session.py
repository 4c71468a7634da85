"""Runs SQL queries and Python functions on the workers of a Spark cluster."""

import errno
import pickle
import re
import shutil
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, Final, Self, TypeVar

import cloudpickle  # type: ignore[import-untyped]
import pyarrow as pa
import pyarrow.parquet as pq
from sqlglot import ErrorLevel, exp

from sluice_components.project.field_types import format_duration
from sluice_components.project.spark import SparkSettings
from sluice_components.spark import worker
from sluice_components.spark.connection import SETTINGS, connect, convert_errors
from sluice_components.spark.errors import SparkError, SparkUnavailableError
from sluice_components.spark.staging import ADVICE, create_staging
from sluice_components.spark.stream import CHECKPOINT, Stream, build_sink

if TYPE_CHECKING:
    from pyspark.sql import DataFrame

Item = TypeVar("Item")
Result = TypeVar("Result")

_BATCH_ROWS: Final = 2**16
_GLOB: Final = re.compile(r"[\\{}\[\]*?]")


class SparkSession:
    """An `SqlSession` on Spark, which can also map a function over the workers."""

    dialect: Final = "spark"

    def __init__(self, settings: SparkSettings) -> None:
        """Connect, and run a first task that checks the environment and the staging folder.

        Raises:
            SparkError: The server is unavailable, or its workers are not set up for Sluice.
        """
        self._settings = settings
        self._numbers = count()
        self._remote = connect(settings)
        self._is_connected = False
        self._staging: Path | None = None
        try:
            self._staging = create_staging(settings)
            with convert_errors(settings):
                self._remote.conf._set_all(SETTINGS, silent=False)  # noqa: SLF001 - one request
            self._is_connected = True
            self._wait_for_worker()
        except BaseException:
            self.close()
            raise

    @property
    def address(self) -> str:
        """The address of the server, without its parameters."""
        return self._settings.title

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def scratch(self) -> Path:
        """Return a new, empty folder that the workers share. `close` deletes it."""
        assert self._staging is not None
        folder = self._staging / str(next(self._numbers))
        folder.mkdir()
        return folder

    def share(self, paths: Sequence[str]) -> list[str]:
        """Return a path for each local file that the workers can read, copying it if necessary."""
        assert self._staging is not None
        shared = {path: str(Path(path).absolute()) for path in paths}
        outside = [path for path in shared if not Path(shared[path]).is_relative_to(self._staging)]
        if outside:
            absolute = [shared[path] for path in outside]
            (theirs,) = self.map(worker.identify_files, [absolute])
            ours = worker.identify_files(absolute)
            for path, here, there in zip(outside, ours, theirs, strict=True):
                if there is None or there != here:
                    shared[path] = str(shutil.copyfile(path, self.scratch() / Path(path).name))
        return [shared[path] for path in paths]

    def map(self, function: Callable[[Item], Result], items: Iterable[Item]) -> Iterator[Result]:
        """Call a function in one task per item, and yield the results in order.

        The function, the items and the results are pickled. A task may run more than once. The
        first error in the order of the items is raised unchanged.
        """
        folder, tasks = self.scratch(), 0
        for item in items:
            _dump(item, folder / str(tasks))
            tasks += 1
        if tasks:
            rows = self._remote.range(0, tasks, numPartitions=tasks)
            yield from read_ahead(self._run(rows, partial(worker.call_function, function, folder)))

    def add_table(self, name: str, table: pa.Table) -> None:
        """Make an in-memory table available to queries."""
        self.add_batches(name, table.to_reader(_BATCH_ROWS))

    def add_batches(self, name: str, batches: pa.RecordBatchReader) -> None:
        """Store rows of any size in staging, as a table."""
        folder = self.scratch()
        path = worker.write_part(folder, batches.schema, batches)
        self.add_files(name, [path or _write_empty(batches.schema, folder)])

    def add_files(self, name: str, files: Sequence[str]) -> None:
        """Make Parquet files with one schema available to queries, as one table."""
        folder = self.scratch()
        # Spark treats names as glob patterns, and skips those that start with `_` or a dot.
        for number, path in enumerate(self.share(files)):
            (folder / f"{number:06}.parquet").symlink_to(path)
        pattern = _GLOB.sub(r"\\\g<0>", str(folder))
        view = exp.to_identifier(name, quoted=True).sql(self.dialect)
        try:
            with convert_errors(self._settings):
                self._remote.read.parquet(f"file:{pattern}").createOrReplaceTempView(view)
        except SparkError as error:
            if not re.search("PATH_NOT_FOUND|UNABLE_TO_INFER_SCHEMA", str(error)):
                raise
            raise SparkError(
                f"{folder.parents[1]}: the Connect server {self.address} cannot read Sluice's"
                " files in this staging folder",
                hint=ADVICE,
                code="SparkStagingNotShared",
            ) from error

    def read(self, query: exp.Query) -> pa.RecordBatchReader:
        """Run a query and stream its rows. They pass through staging, not the server's memory."""
        folder = self.scratch()
        files = self._write_parts(query, folder)

        def iter_batches() -> Iterator[pa.RecordBatch]:
            for path in files:
                with pq.ParquetFile(path) as file:
                    yield from file.iter_batches()
            shutil.rmtree(folder, ignore_errors=True)

        return pa.RecordBatchReader.from_batches(pq.read_schema(files[0]), iter_batches())

    def write(self, query: exp.Query, folder: str) -> list[str]:
        """Write a query's rows to a new folder, and return its Parquet files in row order."""
        parts = self._write_parts(query, self.scratch())
        Path(folder).mkdir(parents=True, exist_ok=True)
        return [
            str(shutil.move(part, Path(folder, f"part-{number:05}.parquet")))
            for number, part in enumerate(parts)
        ]

    def start_stream(
        self,
        source: str,
        options: Mapping[str, str],
        columns: Sequence[str],
        function: Callable[[worker.Batches], Any],
    ) -> Stream:
        """Start a query that calls a function with each partition of each micro-batch."""
        folder, patience = self.scratch(), self._settings.start_timeout.total_seconds()
        with convert_errors(self._settings):
            rows = self._remote.readStream.format(source).options(**options).load()
            results = rows.selectExpr(*columns).mapInArrow(
                self._build_task(function), worker.RESULT
            )
            writer = results.writeStream.option("checkpointLocation", f"file:{folder / CHECKPOINT}")
            query = writer.foreachBatch(build_sink(folder, patience)).start()
        return Stream(query, folder, self._settings, self._unpack)

    def close(self) -> None:
        """Cancel any running jobs, release the session and delete its staging folder."""
        self._remote.release_session_on_close = self._is_connected
        self._remote.stop()
        if self._staging is not None:
            shutil.rmtree(self._staging, ignore_errors=True)

    def _write_parts(self, query: exp.Query, folder: Path) -> list[str]:
        """Write one file per partition, and at least one.

        Spark's own writer would silently lose the rows of a worker that lacks the staging folder.
        """
        from pyspark.sql.pandas.types import to_arrow_schema  # noqa: PLC0415 - optional

        text = query.sql(self.dialect, unsupported_level=ErrorLevel.RAISE)
        with convert_errors(self._settings):
            rows = self._remote.sql(text)
            schema = to_arrow_schema(rows.schema, timezone="UTC")
            # mapInArrow would read a dot in a name as the field of a struct
            rows = rows.toDF(*(f"c{number}" for number in range(len(schema))))
        parts = self._run(rows, partial(worker.write_part, folder, schema))
        return list(filter(None, parts)) or [_write_empty(schema, folder)]

    def _run(self, rows: "DataFrame", function: Callable[[worker.Batches], Any]) -> Iterator[Any]:
        """Call a function with the Arrow batches of each partition, and yield the results."""
        task = self._build_task(function)
        try:
            with convert_errors(self._settings):
                for problem, result in rows.mapInArrow(task, worker.RESULT).toLocalIterator():
                    yield self._unpack(problem, result)
        except SparkUnavailableError:
            self._is_connected = False
            raise

    def _build_task(self, function: Callable[[worker.Batches], Any]) -> Any:
        _dump(function, job := self.scratch() / "job")
        return worker.build_task(job, worker.describe_environment())

    def _unpack(self, problem: str, result: bytes) -> Any:
        if problem:
            raise SparkError(
                f"{self.address}: the workers need the same Sluice installation as this client,"
                f" but {problem}",
                hint="install it on every worker, and set PYSPARK_PYTHON of the Connect server to"
                " its Python",
                code="SparkWorkerEnvironment",
            )
        value, error = pickle.loads(result)  # noqa: S301 - the cluster already runs our code
        if isinstance(error, OSError) and error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise SparkError(
                f"{self._staging}: the staging folder is full",
                hint=f"free some space, or {ADVICE}",
                code="SparkDiskFull",
            ) from error
        if error is not None:
            raise error
        return value

    def _wait_for_worker(self) -> None:
        """Run one task. Spark itself would wait forever if it has no executors."""
        timeout, is_late = self._settings.start_timeout, threading.Event()

        def cancel() -> None:
            is_late.set()
            with suppress(SparkError), convert_errors(self._settings):
                self._remote.interruptAll()

        timer = threading.Timer(timeout.total_seconds(), cancel)
        timer.start()
        try:
            list(self.map(bool, [None]))
        except SparkError:
            if not is_late.is_set():
                raise
            raise SparkUnavailableError(
                f"{self.address}: Spark ran no task within {format_duration(timeout)}",
                hint="check that it has executors with free cores, or increase"
                " `engine.spark.start_timeout`",
                code="NoSparkWorkers",
            ) from None
        finally:
            timer.cancel()


def _write_empty(schema: pa.Schema, folder: Path) -> str:
    pq.write_table(worker.make_nullable(schema).empty_table(), path := folder / "empty.parquet")
    return str(path)


def _dump(value: Any, path: Path) -> None:
    path.write_bytes(cloudpickle.dumps(value))


def read_ahead(results: Iterable[Result]) -> Iterator[Result]:
    """Yield the results, which a thread collects without a limit, and then raise their error.

    The server ends a response stream after 2 minutes, and abandons the job unless the client
    reattaches within 5 more (`spark.connect.execute.manager.detachedTimeout`). The client
    reattaches only when it has read the whole stream, which takes longer if each result is written
    to a slow target.
    """
    received = SimpleQueue[tuple[Result] | BaseException | None]()
    is_closed = threading.Event()

    def collect() -> None:
        try:
            for result in results:
                received.put((result,))
                if is_closed.is_set():
                    break
        except BaseException as error:  # noqa: BLE001 - the consumer raises it
            received.put(error)
        else:
            received.put(None)

    threading.Thread(target=collect, name="spark-results", daemon=True).start()
    try:
        while (item := received.get()) is not None:
            if isinstance(item, BaseException):
                raise item
            yield item[0]
    finally:
        is_closed.set()
