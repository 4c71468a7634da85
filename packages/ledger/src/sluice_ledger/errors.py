"""The errors of the ledger.

LedgerError
├─ SpoolError     records could not be written to disk
├─ StoreError     the store could not be opened, read or written, and a retry may help
│  ├─ ReadOnlyError          the database accepts no writes
│  └─ OutdatedServiceError   the service is too old to support the request
└─ RefusedError   some records were permanently rejected, and all others were stored
"""

from dataclasses import dataclass

from sluice_base.errors import CodedError


class LedgerError(CodedError):
    """Base class of ledger errors."""


class SpoolError(LedgerError):
    """A spool operation failed. The spool's existing records are intact."""


class StoreError(LedgerError):
    """The store could not be opened, read or written. Its existing records are intact."""

    def __init__(
        self, message: str, retry_after_seconds: float = 0.0, *, code: str = "", hint: str = ""
    ) -> None:
        """Take the retry delay that the store requested, if any, as `retry_after_seconds`."""
        super().__init__(message, code=code, hint=hint)
        self.retry_after_seconds = retry_after_seconds


class ReadOnlyError(StoreError):
    """The database is a standby, or is configured to accept no writes."""


class OutdatedServiceError(StoreError):
    """The service is too old for this request. Retry after upgrading it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Refusal:
    """A permanently rejected record."""

    index: int
    """Zero-based position among the submitted records."""
    reason: str
    """Field and problem, such as `row: Input should be greater than or equal to 0`."""
    code: str = ""
    """Stable identifier of the cause."""
    field: str = ""
    """The first invalid field, or empty if no single field is the cause."""


class RefusedError(LedgerError):
    """Some records were permanently rejected, so a retry cannot help. All others were stored."""

    def __init__(
        self, place: str, refusals: tuple[Refusal, ...], count: int = 0, *, code: str = ""
    ) -> None:
        """Take the total number of rejections as `count` if `refusals` lists only the first."""
        self.refusals = refusals
        self.count = max(count, len(refusals))
        first = refusals[0]
        records = "1 record" if self.count == 1 else f"{self.count} records"
        super().__init__(
            f"{place}: the ledger rejected {records} and stored any others; record {first.index}:"
            f" {first.reason}; fix and resubmit the rejected records",
            code=code or first.code,
        )
