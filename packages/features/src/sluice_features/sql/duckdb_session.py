"""The embedded SQL engine. DuckDB spills to disk when a query exceeds its memory limit."""

# ruff: noqa: S608 - names and paths are quoted

import glob
import re
import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import gettempdir, mkdtemp
from typing import Final
from uuid import uuid4

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
from sqlglot import exp

from sluice_features.errors import NO_ROOM, FeatureError
from sluice_features.scratch import SPILL_PREFIX, ScratchFolder

BATCH_ROWS: Final = 2**16
_BUCKET_GROUP_ROWS: Final = 2**14
"""The writer of each bucket holds one row group in memory."""
_MEMORY_SHARE: Final = 0.5
"""The default limit, as a share of DuckDB's own: 80% of the cgroup's or the machine's memory.
Python and Arrow need the rest."""
_THREAD_BYTES: Final = 2**28
"""The memory for each thread. With less, sorts and joins fail instead of spilling."""
_FULL_DISK: Final = re.compile("No space left|quota exceeded|File too large|max_temp_directory")
_UNITS: Final = ("bytes", "KiB", "MiB", "GiB", "TiB", "PiB")


class DuckDbSession:
    """An `SqlSession` in this process. It downloads no extensions.

    Args:
        memory: The memory limit in bytes. Defaults to 40% of the container's or machine's memory.
        spill: The folder for temporary files. Defaults to the system's.

    Raises:
        FeatureError: In any method, if the disk is full or the memory limit is too low.
    """

    def __init__(self, *, memory: int | None = None, spill: Path | str | None = None) -> None:
        self._spill = Path(spill or gettempdir())
        try:
            self._spill.mkdir(parents=True, exist_ok=True)
            self._folder = ScratchFolder(SPILL_PREFIX, self._spill)
        except OSError as error:
            raise FeatureError(
                f"{self._spill}: cannot create temporary files ({error.strerror})",
                hint="set `engine: {duckdb: {spill: FOLDER}}` to a writable folder",
                code="SpillFolderUnusable",
            ) from error
        self._tables = dict[str, pa.Table]()
        self._connection = duckdb.connect(
            config={
                "autoinstall_known_extensions": False,
                "autoload_known_extensions": False,
                "temp_directory": str(Path(self._folder.name) / "spill"),
            }
        )
        amount, unit = self._read_setting("memory_limit").split()
        self.memory = memory or int(float(amount) * 1024 ** _UNITS.index(unit) * _MEMORY_SHARE)
        """The memory limit in bytes."""
        threads = min(int(self._read_setting("threads")), max(1, self.memory // _THREAD_BYTES))
        self._connection.execute(
            f"SET memory_limit = '{self.memory:d}B'; SET threads = {threads};"
            "SET GLOBAL enable_external_file_cache = false"
        )

    def add_table(self, name: str, table: pa.Table) -> None:
        """Make an in-memory table available to queries."""
        self._tables[name] = table

    def add_batches(self, name: str, batches: pa.RecordBatchReader) -> None:
        """Store rows of any size as a table, which lasts until the session is closed."""
        with self._explain_failure(self._spill):
            file = str(Path(mkdtemp(dir=self._folder.name)) / "rows.parquet")
            with pq.ParquetWriter(
                file, batches.schema, compression="lz4", use_dictionary=False
            ) as writer:
                for batch in batches:
                    writer.write_batch(batch, row_group_size=2 * BATCH_ROWS)
        self.add_files(name, [file])

    def add_files(self, name: str, files: Sequence[str]) -> None:
        """Make Parquet files with one schema available to queries, as one table."""
        self._tables.pop(name, None)
        paths = ", ".join(_quote(glob.escape(str(file))) for file in files)
        self._connection.execute(
            f"CREATE OR REPLACE VIEW {_quote_name(name)} AS "
            f"SELECT * FROM read_parquet([{paths}], hive_partitioning = false)"
        )

    def read(self, query: exp.Query | str) -> pa.RecordBatchReader:
        """Run a query and stream its rows. Several results can be open at once."""
        cursor = self._open_cursor()
        text = query if isinstance(query, str) else query.sql("duckdb")
        with self._explain_failure(self._spill):
            reader = cursor.sql(text).to_arrow_reader(BATCH_ROWS)

        def stream() -> Iterator[pa.RecordBatch]:
            with cursor, self._explain_failure(self._spill):
                yield from reader

        return pa.RecordBatchReader.from_batches(reader.schema, stream())

    def write(self, query: exp.Query, folder: str) -> list[str]:
        """Write a query's rows to a new folder, and return its Parquet files in row order."""
        file = Path(folder) / "part-00000.parquet"
        with self._open_cursor() as cursor, self._explain_failure(f"{folder} or {self._spill}"):
            file.parent.mkdir(parents=True, exist_ok=True)
            cursor.execute(f"COPY ({query.sql('duckdb')}) TO {_quote(str(file))} (FORMAT parquet)")
        return [str(file)]

    def count_rows(self, name: str) -> int:
        """Return the number of rows in a table."""
        with self._open_cursor() as cursor:
            return int(cursor.execute(f"SELECT COUNT(*) FROM {_quote_name(name)}").fetchall()[0][0])

    def store(self, queries: Iterable[exp.Query]) -> str:
        """Run queries in turn, and return the name of a table with all of their rows."""
        name = f"stored_{uuid4().hex}"
        folder = Path(self._folder.name) / name
        files = [self.write(query, f"{folder}/{number}")[0] for number, query in enumerate(queries)]
        self.add_files(name, files)
        return name

    def drop(self, name: str) -> None:
        """Delete a table that `store` has returned."""
        self._connection.execute(f"DROP VIEW {_quote_name(name)}")
        shutil.rmtree(Path(self._folder.name) / name)

    @contextmanager
    def split(self, name: str, keys: Sequence[str], count: int) -> Iterator[list[str]]:
        """Divide a table into `count` temporary ones, by a hash of columns, and yield their names.

        Equal keys of the same types get the same position in the list, whatever the table.
        """
        if count == 1:
            yield [name]
            return
        bucket, source = f"bucket_{uuid4().hex}", _quote_name(name)
        folder, hashed = Path(self._folder.name) / bucket, ", ".join(map(_quote_name, keys))
        empty, names = folder / "empty.parquet", [f"{bucket}_{number}" for number in range(count)]
        with self._open_cursor() as cursor, self._explain_failure(self._spill):
            cursor.execute(
                f"COPY (SELECT *, hash({hashed}) % {count:d} AS {bucket} FROM {source}) "
                f"TO {_quote(str(folder))} (FORMAT parquet, COMPRESSION lz4, "
                f"PARTITION_BY ({bucket}), ROW_GROUP_SIZE {_BUCKET_GROUP_ROWS});"
                f"COPY (FROM {source} LIMIT 0) TO {_quote(str(empty))} (FORMAT parquet)"
            )
        for number, table in enumerate(names):
            files = list((folder / f"{bucket}={number}").glob("*")) or [empty]
            self.add_files(table, list(map(str, files)))
        try:
            yield names
        finally:
            shutil.rmtree(folder)

    def close(self) -> None:
        """Release the connection and its temporary files."""
        self._connection.close()
        self._tables.clear()
        self._folder.close()

    def _read_setting(self, name: str) -> str:
        return str(self._connection.execute("SELECT current_setting(?)", [name]).fetchall()[0][0])

    def _open_cursor(self) -> duckdb.DuckDBPyConnection:
        cursor = self._connection.cursor()
        cursor.execute("SET enable_progress_bar = false; SET TimeZone = 'UTC'")
        for name, table in self._tables.items():
            cursor.register(name, table)
        return cursor

    @contextmanager
    def _explain_failure(self, place: Path | str) -> Iterator[None]:
        """Convert resource errors. While rows stream, Arrow reports them as its own errors."""
        try:
            yield
        except (duckdb.Error, OSError, RuntimeError, pa.ArrowException) as error:
            if str(error) == "Query interrupted":  # how DuckDB reports Ctrl-C
                raise KeyboardInterrupt from None
            if getattr(error, "errno", None) in NO_ROOM or _FULL_DISK.search(str(error)):
                raise FeatureError(
                    f"the disk of {place} is full",
                    hint="free some space, or set `engine: {duckdb: {spill: FOLDER}}` to a folder"
                    " on a larger disk",
                    code="SpillDiskFull",
                ) from error
            if "Out of Memory" in str(error):
                raise FeatureError(
                    f"DuckDB needs more than its memory limit of {self.memory / 2**20:,.0f} MiB",
                    hint="increase `engine: {duckdb: {memory: SIZE}}` or the container's memory",
                    code="InsufficientMemory",
                ) from error
            raise


def _quote_name(name: str) -> str:
    return exp.to_identifier(name, quoted=True).sql("duckdb")


def _quote(text: str) -> str:
    return exp.Literal.string(text).sql("duckdb")
