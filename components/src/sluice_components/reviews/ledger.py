"""Reads reviewed rows and the labelled rows of `spec.recording` from the ledger."""

import heapq
import json
import math
import os
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final

from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind, ReviewReason, ReviewRow
from sluice_ledger.recorded_inputs import InputStore, RecordedRows, iterate_inputs
from sluice_ledger.url import find_sqlite_file, open_ledger, sqlite_url

from sluice_components.environment import digest_json
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.parameter import unpack
from sluice_components.predict.batch_revision import name_batch_revision
from sluice_components.project.config import Recorded, Reviewed
from sluice_components.reviewed_rows import RECORDED, build_row_key
from sluice_components.step_failure import report_permanent_failure

URL_VARIABLE: Final = "SLUICE_LEDGER_URL"


def iterate_reviews(ledger: Ledger, deployment: str, *, labelled: bool) -> Iterator[ReviewRow]:
    """Yield the rows of all pages in arrival order."""
    cursor, has_more = 0, True
    while has_more:
        page = ledger.read_reviews(deployment, cursor, labelled=labelled)
        yield from page.rows
        cursor, has_more = page.cursor, page.has_more


def find_ledger(base: Path | str, reviewed: Reviewed) -> str | None:
    """Return the ledger's URL, or None if none is configured and no local ledger exists yet.

    Raises:
        SourceError: The configured ledger does not exist, or a remote project configures none.
    """
    if url := reviewed.ledger or os.environ.get(URL_VARIABLE):
        file = find_sqlite_file(url)
        if file is not None and not Path(base, file).exists():
            raise SourceError(
                f"reviewed: no ledger found at {Path(base, file)}",
                hint=f"correct `reviewed.ledger` or {URL_VARIABLE}",
                code="LedgerNotFound",
            )
        return url if file is None else sqlite_url(Path(base, file))
    if "://" in str(base):
        raise SourceError(
            "reviewed: no ledger is configured",
            hint=f"set `reviewed.ledger` or {URL_VARIABLE}",
            code="LedgerNotConfigured",
        )
    file = Path(os.environ.get("SLUICE_HOME") or Path(base, ".sluice"), "ledger.db")
    return sqlite_url(file) if file.exists() else None


def read_reviews(
    base: Path | str, reviewed: Reviewed, keys: Collection[str] | None = None, token: str = ""
) -> dict[str, ReviewRow]:
    """Return the reviewed and recorded rows to train on, or those with `keys`, sorted by key.

    Raises:
        SourceError: The ledger cannot be read.
    """
    url = find_ledger(base, reviewed)
    if url is None:
        return {}
    assert reviewed.deployment is not None, "`Project.review_source` names it"
    with _open_reviews(url, reviewed, token) as ledger:
        labelled = iterate_reviews(ledger, reviewed.deployment, labelled=True)
        rows = {build_row_key(row.request_id, row.row): row for row in labelled if row.labelled_by}
        if reviewed.recorded:
            wanted = keys or _select_recorded(ledger, reviewed.deployment, reviewed.recorded)
            rows = _read_recorded(ledger, reviewed.deployment, set(wanted)) | rows
    return {key: rows[key] for key in sorted(rows if keys is None else rows.keys() & keys)}


def read_served_views(
    base: Path | str, reviewed: Reviewed, revisions: Collection[str], token: str = ""
) -> dict[str, dict[str, str]]:
    """Return for each revision the digest of the view behind each input that it looked up.

    Raises:
        SourceError: The ledger cannot be read.
    """
    if not revisions or (url := find_ledger(base, reviewed)) is None:
        return {}
    found = {}
    with _open_reviews(url, reviewed, token) as ledger:
        for revision in revisions:
            name, deployment = revision.removesuffix(name_batch_revision("")), reviewed.deployment
            key = DocumentKey(kind=DocumentKind.REFERENCE, deployment=deployment or "", name=name)
            document = ledger.get_document(key)
            found[revision] = json.loads(document.body).get("views", {}) if document else {}
    return found


@contextmanager
def _open_reviews(url: str, reviewed: Reviewed, token: str) -> Iterator[Ledger]:
    try:
        with closing(open_ledger(url, token=token)) as ledger:
            yield ledger
    except LedgerError as error:
        kind = StoreUnavailableError if isinstance(error, StoreError) else SourceError
        raise kind(
            f"cannot read the reviewed rows of {reviewed.deployment}: {error}", code=error.code
        ) from error


def digest_reviews(base: Path | str, reviewed: Reviewed) -> str:
    """Return a digest that changes whenever a label is added, corrected or erased.

    Raises:
        SourceError: The ledger cannot be read.
    """
    rows = read_reviews(base, reviewed)
    return digest_json({key: [one.inputs, one.label, one.labelled_by] for key, one in rows.items()})


@report_permanent_failure()
def digest_reviews_plain(base: str, reviewed: dict[str, Any]) -> str:
    """Run `digest_reviews` with plain pipeline arguments."""
    return digest_reviews(base, Reviewed.model_validate(unpack(reviewed)))


def _select_recorded(ledger: InputStore, deployment: str, settings: Recorded) -> set[str]:
    """Return the keys of the newest labelled rows before those that are reserved."""
    reserved = math.ceil(settings.reserve * ledger.read_recording(deployment).labelled)
    times = ((rows.at[place], key) for key, rows, place in _iterate_labelled(ledger, deployment))
    return {key for _, key in heapq.nlargest(reserved + settings.max_rows, times)[reserved:]}


def _read_recorded(ledger: InputStore, deployment: str, keys: set[str]) -> dict[str, ReviewRow]:
    """Return the labelled rows that have these keys, in the form of reviewed rows."""
    return {
        key: ReviewRow(
            request_id=rows.request_ids[place],
            row=rows.rows[place],
            deployment=deployment,
            revision=rows.revision,
            inputs=json.dumps(
                {n: one for n, one in rows.format_inputs(place).items() if n in rows.columns}
            ),
            prediction="",
            confidence=None,
            reason=ReviewReason.RANDOM,
            at=rows.at[place],
            label=rows.labels[place],
            labelled_by=RECORDED,
        )
        for key, rows, place in _iterate_labelled(ledger, deployment)
        if key in keys
    }


def _iterate_labelled(
    ledger: InputStore, deployment: str
) -> Iterator[tuple[str, RecordedRows, int]]:
    for rows in iterate_inputs(ledger, deployment):
        for place, label in enumerate(rows.labels):
            if label is not None:
                yield build_row_key(rows.request_ids[place], rows.rows[place]), rows, place
