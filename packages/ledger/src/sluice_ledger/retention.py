"""How long the service keeps records: a period that is set, or as long as gates need them.

The operator stores the maturity of each deployment and of each running gate in a document. A
request lapses when its period has passed since it was last written, and since any of its revisions
last reported traffic.
"""

import math
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated, Final

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from sluice_ledger.monitoring import DocumentKey, DocumentKind, MonitoringStore
from sluice_ledger.snapshot import Execute

DEFAULT_DAYS: Final = 30
LONGEST_MATURITY: Final = timedelta(days=365)
"""A longer maturity extends the period no further. No gate can declare one."""
MATURITY_FACTOR: Final = 1.5
"""Whole cohorts mature up to a third later than their first pair, and a gate must be able to count
them again until then. The rest is for labels that miss their maturity."""
_DAY: Final = timedelta(days=1)
_REQUESTS: Final = """
SELECT body, written, revision, arrived FROM document
LEFT JOIN activity ON activity.deployment = document.deployment AND activity.kind = 'summary'
WHERE document.kind = 'retention'
"""


class RetentionRequest(BaseModel):
    """The body of a document of the kind `retention`."""

    model_config = ConfigDict(frozen=True)

    maturity_seconds: Annotated[float, Field(gt=0, le=LONGEST_MATURITY.total_seconds())]
    revisions: tuple[str, ...]
    """The revisions that the gate compares."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Retention:
    """The retention setting of a service."""

    days: int = DEFAULT_DAYS
    is_extensible: bool = True
    """Whether the maturity of a gate can make the period longer than `days`."""

    def find_period(self, execute: Execute, now: float) -> timedelta:
        """Return the period that applies at a time, given in seconds since the epoch."""
        days = self.days
        for body, written, revision, arrived in (
            execute(_REQUESTS, {}) if self.is_extensible else ()
        ):
            with suppress(ValidationError):  # the ledger stores any text as a document
                request = RetentionRequest.model_validate_json(body)
                needed = compute_needed_days(timedelta(seconds=request.maturity_seconds))
                used = max(written, arrived) if revision in request.revisions else written
                # A daily partition is kept for the whole last day of its period.
                if now - used < (needed + 1) * _DAY.total_seconds():
                    days = max(days, needed)
        return days * _DAY


def compute_needed_days(maturity: timedelta) -> int:
    """Return the retention period that suits a gate with this maturity."""
    return math.ceil(MATURITY_FACTOR * maturity / _DAY)


def request_retention(
    store: MonitoringStore,
    deployment: str,
    *,
    gate: str,
    maturity: timedelta,
    revisions: tuple[str, ...],
) -> None:
    """Record a gate's maturity, or renew it. This has no effect on a period that is set.

    Raises:
        StoreError: The request was not written; a retry may help.
        LedgerError: The service rejected the request.
    """
    seconds = min(maturity, LONGEST_MATURITY).total_seconds()
    request = RetentionRequest(maturity_seconds=seconds, revisions=revisions)
    key = DocumentKey(kind=DocumentKind.RETENTION, deployment=deployment, name=gate)
    store.put_document(key, request.model_dump_json())
