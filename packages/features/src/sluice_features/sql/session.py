"""The interface to an SQL engine. Queries are SQLGlot trees, so users' names stay data."""

from collections.abc import Sequence
from typing import Protocol

import pyarrow as pa
from sqlglot import exp


class SqlSession(Protocol):
    """A connection to DuckDB or Spark. Timestamps have no zone, and are in UTC."""

    def add_table(self, name: str, table: pa.Table) -> None:
        """Make an in-memory table available to queries."""

    def add_batches(self, name: str, batches: pa.RecordBatchReader) -> None:
        """Store rows of any size as a table, which lasts until the session is closed."""

    def add_files(self, name: str, files: Sequence[str]) -> None:
        """Make Parquet files with one schema available to queries, as one table."""

    def read(self, query: exp.Query) -> pa.RecordBatchReader:
        """Run a query and stream its rows."""

    def write(self, query: exp.Query, folder: str) -> list[str]:
        """Write a query's rows to a new folder, and return its Parquet files in row order."""

    def close(self) -> None:
        """Release the connection and its temporary files."""
