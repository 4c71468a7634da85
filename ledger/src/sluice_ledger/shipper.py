"""A thread that takes predictions from the spool to the ledger.

Its law: a segment is removed only after the ledger has committed it. A crash between the two ships
it again, which the ledger does not notice; so every prediction arrives once in effect.
"""

import logging
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from sluice_ledger.blocks import BlockLedger, count_rows
from sluice_ledger.errors import LedgerError, RefusedError, StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.records import Target
from sluice_ledger.spool import BLOCKS, DAMAGED, BlockContent, SegmentContent, Spool

POLL_SECONDS = 0.2
FIRST_WAIT_SECONDS = 0.1
MAX_WAIT_SECONDS = 5.0
MAX_DRAIN_WAIT_SECONDS = 1.0
MAX_ASKED_SECONDS = 60.0
"""What a ledger asks for beyond that is no rest but an outage, and worth a question."""
logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ShipperStatus:
    """What a shipper has done since it was made."""

    shipped: int = 0
    """Predictions that the ledger has taken, those it knew before included."""
    failures: int = 0
    """Attempts that ended in an error; the records of each are still in the spool."""
    last_error: str = ""
    """The error of the latest attempt; empty when it went well."""
    torn: int = 0
    """Lines that a crash cut off; their `write` had not returned."""
    damaged: int = 0
    """Lines of the spool that no ledger can keep; their segments are set aside."""


def backoff_seconds(failures_in_a_row: int, asked_seconds: float = 0.0) -> float:
    """How long to wait before the next attempt: doubled with each failure, up to a limit.

    A ledger that asks for more time gets it, up to a limit as well.
    """
    if failures_in_a_row == 0:
        return POLL_SECONDS
    doublings = min(failures_in_a_row - 1, 10)
    wait = min(FIRST_WAIT_SECONDS * 2.0**doublings, MAX_WAIT_SECONDS)
    return max(wait, min(asked_seconds, MAX_ASKED_SECONDS))


class Shipper:
    """Ships one spool in the background; nothing it does raises or blocks a writer."""

    def __init__(
        self,
        spool: Spool,
        open_ledger: Callable[[], Ledger],
        targets: Sequence[Target] = (),
        on_damaged: Callable[[int], object] | None = None,
    ) -> None:
        """Does not open the ledger yet: that may fail, and is the thread's to repeat.

        `targets` are what the writers of the spool predict; the ledger is told whenever it is
        opened, before it gets a prediction. `on_damaged` is told each rise of `state.damaged`.
        """
        self._spool = spool
        self._targets = tuple(targets)
        self._open_ledger = open_ledger
        self._on_damaged = on_damaged
        self._ledger: Ledger | None = None
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="ledger-shipper", daemon=True)
        self._state = ShipperStatus()
        self._asked_seconds = 0.0
        """How long the ledger has asked to be left alone when it refused the latest attempt."""

    @property
    def state(self) -> ShipperStatus:
        """The counters now."""
        return self._state

    def start(self) -> None:
        """Begin to ship."""
        self._thread.start()

    def stop(self, timeout: float) -> bool:
        """Ship what there is once more and end; False if that takes longer than the timeout.

        What could not be shipped stays in the spool for whoever comes next.
        """
        self._stopping.set()
        if self._thread.ident is not None:
            self._thread.join(timeout)
        return not self._thread.is_alive()

    def drain(self, seconds: float) -> bool:
        """In place of `start`: ship in this thread until the spool is empty; whether it became so.

        No attempt begins after so many seconds.
        """
        end, failures_in_a_row = time.monotonic() + seconds, 0
        while not (is_empty := self._try_to_ship()):
            failures_in_a_row += 1
            wait = min(backoff_seconds(failures_in_a_row), MAX_DRAIN_WAIT_SECONDS)
            if time.monotonic() + wait > end:
                break
            time.sleep(wait)
        self._disconnect()
        return is_empty

    def _run(self) -> None:
        failures_in_a_row = 0
        while not self._stopping.wait(backoff_seconds(failures_in_a_row, self._asked_seconds)):
            failures_in_a_row = 0 if self._try_to_ship() else failures_in_a_row + 1
        self._try_to_ship()
        self._disconnect()

    def _try_to_ship(self) -> bool:
        try:
            self._ship_all()
        except Exception as broken:  # noqa: BLE001 - a thread that dies would fill the disk
            self._asked_seconds = getattr(broken, "retry_after_seconds", 0.0)
            if not self._state.last_error:  # once an outage
                logger.warning("Predictions wait in the spool for the ledger: %s", broken)
            failures = self._state.failures + 1
            self._state = replace(self._state, failures=failures, last_error=str(broken))
            self._disconnect()
            return False
        self._state = replace(self._state, last_error="")
        return True

    def _ship_all(self) -> None:
        self._spool.seal()
        if self._targets:
            self._connect()
        for segment in self._spool.segments():
            self._ship(segment)

    def _ship(self, segment: Path) -> None:
        ledger = self._connect()
        content: BlockContent | SegmentContent
        if segment.suffix == BLOCKS and isinstance(ledger, BlockLedger):
            content = self._spool.read_blocks(segment)
            rows = count_rows(content.blocks)
            refused = _count_refused(partial(ledger.append_blocks, content.blocks))
        else:
            content = self._spool.read(segment)
            rows = len(content.predictions)
            refused = _count_refused(partial(ledger.append_predictions, content.predictions))
        damaged = content.damaged + refused
        if damaged:
            self._spool.quarantine(segment)
            logger.error(
                "%d lines or rows of the spool will never reach the ledger; they are in %s%s",
                damaged,
                segment,
                DAMAGED,
            )
            if self._on_damaged:
                self._on_damaged(damaged)
        else:
            self._spool.remove(segment)
        self._state = replace(
            self._state,
            shipped=self._state.shipped + rows - refused,
            torn=self._state.torn + content.torn,
            damaged=self._state.damaged + damaged,
        )

    def _connect(self) -> Ledger:
        if self._ledger is None:
            self._ledger = self._open_ledger()
            if self._targets:
                _declare_targets(self._ledger, self._targets)
        return self._ledger

    def _disconnect(self) -> None:
        """A ledger that failed is opened anew: its file may have been replaced."""
        ledger, self._ledger = self._ledger, None
        if ledger is not None:
            ledger.close()


def _declare_targets(ledger: Ledger, targets: Sequence[Target]) -> None:
    """What a ledger refuses for good, such as one of an earlier version, it does without."""
    try:
        ledger.declare_targets(targets)
    except StoreError:
        raise
    except LedgerError as refused:
        logger.warning("The ledger does not know the classes of the model: %s", refused)


def _count_refused(append: Callable[[], int]) -> int:
    """How many the ledger refused for good; it has all others."""
    try:
        append()
    except RefusedError as refused:
        logger.warning("Set predictions aside that no ledger can keep: %s", refused)
        return refused.count
    return 0
