"""A background thread that ships predictions from the spool to the ledger.

Invariant: a segment is removed only after the ledger has committed it. After a crash in between, it
is shipped again and the ledger drops the duplicates, so delivery is effectively exactly once.
"""

import logging
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from sluice_base.backoff import compute_backoff

from sluice_ledger.blocks import BlockLedger, count_rows
from sluice_ledger.errors import LedgerError, RefusedError, StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.records import Target
from sluice_ledger.spool import BLOCKS, DAMAGED, BlockContent, SegmentContent, Spool, claim_segment

POLL_SECONDS = 0.2
BUSY_SECONDS = 0.5
"""The shortest time between shipments, each of which costs as much as several requests."""
IDLE_SECONDS = 2.0
"""How often a shipper without new records looks for those that other processes have left."""
FIRST_WAIT_SECONDS = 0.1
MAX_WAIT_SECONDS = 5.0
MAX_DRAIN_WAIT_SECONDS = 1.0
MAX_ASKED_SECONDS = 60.0
"""Cap on a retry delay that the ledger requests. A longer one suggests an outage."""
logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ShipperStatus:
    """A shipper's counters since it was created."""

    shipped: int = 0
    """Predictions that the ledger has accepted, including duplicates."""
    failures: int = 0
    """Failed attempts. Their records remain in the spool."""
    last_error: str = ""
    """The error of the latest attempt, or empty if it succeeded."""
    torn: int = 0
    """Lines truncated by a crash. Their `write` call had not returned."""
    damaged: int = 0
    """Spool lines that are corrupt or permanently rejected. Their segments are quarantined."""


def backoff_seconds(failures_in_a_row: int, asked_seconds: float = 0.0) -> float:
    """Return the delay before the next attempt, using capped exponential backoff.

    A longer delay that the ledger requests is honoured up to `MAX_ASKED_SECONDS`.
    """
    if failures_in_a_row == 0:
        return POLL_SECONDS
    wait = compute_backoff(failures_in_a_row, first=FIRST_WAIT_SECONDS, longest=MAX_WAIT_SECONDS)
    return max(wait, min(asked_seconds, MAX_ASKED_SECONDS))


class Shipper:
    """Ships one spool in the background. It never raises in a writer or blocks one."""

    def __init__(
        self,
        spool: Spool,
        open_ledger: Callable[[], Ledger],
        targets: Sequence[Target] = (),
        on_damaged: Callable[[int], object] | None = None,
        report: Callable[[Ledger], object] | None = None,
    ) -> None:
        """Create the shipper. Opening the ledger can fail, so the thread does it with retries.

        `targets` are declared each time the ledger is opened, before any prediction is sent.
        `on_damaged` is called with each increase of `state.damaged`, and `report` after each
        shipment.
        """
        self._spool = spool
        self._targets = tuple(targets)
        self._open_ledger = open_ledger
        self._on_damaged, self._report = on_damaged, report
        self._ledger: Ledger | None = None
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="ledger-shipper", daemon=True)
        self._state = ShipperStatus()
        self._asked_seconds = 0.0
        """The retry delay that the ledger requested with the latest failure."""

    @property
    def state(self) -> ShipperStatus:
        """The current counters."""
        return self._state

    def start(self) -> None:
        """Start the shipping thread."""
        self._thread.start()

    def stop(self, timeout: float) -> bool:
        """Make a final shipping attempt and stop. Return False if that exceeds the timeout.

        Records that could not be shipped stay in the spool for the next shipper.
        """
        self._stopping.set()
        self._spool.written.set()
        if self._thread.ident is not None:
            self._thread.join(timeout)
        return not self._thread.is_alive()

    def drain(self, seconds: float) -> bool:
        """Ship in this thread until the spool is empty, and return whether that succeeded.

        Use this instead of `start`. No new attempt starts after `seconds`.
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
        failures_in_a_row, wait = 0, POLL_SECONDS
        while not self._stopping.wait(wait):
            self._spool.written.clear()
            failures_in_a_row = (
                0 if self._try_to_ship(skips_claimed=True) else failures_in_a_row + 1
            )
            wait = backoff_seconds(failures_in_a_row, self._asked_seconds)
            if not (failures_in_a_row or self._stopping.is_set()):
                wait = self._wait_for_records()
        self._try_to_ship()
        self._disconnect()

    def _wait_for_records(self) -> float:
        """Wait for a write or the next poll, and return how long to collect further records."""
        began = time.monotonic()
        self._spool.written.wait(IDLE_SECONDS)
        return max(POLL_SECONDS, BUSY_SECONDS - (time.monotonic() - began))

    def _try_to_ship(self, *, skips_claimed: bool = False) -> bool:
        try:
            self._ship_all(skips_claimed=skips_claimed)
        except Exception as error:  # noqa: BLE001 - if the thread died, the disk would fill up
            self._asked_seconds = getattr(error, "retry_after_seconds", 0.0)
            if not self._state.last_error:  # log once per outage
                logger.warning(
                    "Cannot send predictions to the ledger; they stay buffered on disk: %s", error
                )
            failures = self._state.failures + 1
            self._state = replace(self._state, failures=failures, last_error=str(error))
            self._disconnect()
            return False
        self._state = replace(self._state, last_error="")
        return True

    def _ship_all(self, *, skips_claimed: bool) -> None:
        self._spool.seal()
        if self._targets:
            self._connect()
        for segment in self._spool.segments():
            with claim_segment(segment) as is_free:
                if is_free or not skips_claimed:
                    self._ship(segment)
        if self._report:
            self._report(self._connect())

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
                "Corrupt or rejected predictions will not reach the ledger (%d in total); they are"
                " kept in %s%s",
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
        """Close the ledger so that a retry reopens it, because its file may have been replaced."""
        ledger, self._ledger = self._ledger, None
        if ledger is not None:
            ledger.close()


def _declare_targets(ledger: Ledger, targets: Sequence[Target]) -> None:
    """Declare the targets. A permanent rejection is only logged."""
    try:
        ledger.declare_targets(targets)
    except StoreError:
        raise
    except LedgerError as error:
        logger.warning("Could not declare the model's classes to the ledger: %s", error)


def _count_refused(append: Callable[[], int]) -> int:
    """Call `append` and return how many records were rejected. All others are stored."""
    try:
        append()
    except RefusedError as error:
        logger.warning("Quarantined predictions that the ledger rejected: %s", error)
        return error.count
    return 0
