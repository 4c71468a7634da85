"""Sums the counts that commits have stored, in the SQL that SQLite and PostgreSQL have in common.

A `limit` is the value that errors are clipped to. Without one, errors are not read.
"""
# ruff: noqa: S608 - all statements are built from constants

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import Any, TypeVar

from sluice_ledger.label_parser import LabelParser, labels_agree, parser_for
from sluice_ledger.pair_spelling import PairSpelling
from sluice_ledger.records import ErrorSums, PairedErrorSums, Target
from sluice_ledger.segments import CohortCounts, PairedCounts, build_segment_key
from sluice_ledger.snapshot import OF_REVISION, OWNED, Rows, Snapshot, StoredErrors, Values
from sluice_ledger.ticks import MAX_NAMED_CLASSES

Counts = TypeVar("Counts")
ByColumn = dict[str, dict[str, Counts]]
_Tag = tuple[str, str]
"""The key and the name of a segment."""
_ZEROS = (0,) * 7
_SETTLED = 500
"""After this many predictions, they show the classes of a revision that has declared none."""


def _sum(*columns: str) -> str:
    return ", ".join(f"COALESCE(SUM({one}), 0)" for one in columns)


def _clip(value: str) -> str:
    return (
        f"CASE WHEN {value} < :lowest THEN :lowest WHEN {value} > :highest THEN :highest"
        f" ELSE {value} END"
    )


_NEW = "sequence > :cursor"
_PAIR = f"{OWNED} AND first = :first AND second = :second"
_TAGGED_PAIR = f"{OWNED} AND revision = :candidate AND other = :stable"
_MATURE = f"{OF_REVISION} AND tick > :cursor AND tick <= :horizon AND seen <= :since"
_ON_TIME = f"{_MATURE} AND known <= tick + :age"
_OUTCOMES = _sum("worse", "same", "better", "both_wrong")
_MATURED = f"SELECT {_sum('answers')} FROM cohort WHERE {_MATURE}"

AGREEMENT = f"SELECT {_sum('same', 'different')} FROM agreed WHERE {_PAIR} AND {_NEW}"
ARM = f"SELECT {_sum('total', 'wrong')} FROM arm WHERE {OF_REVISION} AND {_NEW}"
KPI = f"""
SELECT {_sum("count", "total", "squares")} FROM kpi WHERE {OF_REVISION} AND name = :name AND {_NEW}
"""
WORTH = f"""
SELECT ({_MATURED}), {_sum("later - earlier", "later * later - earlier * earlier")} FROM (
    SELECT {_clip("before")} AS earlier, {_clip("after")} AS later
    FROM worth WHERE {_ON_TIME} AND name = :name
) AS clipped
"""
"""The increments of each prediction's sum telescope, so they add up to its final value."""
ANY_MATURE = f"SELECT 1 FROM cohort WHERE {_MATURE} LIMIT 1"
_PAIRS = f"""
SELECT {_OUTCOMES}, (SELECT {_sum("pairs")} FROM waiting WHERE {_PAIR})
FROM paired WHERE {_PAIR} AND {_NEW}
"""
_COHORT = f"SELECT ({_MATURED}), {_sum('answers', 'wrong')} FROM labelled WHERE {_ON_TIME}"
_USERS = f"{_MATURED} AND seen <> 0"
_HAS_CLASSES = f"""
SELECT CAST(classes AS text) NOT IN ('{{}}', '[]') FROM target WHERE {OF_REVISION}
"""
_TARGET = f"SELECT classes, are_texts FROM target WHERE {OF_REVISION}"
_CLASSES = f"""
SELECT label, {_sum("answers", "wrong")} FROM labelled_class WHERE {_ON_TIME} GROUP BY label
"""


def find_parser(snapshot: Snapshot, values: Values, revision: str) -> LabelParser | None:
    """Return a revision's label parser, or None if it has not declared a target."""
    who = {"deployment": values["deployment"], "revision": revision}
    for stored, are_texts in snapshot.select(_TARGET, who):
        classes = json.loads(stored) if isinstance(stored, str) else stored  # SQLite has no arrays
        return parser_for(Target(**who, classes=tuple(classes), are_texts=bool(are_texts)))
    return None


def find_spelling(
    snapshot: Snapshot, values: Values, keys: tuple[str, str] = ("stable", "candidate")
) -> PairSpelling:
    """Return the common spelling of the two revisions that `values` has under these keys."""
    parsers = {values[key]: find_parser(snapshot, values, values[key]) for key in keys}

    @cache
    def list_classes() -> set[str | None]:
        found = set[str | None]()
        for name, parser in parsers.items():
            who = {"deployment": values["deployment"], "revision": name, "cursor": 0}
            counts = {} if parser else snapshot.count_classes(who)
            is_settled = 1 < len(counts) <= MAX_NAMED_CLASSES and sum(counts.values()) >= _SETTLED
            found.update(counts if is_settled else parser.classes if parser else (None,))
        return found

    return PairSpelling(parsers[values[keys[0]]], parsers[values[keys[1]]], list_classes)


def find_classifiers(snapshot: Snapshot, values: Values, *revisions: str) -> tuple[str, ...]:
    """Return the revisions that are known to predict classes."""
    found = {one: snapshot.select(_HAS_CLASSES, {**values, "revision": one}) for one in revisions}
    return tuple(one for one in revisions if found[one] and found[one][0][0])


def sum_pairs(snapshot: Snapshot, values: Values, limit: float | None = None) -> PairedCounts:
    """Return the counts of all pairs."""
    ((worse, same, better, both_wrong, waiting),) = snapshot.select(_PAIRS, values)
    columns = ("first_errors", "second_errors")
    if values["stable"] != values["first"]:
        worse, better, columns = better, worse, (columns[1], columns[0])
    stored = StoredErrors("paired", f"{_PAIR} AND {_NEW}", columns)
    errors = _sum_errors(snapshot, stored, values, limit) or [_ZEROS]
    return _to_paired_counts((worse, same, better, both_wrong), waiting, errors[0])


def sum_cohort(snapshot: Snapshot, values: Values, limit: float | None = None) -> CohortCounts:
    """Return the counts of all mature predictions."""
    (counts,) = snapshot.select(_COHORT, values)
    stored = StoredErrors("labelled", _ON_TIME, ("errors",))
    errors = _sum_errors(snapshot, stored, values, limit) or [_ZEROS]
    users = 0 if values["users_since"] is None else snapshot.select(_USERS, values)[0][0]
    return replace(_to_cohort_counts(counts, errors[0]), users=int(users))


def sum_cohort_class(snapshot: Snapshot, values: Values) -> tuple[int, int]:
    """Return how many mature predictions have the true class `label`, and how many were wrong."""
    label, parser = values["label"], find_parser(snapshot, values, values["revision"])
    parsers = [parser] if parser and parser.find_class(label) is not None else []
    rows = [
        one for one in snapshot.select(_CLASSES, values) if labels_agree(one[0], label, parsers)
    ]
    return sum(int(one[1]) for one in rows), sum(int(one[2]) for one in rows)


def count_unknown(snapshot: Snapshot, values: Values) -> int:
    """Return how many mature predictions have a true class that `revision` and `other` lack."""
    spelling = find_spelling(snapshot, values, ("revision", "other"))
    rows = snapshot.select(_CLASSES, values)
    return sum(int(n) for label, n, wrong in rows if n == wrong and spelling.is_unknown(label))


def sum_pair_segments(
    snapshot: Snapshot, values: Values, columns: Sequence[str], limit: float | None
) -> ByColumn[PairedCounts]:
    """Return the counts of pairs by column and segment."""
    if not columns:
        return {}
    keys, tagged, values = _select_keys(values["candidate"], columns, values)
    pair = f"{_TAGGED_PAIR} AND {tagged}"
    new = f"{pair} AND {_NEW}"
    outcomes, waiting = (
        _index_by_tag(snapshot.select(f"SELECT key, segment, {one}", values))
        for one in (
            f"{_OUTCOMES} FROM segment_paired WHERE {new} GROUP BY 1, 2",
            f"SUM(pairs) FROM segment_waiting WHERE {pair} GROUP BY 1, 2 HAVING SUM(pairs) > 0",
        )
    )
    stored = StoredErrors("segment_paired", new, ("other_errors", "errors"), ("key", "segment"))
    errors = _index_by_tag(_sum_errors(snapshot, stored, values, limit))
    counts = {
        tag: _to_paired_counts(
            outcomes.get(tag, _ZEROS), waiting.get(tag, _ZEROS)[0], errors.get(tag, _ZEROS)
        )
        for tag in {*outcomes, *waiting}
    }
    return _group_by_column(counts, keys)


def sum_cohort_segments(
    snapshot: Snapshot, values: Values, columns: Sequence[str], limit: float | None
) -> ByColumn[CohortCounts]:
    """Return the counts of mature predictions by column and segment."""
    if not columns:
        return {}
    keys, tagged, values = _select_keys(values["defined_by"], columns, values)
    cohort, totals = f"{_ON_TIME} AND {tagged}", _sum("answers", "labelled", "wrong")
    statement = f"SELECT key, segment, {totals} FROM segment_cohort WHERE {cohort} GROUP BY 1, 2"
    found = _index_by_tag(snapshot.select(statement, values))
    stored = StoredErrors("segment_cohort", cohort, ("errors",), ("key", "segment"))
    errors = _index_by_tag(_sum_errors(snapshot, stored, values, limit))
    counts = {tag: _to_cohort_counts(row, errors.get(tag, _ZEROS)) for tag, row in found.items()}
    return _group_by_column(counts, keys)


def _sum_errors(
    snapshot: Snapshot, errors: StoredErrors, values: Values, limit: float | None
) -> Rows:
    return () if limit is None else snapshot.sum_errors(errors, values, limit)


def _select_keys(
    defined_by: str, columns: Sequence[str], values: Values
) -> tuple[dict[str, str], str, Values]:
    """Return each column's key, the SQL condition for these keys, and the values including them."""
    keys = {column: build_segment_key(defined_by, column) for column in columns}
    named = {f"key_{number}": key for number, key in enumerate(keys.values())}
    return keys, f"key IN ({', '.join(f':{name}' for name in named)})", {**values, **named}


def _index_by_tag(rows: Rows) -> dict[_Tag, Sequence[Any]]:
    return {(key, segment): rest for key, segment, *rest in rows}


def _group_by_column(counts: Mapping[_Tag, Counts], keys: Mapping[str, str]) -> ByColumn[Counts]:
    tags = sorted(counts)
    return {
        column: {segment: counts[found, segment] for found, segment in tags if found == key}
        for column, key in keys.items()
    }


def _to_paired_counts(outcomes: Sequence[Any], waiting: Any, sums: Sequence[Any]) -> PairedCounts:
    worse, same, better, both_wrong = map(int, outcomes[:4])
    return PairedCounts(
        worse=worse,
        same=same,
        better=better,
        both_wrong=both_wrong,
        unlabelled=int(waiting),
        sums=PairedErrorSums(
            stable=_to_error_sums(sums), candidate=_to_error_sums(sums[3:]), products=float(sums[6])
        ),
    )


def _to_cohort_counts(counts: Sequence[Any], sums: Sequence[Any]) -> CohortCounts:
    matured, labelled, wrong = map(int, counts)
    return CohortCounts(matured=matured, labelled=labelled, wrong=wrong, sums=_to_error_sums(sums))


def _to_error_sums(row: Sequence[Any]) -> ErrorSums:
    return ErrorSums(total=float(row[0]), squares=float(row[1]), infinite=int(row[2]))


SKEW_LOG = f"SELECT last, checked FROM served_log WHERE {OF_REVISION}"
_NEW_CHECKS = f"{OF_REVISION} AND checked > :cursor AND sequence > :logged_after"
SKEW_VERDICTS = f"SELECT verdict, COUNT(*) FROM served_row WHERE {_NEW_CHECKS} GROUP BY verdict"
SKEW_NEW_CULPRITS = f"""
SELECT COUNT(DISTINCT culprit) FROM served_row AS new
WHERE {_NEW_CHECKS} AND culprit IS NOT NULL AND NOT EXISTS (
    SELECT 1 FROM served_row WHERE culprit = new.culprit AND checked <= :cursor
      AND {OF_REVISION} AND sequence > :logged_after
)
"""
SKEW_WAITING = f"""
SELECT COUNT(*), MIN(arrived) FROM served_row
WHERE {OF_REVISION} AND checked IS NULL AND sequence > :logged_after
"""
SKEW_DOCUMENTS = f"""
SELECT kind, CASE WHEN kind = 'skew-problem' THEN body ELSE '' END FROM document
WHERE kind IN ('views', 'skew-problem') AND {OWNED} AND name = :revision
"""
