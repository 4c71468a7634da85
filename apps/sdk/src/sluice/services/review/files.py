"""Exports the review queue to a file, and imports the labels in such a file."""

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from sluice_base.text import Text
from sluice_components.predict.full_disk import name_full_disk
from sluice_core.text import format_count
from sluice_ledger.batch import BatchResult
from sluice_ledger.errors import LedgerError
from sluice_ledger.label_parser import labels_agree
from sluice_ledger.monitoring import ReviewRow
from sluice_ledger.records import Label
from sluice_package.atomic_write import write_atomically

from sluice.services.installation.target import format_hint
from sluice.services.labels.file_submission import Show, submit_records
from sluice.services.labels.outcome_files import LocatedRecord
from sluice.services.messages.notices import warn
from sluice.services.review import label_studio, spreadsheet
from sluice.services.review.queue import GivenLabel, ReviewQueue


def export_rows(queue: ReviewQueue, deployment: str, file: Path, limit: int) -> str:
    """Export the unlabelled rows in the format given by the file extension, and return a summary.

    Raises:
        LedgerError: The queue is empty, the format is unknown, or the file exists.
    """
    if file.suffix.lower() not in {".csv", ".json"}:
        raise LedgerError(
            f"{file}: unsupported file extension",
            hint="use .csv for a spreadsheet, or .json for Label Studio",
            code="UnsupportedFileFormat",
        )
    if file.exists():
        raise LedgerError(
            f"{file} already exists and may contain labels",
            hint="remove it, or choose another file",
            code="FileExists",
        )
    rows = queue.read(deployment)[: limit or None]
    if not rows:
        raise LedgerError(
            f"no rows of {deployment} are waiting for a label",
            hint=queue.explain_empty(),
            code="EmptyReviewQueue",
        )
    with name_full_disk(file):
        if _is_json(file):
            config = _write_tasks(queue, rows, file)
            step = f"import it into a Label Studio project with the configuration {config}"
        else:
            spreadsheet.write_rows(rows, file)
            step = "fill in the `label` column"
    then = Text("then submit the labels with {}", format_hint(queue.target, "review", "import"))
    count = format_count(len(rows), "row")
    return queue.add_need(Text("exported {} to {}; {}, {}", count, file, step, then))


def _write_tasks(queue: ReviewQueue, rows: Sequence[ReviewRow], file: Path) -> Path:
    known = [contract.classes if contract else () for contract in map(queue.find_contract, rows)]
    classes = list(dict.fromkeys(one for some in known for one in some)) if all(known) else []
    config, text = file.with_suffix(".xml"), label_studio.build_config(classes).encode()
    if config.exists() and config.read_bytes() != text:
        raise LedgerError(
            f"{config} already exists with different content",
            hint="remove it, or choose another file",
            code="FileExists",
        )
    write_atomically(config, text)
    tasks = [label_studio.build_task(row, classes) for row in rows]
    write_atomically(file, json.dumps(tasks, indent=1).encode())
    return config


def read_labels(file: Path, by: str, encoding: str | None) -> list[GivenLabel]:
    """Read the labels in a file, omitting skipped rows.

    Raises:
        LedgerError: The file cannot be read, or has no labels.
    """
    if _is_json(file):
        found = label_studio.read_export(file, by)
    else:
        found = spreadsheet.read_rows(file, by, encoding)
    given = [one for one in found if one.label]
    if not given:
        raise LedgerError(
            f"{file}: no labels found in {format_count(len(found), 'row')}",
            hint="fill in `label` and save the file, or export the annotated tasks from Label"
            " Studio",
            code="NoLabels",
        )
    if skipped := len(found) - len(given):
        warn(
            f"{file}: no label in {skipped:,} of {len(found):,} rows; unlabelled rows stay in the"
            " review queue"
        )
    return given


def import_labels(
    queue: ReviewQueue, given: Sequence[GivenLabel], show: Show, *, correct: bool
) -> int:
    """Submit labels, and return how many rows conflict within the file or with the ledger.

    Raises:
        LedgerError: Some labels were rejected. The others were stored.
    """
    rows = {(one.row.request_id, one.row.row): one.row for one in given}

    def take(labels: Iterable[Label]) -> BatchResult:
        batch = list(labels)
        result = queue.ledger.take_labels(batch)
        queue.restore([rows[one.request_id, one.row] for one in batch])
        return result

    agreed = [
        LocatedRecord(one.location, one.to_label(correct=correct)) for one in drop_disputed(given)
    ]
    return submit_records(queue.target, "labels", show, (agreed, take)) + len(rows) - len(agreed)


def drop_disputed(given: Iterable[GivenLabel]) -> Iterator[GivenLabel]:
    """Yield one label per row. Drop disputed rows, so that the file order does not decide."""
    by_row = defaultdict(list)
    for one in given:
        by_row[one.row.request_id, one.row.row].append(one)
    for first, *others in by_row.values():
        if all(labels_agree(first.label, other.label, ()) for other in others):
            yield first
        else:
            labels = ", ".join(f"{one.label!r} by {one.by}" for one in (first, *others))
            warn(
                f"{first.location}: skipped, because the row has conflicting labels: {labels}; keep"
                " one"
            )


def _is_json(file: Path) -> bool:
    return file.suffix.lower() == ".json"
