"""The engine for one machine: a loop over the parts, and DuckDB for SQL."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from tempfile import mkdtemp

from sluice_features.sql.duckdb_session import DuckDbSession

from sluice_components.engine.protocol import Item, Result


class DuckDbEngine(DuckDbSession):
    """An `Engine` in this process. It holds one part in memory at a time."""

    def map(self, function: Callable[[Item], Result], items: Sequence[Item]) -> Iterator[Result]:
        """Yield the result for each item in order."""
        return map(function, items)

    def scratch(self) -> Path:
        """Return a new, empty folder in the spill folder."""
        return Path(mkdtemp(dir=self._folder.name))

    def share(self, paths: Sequence[str]) -> list[str]:
        """Return the paths unchanged."""
        return list(paths)
