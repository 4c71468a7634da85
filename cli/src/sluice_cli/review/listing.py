"""`sluice review list`."""

import json
from collections import Counter
from dataclasses import asdict
from datetime import UTC, datetime

from rich.markup import escape
from rich.table import Table
from rich.text import Text
from sluice.services.review.queue import ReviewQueue
from sluice_core.text import format_count
from sluice_ledger.monitoring import ReviewRow

from sluice_cli.commands.options import Output
from sluice_cli.output import console, print_json, print_line

_HEADS = ("SERVED (UTC)", "REQUEST", "ROW", "REASON", "PREDICTION", "CONFIDENCE")


def print_rows(
    queue: ReviewQueue, deployment: str, limit: int, output: Output, *, labelled: bool
) -> None:
    """Print the first rows, and the number of rows per review reason."""
    rows = queue.read(deployment, labelled=labelled)
    shown, reasons = rows[: limit or None], Counter(row.reason.value for row in rows)
    if output is Output.JSON:
        plain = [asdict(row) | {"inputs": json.loads(row.inputs)} for row in shown]
        print_json({"total": len(rows), "reasons": reasons, "rows": plain})
        return
    state = "labelled" if labelled else "waiting for a label"
    if not rows:
        print_line(escape(f"no rows of {deployment} are {state}; {queue.explain_empty()}"))
        return
    table = Table(*_HEADS, *(("LABEL", "BY") if labelled else ()), box=None, pad_edge=False)
    for row in shown:
        table.add_row(*map(Text, _format_cells(row)))
    console.print(table)
    counts = ", ".join(f"{count:,} {reason}" for reason, count in reasons.most_common())
    more = "; --limit 0 shows all" if len(shown) < len(rows) else ""
    print_line(escape(f"{format_count(len(rows), 'row')} of {deployment} {state}: {counts}{more}"))


def _format_cells(row: ReviewRow) -> tuple[str, ...]:
    return (
        f"{datetime.fromtimestamp(row.at, UTC):%Y-%m-%d %H:%M}",
        row.request_id,
        str(row.row),
        row.reason.value,
        row.prediction,
        "-" if row.confidence is None else f"{row.confidence:.2f}",
        *(() if row.label is None else (row.label, row.labelled_by or "-")),
    )
