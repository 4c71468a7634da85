"""Remembers how attempts ended, so that a recreated deployment knows its rolled-back models."""

from collections import defaultdict
from collections.abc import Iterator
from datetime import datetime
from typing import NamedTuple

from sluice_base.masking import hide_passwords
from sluice_core.phase import Outcome
from sluice_core.types import Revision

from sluice_operator.controller.audit.sender import Recorded
from sluice_operator.rollout.rules.rejections import LOAD_FAILURES, is_same_package


class _Ending(NamedTuple):
    time: datetime
    revision: Revision
    outcome: str


class VerdictIndex:
    """The promotions and rollbacks in one namespace's audit log."""

    def __init__(self) -> None:
        self._endings: defaultdict[str, set[_Ending]] = defaultdict(set)

    def add(self, verdict: Recorded) -> None:
        """Add an entry of the kind `verdict`. Order and repetition do not matter."""
        self._endings[verdict.deployment].update(_list_endings(verdict))

    def find_rejection(self, deployment: str, wanted: Revision) -> str:
        """Return `Observation.rejection`, from the model's latest outcome under this name."""
        shown = Revision(name="", uri=hide_passwords(wanted.uri), digest=wanted.digest)
        endings = self._endings.get(deployment, ())
        same = (one for one in endings if is_same_package(one.revision, shown))
        last = max(same, key=lambda one: one.time, default=None)
        if last is None or last.outcome == Outcome.PROMOTED:
            return ""
        return f"ended as {last.outcome} on {last.time:%Y-%m-%d}, according to the audit log"


def _list_endings(verdict: Recorded) -> Iterator[_Ending]:
    """A redacted entry has no data. Other requirements may fix a model that did not load."""
    data, outcome = verdict.data, verdict.data.get("outcome")
    has_run = data.get("peakWeight") or data.get("code") not in LOAD_FAILURES
    is_counted = has_run and outcome in {Outcome.PROMOTED, Outcome.ROLLED_BACK, Outcome.UNDONE}
    for model, ending in ((is_counted and data, outcome), (data.get("undone"), Outcome.UNDONE)):
        if model:
            revision = Revision(name="", uri=model.get("uri", ""), digest=model.get("digest", ""))
            yield _Ending(verdict.time, revision, str(ending))
