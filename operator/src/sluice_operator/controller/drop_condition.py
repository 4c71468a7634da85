"""Reports the predictions that were served, but that the ledger will never have."""

from datetime import UTC, datetime, timedelta
from typing import Final

from sluice_core.text import format_count
from sluice_ledger.dropped import read_drops
from sluice_ledger.interface import Ledger

from sluice_operator.rollout.conditions import Condition

PREDICTIONS_RECORDED: Final = "PredictionsRecorded"
_RECENT: Final = timedelta(days=7)


def describe_drops(ledger: Ledger, deployment: str, now: datetime) -> tuple[Condition, ...]:
    """Return the condition, if a model server has ever dropped a prediction."""
    found = read_drops(ledger, deployment)
    if not found.rows:
        return ()
    last = datetime.fromtimestamp(found.at, UTC)
    text = (
        f"model servers have dropped {format_count(found.rows, 'prediction')} in total, most"
        f" recently at {last:%Y-%m-%d %H:%M} UTC"
    )
    if is_recent := now - last < _RECENT:
        text += (
            "; gates, the monitor and the archive lack them; check the free space for the spool,"
            " and the model server's log"
        )
    reason = "PredictionsDropped" if is_recent else "Recording"
    return (
        Condition(type=PREDICTIONS_RECORDED, status=not is_recent, reason=reason, message=text),
    )
