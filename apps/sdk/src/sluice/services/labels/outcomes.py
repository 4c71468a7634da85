"""Submits labels and events from Python values, such as lists, arrays and Series."""

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final, Generic, TypeVar

import pandas as pd
import pyarrow as pa
from sluice_client import Submission
from sluice_client.v2 import to_json_value
from sluice_components.predict.batch_revision import rank_label
from sluice_components.table.format import TableFormat
from sluice_components.table.outcomes import OutcomeNumbers
from sluice_ledger.batch import MAX_REPORTED, BatchResult, explain_expiry
from sluice_ledger.interface import Ledger
from sluice_ledger.label_parser import labels_agree
from sluice_ledger.records import SHARED, KpiEvent, Label, canonical_text
from sluice_ledger.validation import validate_records

from sluice.errors import InvalidInputError
from sluice.services.labels.file_submission import BATCH, split_batches, warn_about_classes
from sluice.services.labels.table_file import to_plain_outcomes
from sluice.services.messages.notices import warn
from sluice.services.tables.frames import simplify_column

ARRIVAL_SECONDS: Final = 3.0
"""How long labels wait for their predictions, which model servers record in the background."""
_POLL_SECONDS: Final = 0.1
_EXACT_FLOAT: Final = 2**53
_MAX_SHOWN: Final = 5
Record = TypeVar("Record", Label, KpiEvent)


def build_labels(
    request_id: Any, label: Any, row: Any, *, correct: bool, by: str, deployment: str = ""
) -> list[Label]:
    """Pair request IDs with their labels.

    Raises:
        InvalidInputError: The values cannot be paired, or one is invalid.
    """
    rows = _pair(request_id, label=label, row=row)
    labels = [
        Label(
            request_id=_format_id(one["request_id"], "request_id"),
            row=one["row"],
            label=text,
            at=time.time(),
            correction=correct,
            by=by,
            deployment=deployment,
        )
        for one, text in zip(rows, _format_labels([one["label"] for one in rows]), strict=True)
    ]
    first: dict[tuple[str, int], str] = {}
    for one in labels:
        other = first.setdefault((one.request_id, one.row), one.label)
        if not labels_agree(other, one.label, ()):
            raise InvalidInputError(
                f"request {one.request_id!r} has the labels {other!r} and {one.label!r}",
                hint="keep one, or pass `row` if the request had several rows (nothing was"
                " submitted)",
                code="ConflictingLabels",
            )
    return _require_valid(labels)


def _format_labels(labels: list[Any]) -> list[str]:
    """Read a column of text like that of a file, in which a number may be `$1,182.84`."""
    texts = list(map(canonical_text, labels))
    if not all(isinstance(one, str) for one in labels):
        return texts
    try:
        cells = pa.chunked_array([texts], pa.string())
    except UnicodeError:  # the validation names such a label
        return texts
    numbers = OutcomeNumbers(lambda: [cells], TableFormat(missing=()))
    return list(to_plain_outcomes(numbers, cells, lambda at: f"label {at}:").to_pylist())


def build_events(
    request_id: Any, name: str, value: Any, row: Any, event_id: Any, deployment: str = ""
) -> list[KpiEvent]:
    """Pair request IDs with event values. A default event ID is the same when a call is repeated.

    Raises:
        InvalidInputError: The values cannot be paired, or one is invalid.
    """
    given = {} if event_id is None else {"event_id": event_id}
    events, seen = [], Counter[str]()
    for one in _pair(request_id, value=value, row=row, **given):
        request = _format_id(one["request_id"], "request_id")
        key = f"{request}/{one['row']}/{name}" + (
            f"/{deployment}" if deployment not in {"", SHARED} else ""
        )
        seen[key] += 1
        events.append(
            KpiEvent(
                event_id=_format_id(one.get("event_id", f"{key}/{seen[key]}"), "event_id"),
                request_id=request,
                row=one["row"],
                name=name,
                value=float(one["value"]) if isinstance(one["value"], int) else one["value"],
                at=time.time(),
                deployment=deployment,
            )
        )
    return _require_valid(events)


def _pair(request_id: Any, **others: Any) -> list[dict[str, Any]]:
    """Return the values for each request. Requests with a missing value are skipped."""
    if isinstance(request_id, pd.DataFrame) and "request_id" in request_id:
        request_id = request_id["request_id"]
    ids = _to_list(request_id, "request_id")
    ids = [request_id] if ids is None else ids
    columns = {"request_id": ids}
    for name, given in others.items():
        values = _to_list(_align(request_id, given, name), name)
        columns[name] = [given] * len(ids) if values is None else values
        if len(columns[name]) != len(ids):
            raise InvalidInputError(
                f"`request_id` has {len(ids):,} values, but `{name}` has {len(columns[name]):,}",
                hint="pass one value for each request",
                code="LengthMismatch",
            )
    plain = {name: [_to_plain(one, name) for one in some] for name, some in columns.items()}
    rows = [dict(zip(plain, row, strict=True)) for row in zip(*plain.values(), strict=True)]
    for name in plain:
        kept = [row for row in rows if row[name] is not None and str(row[name]).strip()]
        if not kept:
            raise InvalidInputError(
                f"`{name}` is empty or has only missing values; there is nothing to submit",
                code="EmptyValue",
            )
        if skipped := len(rows) - len(kept):
            warn(f"skipped {skipped:,} of {len(ids):,} rows, because `{name}` is missing")
        rows = kept
    return rows


def _to_plain(value: Any, name: str) -> Any:
    """Return a JSON value. An interval or a period is text, as it was in training."""
    return str(value) if isinstance(value, pd.Interval | pd.Period) else to_json_value(value, name)


def _to_list(values: Any, name: str) -> list[Any] | None:
    """Return the values of a sequence, or None for a scalar."""
    if isinstance(getattr(values, "dtype", None), pd.CategoricalDtype):
        return list(simplify_column(pd.Series(values)))
    if hasattr(values, "to_pylist") and not hasattr(values, "column_names"):
        return list(values.to_pylist())
    dimensions = len(getattr(values, "shape", (0,)))
    if isinstance(values, Mapping | AbstractSet) or dimensions > 1:
        raise InvalidInputError(
            f"`{name}` is a {type(values).__name__}",
            hint="pass one value, or a list, a one-dimensional array or a Series",
            code="InvalidValue",
        )
    is_sequence = (
        dimensions and isinstance(values, Iterable) and not isinstance(values, str | bytes)
    )
    return list(values) if is_sequence else None


def _align(ids: Any, values: Any, name: str) -> Any:
    """Match two Series by index, as pandas does, unless that could pair the wrong rows."""
    are_series = isinstance(ids, pd.Series) and isinstance(values, pd.Series)
    if not are_series or ids.index.equals(values.index):
        return values
    positions = pd.RangeIndex(len(ids))
    absent = ids.index[~ids.index.to_flat_index().isin(values.index.to_flat_index())]
    if len(absent):
        problem = f"`{name}` has no row {absent[0]}"
    elif not values.index.is_unique:
        problem = f"the index of `{name}` has duplicates"
    elif len(values) == len(ids) and (
        positions.equals(ids.index) or positions.equals(values.index)
    ):
        problem = "one of them looks reset, so they could match by index or by position"
    else:
        return values.loc[ids.index]
    raise InvalidInputError(
        f"the indexes of `request_id` and `{name}` differ, and {problem}",
        hint=f"give both the same index, or pass `{name}.to_numpy()` to match them by position",
        code="IndexMismatch",
    )


def _format_id(value: Any, name: str) -> str:
    if isinstance(value, float) and abs(value) >= _EXACT_FLOAT:
        raise InvalidInputError(
            f"`{name}` is {value!r}, a long number that has been rounded to a float",
            hint="read that column as text (nothing was submitted)",
            code="RoundedId",
        )
    return canonical_text(value)


def _require_valid(records: list[Record]) -> list[Record]:
    _, refusals = validate_records(records)
    if refusals:
        raise InvalidInputError(
            f"request {records[refusals[0].index].request_id!r}: {refusals[0].reason} (nothing was"
            " submitted)",
            code="InvalidRecord",
        )
    return records


@dataclass(slots=True, kw_only=True)
class _Totals(Generic[Record]):
    """The combined results of several writes."""

    results: list[BatchResult] = field(default_factory=list)
    rejected: list[str] = field(default_factory=list)

    def submit(
        self, records: Sequence[Record], take: Callable[[Sequence[Record]], BatchResult]
    ) -> list[Record]:
        """Submit records, and return those that were rejected for having no prediction."""
        early = []
        for start in range(0, len(records), MAX_REPORTED):  # so that each rejection is listed
            batch = records[start : start + MAX_REPORTED]
            result = take(batch)
            self.results.append(replace(result, refused=()))
            for one in result.refused:
                if one.code == "UnknownRequestId":
                    early.append(batch[one.index])
                else:
                    self.rejected.append(f"{batch[one.index].request_id}: {one.reason}")
        return early

    def finish(self, what: str, conflict_advice: str) -> Submission:
        """Return the counts, or raise if any record was rejected."""
        results = self.results
        warn_about_classes(text for one in results for text in one.unpredicted)
        if days := max((one.retention_days for one in results), default=0):
            warn(explain_expiry(what, days))
        conflicts = [
            f"{one.request_id}: the ledger has {one.kept!r}, not {one.refused!r}; {conflict_advice}"
            for result in results
            for one in result.contradictions
        ]
        problems: list[str] = self.rejected + conflicts
        if problems:
            more: list[str] = [f"and {len(problems) - _MAX_SHOWN:,} more"] * (
                len(problems) > _MAX_SHOWN
            )
            title = f"the ledger rejected {len(problems):,} of the {what} and stored any others:"
            code = "RecordsRejected" if self.rejected else f"Conflicting{what.title()}"
            raise InvalidInputError("\n".join([title, *problems[:_MAX_SHOWN], *more]), code=code)
        if erased := sum(one.erased for one in results):
            warn(f"discarded {erased:,} of the {what}, because their requests have been erased")
        return Submission(
            new=sum(one.new for one in results),
            duplicate=sum(one.known for one in results),
            corrected=sum(one.corrected for one in results),
            unmatched=sum(one.unanswered for one in results),
            erased=erased,
            unsampled=sum(one.unsampled for one in results),
        )


def submit_labels(
    ledger: Ledger, labels: Iterable[Label], doubtful: Collection[str] = ()
) -> Submission:
    """Submit labels. They wait for their predictions, without which no class can be checked.

    A label for one of the `doubtful` request IDs is rejected if it has no prediction. Labels that
    are not a sequence must be in the order of `rank_label`.

    Raises:
        InvalidInputError: Some labels were rejected. The others were stored.
    """
    totals, take_matched = _Totals[Label](), partial(ledger.take_labels, answered_only=True)
    if isinstance(labels, Sequence):
        labels = sorted(labels, key=lambda one: rank_label(one.request_id))
    deadline, total, unmatched, example = 0.0, 0, 0, ""
    for batch in split_batches(labels, BATCH):
        if early := totals.submit(batch, take_matched):
            deadline = deadline or time.monotonic() + ARRIVAL_SECONDS
        while early and time.monotonic() < deadline:
            time.sleep(_POLL_SECONDS)
            early = totals.submit(early, take_matched)
        totals.rejected += [
            f"{one.request_id}: the ID may be rounded, and matches no prediction; use the"
            " original ID"
            for one in early
            if one.request_id in doubtful
        ]
        early = [one for one in early if one.request_id not in doubtful]
        totals.submit(early, ledger.take_labels)
        total, unmatched = total + len(batch), unmatched + len(early)
        example = example or next((one.request_id for one in early), "")
    if unmatched:
        warn(
            f"{unmatched:,} of {total:,} labels match no prediction yet, such as that for"
            f" {example!r}; they count if it arrives later, but check the request IDs"
        )
    return totals.finish("labels", "pass `correct=True` to replace it")


def submit_events(ledger: Ledger, events: Sequence[KpiEvent], *, has_ids: bool) -> Submission:
    """Submit events. `has_ids` is whether the user chose their IDs.

    Raises:
        InvalidInputError: Some events were rejected. The others were stored.
    """
    totals = _Totals[KpiEvent]()
    totals.submit(events, ledger.take_events)
    result = totals.finish("events", "give each event its own `event_id`")
    if result.unmatched:
        warn(
            f"{result.unmatched:,} of {len(events):,} events match no prediction yet; they count if"
            " it arrives later, but check the request IDs"
        )
    if result.duplicate and not has_ids:
        warn(
            f"{result.duplicate:,} of {len(events):,} events were already stored, and count once;"
            " if they are new events of the same requests, pass `event_id`"
        )
    return result
