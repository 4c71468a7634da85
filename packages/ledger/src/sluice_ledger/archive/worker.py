"""The thread that maintains the archive, in the service and in local mode."""

import logging
import threading
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final

from sluice_ledger.archive.ledger import ArchivingLedger

PASS_SECONDS: Final = 10.0
THOROUGH_SECONDS: Final = 3600.0
_STOP_SECONDS: Final = 5.0
logger = logging.getLogger(__name__)


class ArchiveWorker:
    """Calls `maintain_archive` regularly. The first pass and each retry are thorough."""

    def __init__(
        self,
        open_ledger: Callable[[], AbstractContextManager[ArchivingLedger]],
        is_enabled: Callable[[], bool],
    ) -> None:
        self._open_ledger, self._is_enabled = open_ledger, is_enabled
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="archive", daemon=True)
        self.is_failing = False

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()

    def close(self) -> None:
        """Stop the thread. It may be abandoned during a write, which the next pass repeats."""
        self._closing.set()
        self._thread.join(_STOP_SECONDS)

    def _run(self) -> None:
        # Without an archive, only the rows that an earlier one has left need to expire.
        wait, thorough_at = 0.0, 0.0 if self._is_enabled() else time.monotonic() + THOROUGH_SECONDS
        while not self._closing.wait(wait):
            wait, is_thorough = PASS_SECONDS, self.is_failing or time.monotonic() >= thorough_at
            if not (is_thorough or self._is_enabled()):
                continue
            try:
                with self._open_ledger() as ledger:
                    is_thorough = is_thorough or ledger.has_archive_problem()
                    is_done = ledger.maintain_archive(
                        is_thorough=is_thorough, should_stop=self._closing.is_set
                    )
            except Exception as error:  # noqa: BLE001 - if the thread died, the disk would fill up
                if not self.is_failing:
                    logger.warning("Could not update the archive, will retry: %s", error)
                self.is_failing = True
                continue
            if is_done and is_thorough:
                self.is_failing, thorough_at = False, time.monotonic() + THOROUGH_SECONDS
