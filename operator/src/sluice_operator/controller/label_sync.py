"""Makes the ledger keep predictions for the declared maturity, and reports labels that are lost."""

import time
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Final

from sluice_core.api.v1alpha1 import Spec
from sluice_core.text import format_count, format_message
from sluice_ledger.interface import Ledger
from sluice_ledger.label_health import list_failed_imports, read_arrivals
from sluice_ledger.retention import compute_needed_days, request_retention

from sluice_operator.controller.workqueue import Key
from sluice_operator.rollout.conditions import Condition

LABELS_ON_TIME: Final = "LabelsOnTime"
_RENEW_SECONDS: Final = 3600
_MIN_LATE, _MIN_LATE_SHARE = 20, 0.05
"""A few stragglers and mistyped IDs are normal."""
_SETTING: Final = (
    "with the chart value ledger.settings.retentionDays, or `sluice ledger retention DAYS` in local"
    " mode"
)


def find_maturity(spec: Spec) -> timedelta | None:
    """Return the longest time for which a gate waits for labels."""
    return max((one.labels.maturity for one in spec.gates if one.labels), default=None)


class LabelSync:
    """Works without a rollout, so that it also covers a deployment's first model."""

    def __init__(self, clock: Callable[[], float] = time.time) -> None:
        self._clock = clock
        self._requested: dict[Key, tuple[timedelta, float]] = {}

    def sync(self, ledger: Ledger, key: Key, maturity: timedelta | None) -> tuple[Condition, ...]:
        """Request the retention, and return the condition if there is a problem.

        Raises:
            LedgerError: The ledger is unavailable, or too old.
        """
        now = self._clock()
        if maturity is None:
            self._requested.pop(key, None)
        elif self._requested.get(key) != (request := (maturity, now // _RENEW_SECONDS)):
            request_retention(ledger, key[1], gate="(spec)", maturity=maturity, revisions=())
            self._requested[key] = request
        if not (problems := list(_list_problems(ledger, key[1], maturity, now))):
            return ()
        text = format_message(". ".join(text for _, text in problems))
        return (Condition(type=LABELS_ON_TIME, status=False, reason=problems[0][0], message=text),)


def _list_problems(
    ledger: Ledger, name: str, maturity: timedelta | None, now: float
) -> Iterator[tuple[str, str]]:
    for problem in list_failed_imports(ledger, now, name):  # first, because this reason notifies
        yield "ImportFailed", problem
    counts = read_arrivals(ledger, now)
    if counts.late >= max(_MIN_LATE, _MIN_LATE_SHARE * counts.new):
        late = f"About {counts.late:,}" if counts.probes else f"{counts.late:,}"
        text = (
            f"{late} of {counts.new:,} recent labels in this namespace match no prediction, and the"
            " ledger has deleted old predictions. Check their request IDs, or raise the retention"
            f" period {_SETTING}"
        )
        yield "LabelsTooLate", text
    if maturity and (kept := ledger.read_retention_limit()) and kept < maturity:
        text = (
            f"The ledger deletes predictions after {format_count(kept.days, 'day')}, before their"
            f" labels are mature. Keep them for {compute_needed_days(maturity)} days {_SETTING}"
        )
        yield "MaturityAboveRetention", text
