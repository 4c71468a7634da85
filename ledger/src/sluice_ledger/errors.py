"""The errors of the ledger, named by what did not happen.

LedgerError
├─ SpoolError     records could not be kept on disk
├─ StoreError     the store could not be opened, read or written: trying again may help
│  └─ OutdatedServiceError   the service is older than what was asked of it
└─ RefusedError   single records can never be kept: all others were
"""

from dataclasses import dataclass


class LedgerError(Exception):
    """Root of the errors that the ledger raises on purpose."""

    def __init__(self, *args: object, code: str = "") -> None:
        super().__init__(*args)
        self.code = code or type(self).__name__.removesuffix("Error")
        """Stable identifier of the cause. The message may change between releases."""


class SpoolError(LedgerError):
    """Records could not be kept in a spool; what it held before is intact."""


class StoreError(LedgerError):
    """The store could not be opened, read or written; what it held before is intact."""

    def __init__(self, message: str, retry_after_seconds: float = 0.0, *, code: str = "") -> None:
        """`retry_after_seconds` is how long the store asks to be left alone, if it does."""
        super().__init__(message, code=code)
        self.retry_after_seconds = retry_after_seconds


class OutdatedServiceError(StoreError):
    """The service is of an earlier version; trying again helps once it is upgraded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Refusal:
    """One record that no ledger can keep."""

    index: int
    """Position among the records that were handed in, from 0."""
    reason: str
    """Field and problem, such as `row: Input should be greater than or equal to 0`."""
    code: str = ""
    """Stable identifier of the cause; empty if an earlier version of the service sent none."""
    field: str = ""
    """The first invalid field; empty if the cause is not one field."""


class RefusedError(LedgerError):
    """Some records can never be kept, whoever tries again; all others were kept."""

    def __init__(
        self, place: str, refusals: tuple[Refusal, ...], count: int = 0, *, code: str = ""
    ) -> None:
        """`refusals` may be the first of more: then `count` says how many there were."""
        self.refusals = refusals
        self.count = max(count, len(refusals))
        first = refusals[0]
        super().__init__(
            f"{place}: refused {self.count} records and kept the others; record"
            f" {first.index}: {first.reason}; correct these and hand them in again",
            code=code or first.code,
        )
