"""The interface against which the stages process a table in parts."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Protocol, TypeVar, runtime_checkable

from sluice_features.sql.session import SqlSession

Item = TypeVar("Item")
Result = TypeVar("Result")


class Engine(SqlSession, Protocol):
    """Runs Python on each part of a table, and SQL on whatever spans several parts."""

    def map(self, function: Callable[[Item], Result], items: Sequence[Item]) -> Iterator[Result]:
        """Yield the result for each item in order, or raise the error of a call.

        The function, items and results must be small and picklable. A call may run more than once.
        """

    def scratch(self) -> Path:
        """Return a new, empty folder that every call of `map` can use. `close` deletes it."""

    def share(self, paths: Sequence[str]) -> list[str]:
        """Return the paths under which every call of `map` can read these local files."""


@runtime_checkable
class ClusterEngine(Engine, Protocol):
    """An engine whose tasks run on other machines, and should therefore read the sources."""

    @property
    def address(self) -> str:
        """The address of the cluster, without credentials."""
