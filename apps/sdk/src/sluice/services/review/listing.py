"""The rows of a review queue, as JSON or as the cells of a table."""

import json
from collections import Counter
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Any

from sluice_core.text import format_count
from sluice_ledger.monitoring import ReviewRow

from sluice.services.review.queue import ReviewQueue

_HEADS = ("SERVED (UTC)", "REQUEST", "ROW", "REASON", "PREDICTION", "CONFIDENCE")


class Listing:
    """The first rows of a deployment, and the number of rows per review reason."""

    def __init__(self, queue: ReviewQueue, deployment: str, limit: int, *, labelled: bool) -> None:
        self._queue, self._deployment, self._labelled = queue, deployment, labelled
        rows = queue.read(deployment, labelled=labelled)
        self._shown, self._reasons = (
            rows[: limit or None],
            Counter(row.reason.value for row in rows),
        )
        self.header = (*_HEADS, *(("LABEL", "BY") if labelled else ()))

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON output."""
        plain = [asdict(row) | {"inputs": json.loads(row.inputs)} for row in self._shown]
        shown = {"total": self._reasons.total(), "reasons": self._reasons, "rows": plain}
        if rollout := self._queue.rollout:
            shown["rollout"] = {
                "candidate": rollout.request.candidate,
                "rows": rollout.request.rows,
                "labels": rollout.labels,
                "remaining": rollout.remaining,
                "has_inputs": rollout.has_inputs,
            }
        return shown

    def format_rows(self) -> list[tuple[str, ...]]:
        """Return the cells of each row."""
        return [_format_cells(row) for row in self._shown]

    def format_summary(self) -> str:
        """Return the counts, or the reason why there are no rows."""
        name, total = self._deployment, self._reasons.total()
        state = "labelled" if self._labelled else "waiting for a label"
        if not total:
            return f"no rows of {name} are {state}; {self._queue.explain_empty()}"
        counts = ", ".join(f"{count:,} {reason}" for reason, count in self._reasons.most_common())
        more = "; --limit 0 shows all" if len(self._shown) < total else ""
        return self._queue.add_need(
            f"{format_count(total, 'row')} of {name} {state}: {counts}{more}"
        )


def _format_cells(row: ReviewRow) -> tuple[str, ...]:
    return (
        f"{datetime.fromtimestamp(row.at, UTC):%Y-%m-%d %H:%M}",
        row.request_id,
        str(row.row),
        row.reason.value,
        row.prediction or "-",
        "-" if row.confidence is None else f"{row.confidence:.2f}",
        *(() if row.label is None else (row.label, row.labelled_by or "-")),
    )
