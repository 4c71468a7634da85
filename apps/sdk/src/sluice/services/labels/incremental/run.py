"""Runs an import once or at an interval, and reports the result."""

import json
import time
from array import array
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from time import sleep
from typing import Final, NoReturn

from sluice_base.text import Text, join_texts
from sluice_client import Submission
from sluice_components.credentials import strip_login
from sluice_components.environment import digest_json
from sluice_components.ingest.source_kind import find_kind
from sluice_components.ingest.stores import is_in_store
from sluice_components.project.source import Source, SourceKind
from sluice_core.text import format_count
from sluice_ledger.batch import explain_expiry
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.label_health import report_import
from sluice_ledger.label_parser import list_classes_once
from sluice_ledger.records import SHARED

from sluice.errors import InvalidInputError
from sluice.services.features.arguments import parse_length
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.target import Target
from sluice.services.labels.file_submission import (
    SCOPE_HINT,
    Show,
    format_summary,
    warn_about_classes,
    warn_about_ids,
)
from sluice.services.labels.incremental.columns import ColumnMatcher
from sluice.services.labels.incremental.progress import (
    NO_RANK,
    POSITIONS,
    ImportDocument,
    InFlight,
    Progress,
    build_key,
    find_top_rank,
)
from sluice.services.labels.incremental.readers import read_files, read_query
from sluice.services.labels.incremental.sender import ImportReport, SendOptions, send_labels
from sluice.services.labels.incremental.staging import RecentRows, RowLog, stage_rows
from sluice.services.messages.errors import format_error
from sluice.services.messages.notices import warn
from sluice.services.project import parse_source

_REJECTED: Final = "rejected-"
"""The prefix of the record of rejected labels, which a successful run does not clear."""
_READ_ALL_SECONDS: Final = 23 * 3600
"""Less than a day, so that every run of a daily schedule reads all rows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelImport:
    """Where labels are, and how to read them."""

    source: Source
    watermark: str = ""
    """The column that increases whenever a label is added or changed. It implies `correct`."""
    correct: bool = False
    full: bool = False
    """Whether to ignore the progress of earlier runs."""
    deployment: str = ""
    """The deployment of the rows that name none."""
    is_scheduled: bool = False
    """Whether to record a failure although the import has never worked, since it is unattended."""


def parse_label_source(keys: Mapping[str, str], encoding: str | None) -> Source:
    """Return a source that does not depend on the working directory, and in which `NA` is a value.

    Raises:
        ProjectError: A key is invalid, or the address has a literal password.
    """
    source = parse_source(
        {"missing": "[]", **keys, **({"encoding": encoding} if encoding else {})}, Path()
    )
    path = str(Path(source.path).resolve()) if source.is_local else source.path
    return source.model_copy(update={"path": path})


def import_labels(ledger: Ledger, request: LabelImport) -> ImportReport:
    """Submit the labels that are new or changed, and warn about those that may not count.

    Raises:
        SourceError: The source is unavailable or invalid, and nothing was submitted.
        LedgerError: The source has other columns, or the ledger is unavailable.
    """
    address = strip_login(request.source.path)
    options = [request.source.title, request.watermark, request.correct, request.deployment]
    name = digest_json(address)[-16:] + digest_json(options)[-16:]
    is_new, only = False, "" if request.deployment == SHARED else request.deployment

    def record_rejections(report: ImportReport) -> None:
        if count := report.counts["rejected"] + report.counts["contradicting"]:
            problem = (
                f"The import of labels from {address} rejected {format_count(count, 'label')}. Fix"
                " the cause in its output, and run it once with --full"
            )
            report_import(ledger, _REJECTED + name, problem, time.time())

    try:
        store = ImportDocument(ledger, name, Progress)
        is_new = store.is_new
        only = "" if is_new else only  # an import that has never worked may name no deployment
        if request.is_scheduled or not is_new:
            unfinished = f"The import of labels from {address} was killed, or has run for an hour"
            report_import(ledger, name, unfinished, time.time(), only, is_start=True)
        log, in_flight = _open_log(ledger, name, request), InFlight(ledger, name)
        report = _run(ledger, request, store, log, in_flight, before_save=record_rejections)
    except KeyboardInterrupt:  # a person has stopped it
        with suppress(LedgerError):
            report_import(ledger, name, "", time.time(), only, is_start=True)
        raise
    except Exception as error:
        code = getattr(error, "code", "") or type(error).__name__  # its message may quote data
        if (request.is_scheduled or not is_new) and code != "ConcurrentImport":
            problem = (
                f"The import of labels from {address} failed with {code}. The job that runs it has"
                " the details in its output, or run the same `sluice ledger label` yourself"
            )
            with suppress(LedgerError):
                report_import(ledger, name, problem, time.time(), only)
        raise
    report_import(ledger, name, "", time.time())
    if is_new or request.full:  # only these runs have seen every row
        report_import(ledger, _REJECTED + name, "", time.time())
        record_rejections(report)
    _warn_about(report, request.deployment)
    return report


def _open_log(ledger: Ledger, name: str, request: LabelImport) -> RowLog:
    """Return the import's log. A local source that has moved continues its earlier one."""
    log, source = RowLog(ledger, name), request.source
    if "://" not in source.path:
        title = source.title.replace(source.path, Path(source.path).name, 1)
        options = [title, request.watermark, request.correct, request.deployment]
        key = build_key(f"{digest_json(options)[-32:]}-latest")
        if log.is_new and (latest := ledger.get_document(key)):
            log.last = RowLog(ledger, json.loads(latest.body)).last
            log.append()
        ledger.put_document(key, json.dumps(name))
    return log


def _run(
    ledger: Ledger,
    request: LabelImport,
    store: ImportDocument[Progress],
    log: RowLog,
    in_flight: InFlight,
    *,
    before_save: Callable[[ImportReport], None],
) -> ImportReport:
    source, before = request.source, Progress() if request.full else store.loaded
    is_remote_file = not source.is_local and is_in_store(source.path)
    is_query = source.query and find_kind(Path(), source) is SourceKind.DATABASE
    read = read_query if is_query and not is_remote_file else read_files
    columns = ColumnMatcher(request.watermark, before)
    if request.full or (log.is_new and before.parts):
        log.last = RecentRows(
            floor=find_top_rank(one for one in before.parts if one.sent == POSITIONS)
        )
    if request.full:
        in_flight.clear()
    log.renew(now := time.time())
    is_due = read is read_query and abs(now - before.read_all_at) >= _READ_ALL_SECONDS
    all_rows = is_due or log.last.floor > NO_RANK
    with stage_rows() as staged:
        changes = read(source, columns, before.parts, staged, all_rows=all_rows)
        log.append()
        if not any(one.rows for one in changes.parts):  # the same rows may be loaded again
            store.save(before)
            return ImportReport()
        if not before.parts and "row" in columns.names and staged.is_one_based():
            raise LedgerError(
                f"{strip_login(source.path)}: `row` starts at 1, but it is zero-based",
                hint="number the rows from 0 (nothing was submitted)",
                code="OneBasedRowIndex",
            )
        progress = Progress(
            columns=columns.names,
            watermark_kind=columns.watermark_kind,
            parts=changes.parts,
            may_repeat=changes.may_repeat or before.may_repeat,
            has_rejected=before.has_rejected,
            skipped=before.skipped,
            read_all_at=now if all_rows else before.read_all_at,
        )
        floor = min(log.last.floor, find_top_rank(changes.parts))
        oldest = NO_RANK if floor > NO_RANK else changes.oldest
        staged.add_log(log.read(oldest), progress.list_starts(), floor)
        cautious, rejected = floor if progress.may_repeat else NO_RANK, array("Q")
        log.append(staged.find_replaced(cautious, oldest))  # first, in case the run stops halfway
        correct = request.correct or bool(request.watermark)
        report = send_labels(
            ledger,
            staged,
            progress,
            store,
            SendOptions(
                floor=cautious, correct=correct, deployment=request.deployment, in_flight=in_flight
            ),
            before_save=before_save,
            forget=rejected.append,
            remember=log.add_to_journal,
        )
        log.append(staged.find_accepted(rejected), floor=NO_RANK)
        log.clear_journal()
        in_flight.clear()
        store.save(progress.advance(POSITIONS))
    report.counts["behind"] = changes.behind
    return report


def _warn_about(report: ImportReport, deployment: str) -> None:
    counts = report.counts
    warn_about_classes(report.unpredicted)
    if counts["empty"]:
        warn(f"skipped {format_count(counts['empty'], 'row')} without a request_id or a label")
    if counts["behind"]:
        verb = "found" if counts["skipped"] else "imported"
        warn(f"{verb} {format_count(counts['behind'], 'row')} that arrived behind the watermark")
    if counts["skipped"]:
        warn(
            f"skipped {format_count(counts['skipped'], 'old row')} without a stored prediction in a"
            " changed file or range; such a row may have expired or may be new"
            + Text("; to submit every row again, run once with {--full}")
        )
    if counts["kept"]:
        warn(
            f"kept {format_count(counts['kept'], 'label')} for which an old row of the source has"
            " another value; to replace a label, raise the watermark of its row"
        )
    if report.retention_days:
        warn(explain_expiry("labels", report.retention_days))
    elif counts["unanswered"] == counts["new"] > 0 == counts["known"] + counts["unsampled"]:
        warn_about_ids("labels", [report.first_id], deployment)


def require_accepted(report: ImportReport) -> None:
    """Raise `InvalidInputError` if any label was invalid."""
    if count := report.counts["rejected"]:
        title = f"rejected {format_count(count, 'label')}, and imported all others:"
        advice = Text("correct them in the source, and raise their watermark or run with {--full}")
        raise InvalidInputError(
            join_texts("\n", [title, *list_classes_once(report.rejections), advice]),
            hint=SCOPE_HINT if report.has_ambiguous else "",
            code="RecordsRejected",
        )


def to_submission(report: ImportReport) -> Submission:
    """Return the result for the Python API.

    Raises:
        InvalidInputError: Some labels are invalid, or conflict with earlier ones.
    """
    require_accepted(report)
    counts = report.counts
    if count := counts["contradicting"]:
        raise InvalidInputError(
            f"rejected {format_count(count, 'conflicting label')}, and imported all others:"
            f" {'; '.join(report.contradictions)}",
            hint="pass `correct=True` to replace earlier labels",
            code="ConflictingLabels",
        )
    same = {name: counts[name] for name in ("new", "corrected", "erased", "unsampled")}
    return Submission(duplicate=counts["known"], unmatched=counts["unanswered"], **same)


def import_once(target: Target, url: str | None, show: Show, request: LabelImport) -> int:
    """Import for a command, and return the number of labels that conflict or may be too late."""
    with open_named_ledger(target, url, "label", may_create=True) as ledger:
        report = import_labels(ledger, request)
    show(format_summary(target, "labels", report.counts, report.contradictions))
    require_accepted(report)
    return report.counts["contradicting"] + report.counts["unanswered"] * bool(
        report.retention_days
    )


def import_repeatedly(
    target: Target, url: str | None, show: Show, request: LabelImport, every: str
) -> NoReturn:
    """Start an import at every interval. A failed one causes a warning.

    Raises:
        InvalidInputError: The interval is invalid.
    """
    if (seconds := parse_length(every) / 1e6) <= 0 or request.full:
        raise InvalidInputError(
            Text("--every needs a duration of at least 1s, and cannot be combined with {--full}"),
            code="ConflictingArguments",
        )
    while True:
        began = time.monotonic()
        try:
            import_once(target, url, show, replace(request, is_scheduled=True))
        except Exception as error:  # noqa: BLE001 - drivers and lake readers raise their own
            warn(format_error(error))
        sleep(max(began + seconds - time.monotonic(), 0))
