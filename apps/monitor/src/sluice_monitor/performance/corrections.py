"""Detects provisional labels, which would make a healthy classifier look decayed.

The monitor recounts only a limited number of labels after a correction, and the newest labels still
await theirs. The ledger's own count of errors shows how much corrections have changed.
"""

from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict, Field
from sluice_ledger.records import ArmOutcomes
from sluice_package.holdout import Kind
from sluice_package.objective import Goal, Objective
from sluice_package.reference import Reference
from sluice_package.variation import DAY

from sluice_monitor.performance.history import History
from sluice_monitor.performance.labels import MISSED_LABELS, Gap, format_span
from sluice_monitor.performance.scores import LOSS, OBSERVED, ROWS, find_calibration

PROVISIONAL: Final = "ProvisionalLabels"
MIN_CHANGED_ERRORS: Final = 10
QUIET_SECONDS: Final = 2 * DAY
"""How long labels stay provisional after many corrections. This spans a daily correction job."""
RUN_CHANCE: Final = 1e-5
"""Consecutive labels of one class are not random if they are less likely than this."""
_ADVICE: Final = "Submit each label once it is final."


class Corrections(BaseModel):
    """How corrections have changed the errors since the monitor last discarded its labels."""

    model_config = ConfigDict(frozen=True)

    known: dict[str, ArmOutcomes] = Field(default_factory=dict)
    """What the ledger would count for each revision if it had no further corrections."""
    errors: int = 0
    change: int = 0
    """The errors that corrections have added, minus those that they have removed."""
    found_at: float | None = None
    """The time of the latest prediction when the labels were last discarded."""

    def get_cursor(self, revision: str) -> int:
        """Return the position in the ledger up to which labels have been added."""
        return self.known[revision].cursor if revision in self.known else 0

    def add(self, revision: str, new: ArmOutcomes) -> "Corrections":
        """Add the ledger's counts after the cursor."""
        old = self.known.get(revision, ArmOutcomes(total=0, wrong=0, cursor=0))
        both = ArmOutcomes(
            total=old.total + new.total, wrong=old.wrong + new.wrong, cursor=new.cursor
        )
        known = self.known | {revision: both}
        return self.model_copy(update={"known": known, "errors": self.errors + new.wrong})

    def compare(self, revision: str, whole: ArmOutcomes) -> "Corrections":
        """Count the corrections in `whole`, which must have been read before the last `add`.

        It lacks the labels that have expired or arrived since. Each of them may be an error, so
        only the change that they cannot explain counts.
        """
        old = self.known[revision]
        lacking, least = old.total - whole.total, whole.wrong - old.wrong
        change = min(max(least, 0), least + lacking) if lacking >= 0 else 0
        known = self.known | {revision: whole}
        return self.model_copy(update={"known": known, "change": self.change + change})

    def is_large(self, margin: float) -> bool:
        """Return whether the corrections could cause or hide a relative change of this size."""
        return abs(self.change) >= max(MIN_CHANGED_ERRORS, margin * self.errors)

    def restart(self, now: float) -> "Corrections":
        """Record that the labels so far have been discarded."""
        return Corrections(known=self.known, found_at=now)

    def check(self, now: float) -> Gap | None:
        """Return a gap if many labels were corrected recently."""
        if self.found_at is None or abs(now - self.found_at) >= QUIET_SECONDS:
            return None
        return Gap(
            PROVISIONAL,
            f"Many labels were corrected after the monitor had read them. {_ADVICE} New labels are"
            f" evaluated after {format_span(QUIET_SECONDS)} with few corrections.",
        )


def check_one_class(
    history: History, reference: Reference, objective: Objective, *, is_alarm: bool
) -> Gap | None:
    """Return a gap if the latest labels have one class, whatever was predicted.

    Provisional labels look like this until their corrections arrive. During an alarm, all labels
    must have that class, so that a short run does not interrupt the alarm.
    """
    classes, sums = find_calibration(reference).classes, np.cumsum(history.sums, axis=0)
    if not (classes and len(sums)):
        return None
    seen = sums[:, OBSERVED][:, 1:-1]
    place = int(seen[0].argmax())
    if not (windows := np.count_nonzero(np.isclose(seen[:, place], sums[:, ROWS], rtol=1e-9))):
        return None
    rows, errors = sums[windows - 1, [ROWS, LOSS]]
    share = _find_share(reference, classes[place])
    if share is None:
        is_unlikely = windows == len(sums) and errors >= MISSED_LABELS
    else:
        # after a label shift, the earlier live labels show how common the class has become
        share = max(share, (seen[-1, place] - rows) / (sums[-1, ROWS] - rows + 1))
        is_unlikely = (windows == len(sums) or not is_alarm) and share**rows < RUN_CHANCE
    if not (is_unlikely and 0 < errors < rows):
        return None
    lacks_positives = objective.goal is Goal.DETECT and classes[place] != objective.positive
    return Gap(
        "NoPositives" if lacks_positives else PROVISIONAL,
        f"The latest {rows:,.0f} labels are all of class {classes[place]!r}, whatever the model"
        f" predicted, so they may be provisional. {_ADVICE}",
    )


def _find_share(reference: Reference, name: str) -> float | None:
    """Return the share of a class in the hold-out, if the package records it."""
    if (holdout := reference.performance) is None:
        return None
    recalls = (one for one in holdout.list_measures() if one.kind is Kind.RECALL)
    return next((one.rows / holdout.rows for one in recalls if one.subject == name), None)
