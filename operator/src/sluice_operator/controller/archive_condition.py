"""Reports that gates and the monitor count a sample, and whether the ledger archives the rest."""

from typing import Final

from sluice_core.text import format_message
from sluice_ledger.archive_status import explain_loss
from sluice_ledger.interface import Ledger
from sluice_ledger.queries import ArchiveQuery

from sluice_operator.rollout.conditions import Condition

PREDICTIONS_ARCHIVED: Final = "PredictionsArchived"
_MAX_WAIT_SECONDS: Final = 3600


def describe_archive(ledger: Ledger, deployment: str) -> tuple[Condition, ...]:
    """Return the condition, if the ledger has an archive."""
    found = ledger.query(ArchiveQuery(deployment=deployment))
    if not (found.location or found.problem):
        return ()
    problem = found.problem
    if not problem and found.waited_seconds > _MAX_WAIT_SECONDS:
        problem = "the archive is over an hour behind; see the ledger's log"
    parts = [
        f"the archive is incomplete: {problem}"
        if problem
        else f"all predictions are archived in {found.location}"
    ]
    if found.sample_rate < 1:
        parts.append(
            f"counts of predictions, pairs and labels refer to a {100 * found.sample_rate:g}%"
            f" sample ({found.sampled:,} of {found.archived + found.waiting:,} predictions)"
        )
    if found.lost:
        parts.append(explain_loss(found.lost))
    reason, text = (
        "ArchiveUnavailable" if problem else "Archiving",
        format_message("; ".join(parts)),
    )
    return (Condition(type=PREDICTIONS_ARCHIVED, status=not problem, reason=reason, message=text),)
