"""Hands the results of a Structured Streaming query to this process, one micro-batch at a time."""

import pickle
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from sluice_components.project.spark import SparkSettings
from sluice_components.spark.connection import convert_errors
from sluice_components.spark.errors import SparkError

CHECKPOINT: Final = "checkpoint"
_POLL_SECONDS: Final = 0.02


class MicroBatch(NamedTuple):
    """The result of each task in order, and the source's offsets after the batch, as JSON."""

    results: list[Any]
    offsets: str


def build_sink(folder: Path, patience: float) -> Callable[[Any, int], None]:
    """Return the function for `foreachBatch`, which runs on the Connect server.

    It writes one numbered file for each batch, so a missing result cannot go unnoticed. It waits
    until the previous file was taken, and ends the query if the client seems to have died.
    """
    place, checkpoint, pause = str(folder), CHECKPOINT, _POLL_SECONDS

    # A nested function is pickled with its code, and this one needs nothing of Sluice.
    def write(rows: Any, number: int) -> None:
        results = [(problem, bytes(result)) for problem, result in rows.collect()]
        # The last line of Spark's offset log is the end of the batch in the only source.
        offsets = Path(place, checkpoint, "offsets", str(number)).read_text().splitlines()[-1]
        deadline = time.monotonic() + patience
        while Path(place, str(number - 1)).exists():
            if time.monotonic() > deadline:
                raise TimeoutError(f"no client has taken the previous batch from {place}")
            time.sleep(pause)
        Path(place, "next").write_bytes(pickle.dumps((results, offsets)))
        Path(place, "next").replace(Path(place, str(number)))

    return write


class Stream:
    """A running query."""

    def __init__(
        self, query: Any, folder: Path, settings: SparkSettings, unpack: Callable[[str, bytes], Any]
    ) -> None:
        self._query, self._folder, self._settings, self._unpack = query, folder, settings, unpack
        self._number = 0

    def take(self, seconds: float) -> MicroBatch | None:
        """Return the next batch, or None if there is none within this time.

        Raises:
            SparkError: The query has failed or was stopped.
        """
        file, deadline = self._folder / str(self._number), time.monotonic() + seconds
        while not file.exists():
            if time.monotonic() >= deadline:
                self._require_running()
                return None
            time.sleep(_POLL_SECONDS)
        results, offsets = pickle.loads(file.read_bytes())  # noqa: S301 - our private folder
        file.unlink()
        self._number += 1
        return MicroBatch([self._unpack(*one) for one in results], offsets)

    def stop(self) -> None:
        """Stop the query, and delete its files."""
        with suppress(OSError):  # the sink may be waiting for this
            (self._folder / str(self._number)).unlink()
        with suppress(SparkError), convert_errors(self._settings):
            self._query.stop()
        shutil.rmtree(self._folder, ignore_errors=True)

    def _require_running(self) -> None:
        with convert_errors(self._settings):
            if self._query.isActive:
                return
            self._query.awaitTermination()  # it raises the query's error
        raise SparkError(
            f"{self._settings.title}: the streaming query was stopped on the server",
            code="SparkJobFailed",
        )
