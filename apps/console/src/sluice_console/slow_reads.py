"""Reads from services in the background, so that a slow service does not delay a page.

A read that takes too long continues, and the next refresh of the same page shows its result.
"""

import time
from collections.abc import Callable, Hashable
from concurrent.futures import Future, wait
from http import HTTPStatus
from threading import Lock, Thread
from typing import Any, Final

from sluice.services.messages.notices import Listener, listen, warn

from sluice_console.problems import Backend, Problem, Result, try_backend

WAIT_SECONDS: Final = 1.5
"""How long after the start of a read a page waits for it."""
KEEP_SECONDS: Final = 30.0
"""How long a result is kept for a page that has not been shown completely."""


class _Read:
    def __init__(self, backend: Backend, call: Callable[[], object]) -> None:
        self.began, self.expires = time.monotonic(), float("inf")
        self.result: Future[Any] = Future()
        self.warnings: list[str] = []
        # Unlike a pool's thread, a daemon does not keep the process from exiting.
        Thread(target=self._run, args=(backend, call), name=f"read {backend}", daemon=True).start()

    def _run(self, backend: Backend, call: Callable[[], object]) -> None:
        try:
            with listen(Listener(warn=self.warnings.append)):
                self.result.set_result(try_backend(backend, call))
        except Exception as error:  # noqa: BLE001 - raised again in the page's thread
            self.result.set_exception(error)
        finally:
            self.expires = time.monotonic() + KEEP_SECONDS


_reads: Final[dict[tuple[Hashable, Backend, bool], _Read]] = {}
_lock: Final = Lock()


class PageReads:
    """The reads of one request. Check the user's rights first, and read each service only once.

    Args:
        page: Identifies the user and the address. Requests for the same page share their reads.
    """

    def __init__(self, page: Hashable) -> None:
        self._page = page
        self.is_waiting = False

    def read(self, backend: Backend, call: Callable[[], Result]) -> Result | Problem:
        """Return the result or the error of a call, or a problem if the call is still running."""
        # A call may depend on an earlier one, so it is repeated once the earlier result arrives.
        key, now = (self._page, backend, self.is_waiting), time.monotonic()
        with _lock:
            for old in [other for other, one in _reads.items() if one.expires < now]:
                del _reads[old]
            read = _reads[key] = _reads.get(key) or _Read(backend, call)
        if not wait([read.result], max(0, read.began + WAIT_SECONDS - now)).done:
            self.is_waiting = True
            return Problem(HTTPStatus.ACCEPTED, f"The {backend} has not responded yet.")
        for text in read.warnings:
            warn(text)
        result: Result | Problem = read.result.result()
        return result

    def finish(self) -> None:
        """Discard the results if the page is complete, so that its next request reads again."""
        if not self.is_waiting:
            with _lock:
                for key in [key for key in _reads if key[0] == self._page]:
                    del _reads[key]
