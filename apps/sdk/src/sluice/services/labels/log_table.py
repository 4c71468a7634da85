"""Logs a table of predictions for a deployment in log-only mode."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from sluice_base.labels import is_missing_marker, parse_number, parse_truth_value
from sluice_base.text import Phrase, Text
from sluice_client import LogStats
from sluice_client.logger import BATCH_ROWS
from sluice_components.table.convert import PERCENT
from sluice_core.text import format_count
from sluice_ledger.errors import LedgerError
from sluice_ledger.label_parser import LabelParser
from sluice_ledger.server.logs import MAX_SPLIT_AGE_SECONDS

from sluice.services.installation.target import Target
from sluice.services.labels.file_submission import MAX_SHOWN
from sluice.services.labels.logger import InstallationLogger
from sluice.services.labels.outcome_files import check_long_ids, parse_id, parse_person, parse_row
from sluice.services.labels.table_file import Columns, TableRow, read_rows
from sluice.services.messages.notices import inform, warn

_AGE_SECONDS: Final = MAX_SPLIT_AGE_SECONDS + 1
"""The gates of a split must not count these rows, because their times and weights are unknown."""
_STORED: Final = ("new", "known", "erased")
_MAX_ROUNDING: Final = 1e-5


@dataclass(frozen=True, slots=True, kw_only=True)
class LogTable:
    """Where the predictions are, and the defaults for their optional columns."""

    path: str
    version: str = ""
    mirrored: bool = False
    id_column: str = "request_id"
    prediction: str = ""
    score: str = ""
    """If either column is named, the other has no default, which may be another version's."""
    encoding: str | None = None


class _Log(NamedTuple):
    location: str
    version: str
    record: dict[str, Any]


def log_table(target: Target, name: str, table: LogTable) -> LogStats:
    """Send all rows. Sending a row twice is safe.

    Raises:
        LedgerError: A line is invalid, and nothing was sent. Or some rows were rejected.
        SluiceError: Sluice is unavailable, or does not know the deployment or a version.
    """
    counts, problems = Counter[str](), list[str]()
    logs = _read_logs(table)
    with InstallationLogger(target) as logger:
        for version in dict.fromkeys(one.version for one in logs):  # fail before any row is stored
            if known := logger.send(name, version, []).get("target"):
                parser = LabelParser(tuple(known["classes"]), are_texts=known["are_texts"])
                _check_predictions([one for one in logs if one.version == version], parser)
        for batch in _split_batches(logs):
            found = logger.send(name, batch[0].version, [one.record for one in batch])
            counts.update({key: found.get(key, 0) for key in (*_STORED, "failed", "late")})
            problems += _list_problems(batch, found)
    sent = sum(counts[key] for key in _STORED)
    if counts["known"]:
        inform(
            f"skipped {format_count(counts['known'], 'duplicate row')}; a retry does not count"
            " earlier rows, so to judge them again, apply and log the candidate as a new version"
        )
    if counts["late"]:
        warn(
            f"{name} compares a split, whose gates need live logs, so these rows are only monitored"
        )
    if problems:
        title = (
            f"logged {format_count(sent, 'row')}, including {counts['failed']:,} as failures, and"
            f" rejected {len(logs) - sent:,}:"
        )
        raise LedgerError("\n".join([title, *problems[:MAX_SHOWN]]), code="RecordsRejected")
    return LogStats(sent=sent, failed=counts["failed"])


def format_logged(stats: LogStats) -> str:
    """Summarize the result of `log_table` in one line."""
    failed = f", including {format_count(stats.failed, 'failure')}" if stats.failed else ""
    return f"Logged {format_count(stats.sent, 'prediction')}{failed}"


def _read_logs(table: LogTable) -> list[_Log]:
    options = {"prediction": table.prediction, "score": table.score}
    named = {key: column for key, column in options.items() if column}
    wanted = named or {key: key for key in options}
    columns = Columns(
        required=(table.id_column, *named.values()),
        optional=(*named.values(), *options, "version", "mirrored", "row", "user"),
        number=table.prediction or "prediction",
        id_hint=Text("name the ID column with {}", Phrase(cli="--id-column", python="`id_column`")),
    )
    lines = [
        replace(line, cells={**line.cells, "request_id": line.cells[table.id_column]})
        for line in read_rows(table.path, columns, table.encoding)
    ]
    filled = {one for one in {*options, *named.values()} if any(line.cells[one] for line in lines)}
    if not (outputs := {key: column for key, column in wanted.items() if column in filled}):
        raise LedgerError(
            f"{table.path}: there are no values in a column {' or '.join(wanted.values())}",
            hint=Text("name the column with {--prediction} or {--score}"),
            code="MissingColumn",
        )
    for key in filled - {*wanted, *wanted.values()}:
        warn(
            Text(
                "{}: ignored the column {}, because it may belong to another version; to log it,"
                " specify both {--prediction} and {--score}",
                table.path,
                key,
            )
        )
    check_long_ids(lines, table.id_column)
    logs = [_parse_log(line, table, outputs) for line in lines]
    _check_scores(logs)
    _check_row_numbers(logs)
    return logs


def _check_predictions(logs: Sequence[_Log], parser: LabelParser) -> None:
    """Reject predictions in another notation, which would count as failures of the model."""
    for one in logs:
        text = one.record.get("prediction") or ""
        if parser.find_class(text) is None and not is_missing_marker(text):
            expected = "in model.response.classes" if parser.classes else "a plain finite number"
            raise LedgerError(
                f"{one.location}: the prediction {text[:40]!r} is not {expected}",
                hint="correct it, or leave it empty if the model failed (nothing was submitted)",
                code="InvalidValue",
            )


def _check_scores(logs: Sequence[_Log]) -> None:
    """Reject percentages and logits, which would count as failures and end the evaluation."""
    scored = [one for one in logs if one.record.get("score") is not None]
    numbers = [one for one in scored if isinstance(one.record["score"], float)]
    outside = [
        one for one in numbers if not -_MAX_ROUNDING <= one.record["score"] <= 1 + _MAX_ROUNDING
    ]
    if invalid := outside if numbers else scored:
        raise LedgerError(
            f"{invalid[0].location}: the score {invalid[0].record['score']!r} is not a probability",
            hint="use numbers from 0 to 1, or log only the predictions (nothing was submitted)",
            code="InvalidValue",
        )


def _check_row_numbers(logs: Sequence[_Log]) -> None:
    """Reject one-based rows, such as a forecast's horizons, which would get the wrong labels."""
    if min(one.record["row"] for one in logs) == 1:
        raise LedgerError(
            f"{logs[0].location}: `row` starts at 1, but it is zero-based",
            hint="number the rows of each request from 0, as in the labels (nothing was submitted)",
            code="OneBasedRowIndex",
        )


def _parse_log(line: TableRow, table: LogTable, outputs: dict[str, str]) -> _Log:
    cells = line.cells
    if not (version := cells["version"] or table.version):
        raise LedgerError(
            f"{line.location}: the row has no version",
            hint=Text("set {--version}, or add a column `version`"),
            code="EmptyValue",
        )
    if (mirrored := _parse_flag(cells["mirrored"], default=table.mirrored)) is None:
        problem = f"{line.location}: mirrored is {cells['mirrored']!r}"
        raise LedgerError(problem, hint="use true or false", code="InvalidValue")
    if set(outputs.values()) - set(outputs):
        _require_options(line, table, version, mirrored=mirrored)
    record: dict[str, Any] = {key: cells[column] or None for key, column in outputs.items()}
    # A probability has no thousands separator, so `1,000` is not ambiguous.
    text = (record.get("score") or "").replace(",", ".")
    if (score := parse_number(text.removesuffix(PERCENT))) is not None:
        record["score"] = float(score / 100 if text.endswith(PERCENT) else score)
    record |= {
        "request_id": parse_id(line, table.id_column),
        "row": parse_row(line),
        "user": parse_person(line, "user") or None,
        "mirrored": mirrored,
        "age": _AGE_SECONDS,
    }
    return _Log(line.location, version, record)


def _require_options(line: TableRow, table: LogTable, version: str, *, mirrored: bool) -> None:
    """Reject a row whose `version` or `mirrored` may describe other columns than the named ones."""
    for column, is_different in (
        ("version", table.version not in {"", version}),
        ("mirrored", table.mirrored and not mirrored),
    ):
        if is_different:
            raise LedgerError(
                f"{line.location}: {column} is {line.cells[column]!r}, but the option differs",
                hint="omit the option, or remove the column if it describes other predictions",
                code="InvalidValue",
            )


def _parse_flag(text: str, *, default: bool) -> bool | None:
    number = parse_number(text) if text else default
    value = parse_truth_value(text) if number is None else number
    return bool(value) if value in {0, 1} else None


def _split_batches(logs: Sequence[_Log]) -> Iterator[list[_Log]]:
    for start in range(0, len(logs), BATCH_ROWS):
        by_version = defaultdict(list)
        for one in logs[start : start + BATCH_ROWS]:
            by_version[one.version].append(one)
        yield from by_version.values()


def _list_problems(batch: Sequence[_Log], found: dict[str, Any]) -> Iterator[str]:
    for one in found["refused"][:MAX_SHOWN]:
        yield f"{batch[one.get('index', 0)].location}: {one['reason']}"
    for one in found.get("contradictions", ())[:MAX_SHOWN]:
        yield f"{one['request_id']} already has the prediction {one['kept']}, not {one['refused']}"
