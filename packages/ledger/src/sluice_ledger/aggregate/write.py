"""Writes the counts of one commit to the tables that both databases have.

A corrected label changes the counts under the sequence number at which they became complete. A gate
whose cursor is past that number sees no change, and any other gate sees the corrected label.
"""
# ruff: noqa: S608 - all statements are built from constants

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, ClassVar

from sluice_ledger.aggregate.commit_rows import (
    CORRECTED,
    CohortKey,
    CommitRows,
    LedgerPosition,
    PairChange,
    PairOfErrors,
    RevisionPair,
    RowKey,
    SegmentRows,
)
from sluice_ledger.aggregate.pair_chunks import pack_chunks
from sluice_ledger.snapshot import Rows, Values

_WAITING = """
INSERT INTO waiting VALUES (:day, :deployment, :first, :second, :pairs)
ON CONFLICT (deployment, first, second, day) DO UPDATE SET pairs = waiting.pairs + excluded.pairs
"""
_SEGMENT_WAITING = """
INSERT INTO segment_waiting VALUES (:day, :deployment, :revision, :other, :key, :segment, :pairs)
ON CONFLICT (deployment, revision, other, key, segment, day)
DO UPDATE SET pairs = segment_waiting.pairs + excluded.pairs
"""
_REVIEW_LABEL = """
UPDATE review SET label = :label, labelled_by = :by
WHERE request_id = :request_id AND row_index = :row AND deployment = :deployment
"""
_EVENT_SCOPE = "UPDATE event SET deployment = :scope WHERE event_id = :event_id"
_ACTIVITY = """
INSERT INTO activity VALUES (:deployment, :revision, 'label', :last, NULL)
ON CONFLICT (deployment, revision, kind) DO UPDATE SET last = excluded.last
"""
_ARM = "deployment = :deployment AND revision = :revision {on_days}"
_PAIR = "deployment = :deployment AND first = :first AND second = :second {on_days}"
_IN_COMMIT = (
    "{1} AND sequence = (SELECT MIN(sequence) FROM {0} WHERE {1} AND sequence >= :complete)"
)
_CORRECT_ARM = f"UPDATE arm SET wrong = wrong + :change WHERE {_IN_COMMIT.format('arm', _ARM)}"
_CORRECT_PAIR = f"""
UPDATE paired SET worse = worse + :worse, same = same + :same, better = better + :better,
                  both_wrong = both_wrong + :both_wrong,
                  first_errors = CAST(first_errors || CAST(:errors_1 AS {{array}}) AS {{array}}),
                  second_errors = CAST(second_errors || CAST(:errors_2 AS {{array}}) AS {{array}})
WHERE {_IN_COMMIT.format("paired", _PAIR)}
"""
_CORRECT_SEGMENT = f"""
INSERT INTO segment_paired
SELECT {{day}} sequence, deployment, :revision, :other, :key, :segment, :worse, :same, :better,
       :both_wrong, CAST(:errors_1 AS {{array}}), CAST(:errors_2 AS {{array}})
FROM paired WHERE {_IN_COMMIT.format("paired", _PAIR)}
"""


class CountWriter(ABC):
    """Writes counts in a transaction that holds the writer lock."""

    DIALECT: ClassVar[dict[str, str]]
    """The SQL type of a list of errors as `array`, any leading partition column as `day`, and
    a condition on the values of `locate` as `on_days`.
    """

    @abstractmethod
    def execute(self, statement: str, rows: Sequence[Values]) -> None:
        """Run a statement once for each set of values."""

    @abstractmethod
    def insert(self, table: str, rows: Rows) -> None:
        """Append rows that have all columns except the partition's day."""

    @abstractmethod
    def pack(self, errors: list[float]) -> object:
        """Return the stored form of a list of errors."""

    @abstractmethod
    def find_completion(self, key: RowKey, deployment: str, *revisions: str) -> int:
        """Return the last sequence number among a deployment's first label and its predictions."""

    @abstractmethod
    def locate(self, request: str) -> Values:
        """Return the values that limit a statement to the partitions with a request's records."""

    def write_counts(self, commit: CommitRows, now: LedgerPosition) -> None:
        """Write a commit's counts at the position after it. Its records must be written first."""
        self._write_outcomes(commit, now)
        self._write_cohorts(commit, now)
        self._write_segments(commit.segments, now)
        self.write_waiting(commit)
        self._write_corrections(commit)
        self.insert("pair_log", list(pack_chunks(commit, now.tick)))

    def write_events(self, commit: CommitRows) -> None:
        """Insert the new events, and extend the scopes of those that were submitted again."""
        self.insert("event", commit.list_event_rows())
        scopes = [{"event_id": one, "scope": scope} for one, scope in commit.event_scopes.items()]
        self.execute(_EVENT_SCOPE, scopes)

    def write_monitoring(self, commit: CommitRows, now: LedgerPosition) -> None:
        """Label the rows in the review queue, and note which revisions have new labels."""
        labels = [
            {**key._asdict(), "label": one.label if one else None, "by": one.by if one else ""}
            for key, one in commit.review_labels.items()
        ]
        self.execute(_REVIEW_LABEL, labels)
        active = {(one.answer.deployment, one.revision) for one in commit.completions}
        active |= commit.corrected | {(name, by + CORRECTED) for name, by in commit.corrected}
        values = [{"deployment": name, "revision": by, "last": now.last} for name, by in active]
        self.execute(_ACTIVITY, values)

    def write_waiting(self, commit: CommitRows) -> None:
        """Apply the changes to the number of unlabelled pairs, in total and by segment."""
        for statement, changes in (
            (_WAITING, commit.waiting.items()),
            (_SEGMENT_WAITING, commit.segments.waiting.items()),
        ):
            values = [
                {"day": day.isoformat(), **key._asdict(), "pairs": pairs}
                for (key, day), pairs in changes
                if pairs
            ]
            self.execute(statement, values)

    def _write_outcomes(self, commit: CommitRows, now: LedgerPosition) -> None:
        """Write the sums under the commit's last sequence number, as no cursor splits a commit."""
        pairs: dict[RevisionPair, list[int]] = {}
        for (pair, outcome), count in commit.paired.items():
            sums = pairs.setdefault(pair, [0] * len(outcome))
            for column, one in enumerate(outcome):
                sums[column] += count * one
        paired = [
            (now.last, *pair, *counts, *self._pack_pairs(commit.pair_errors.get(pair, ())))
            for pair, counts in pairs.items()
        ]
        self.insert("paired", paired)
        agreed = [
            (now.last, *pair, commit.agreed[pair, True], commit.agreed[pair, False])
            for pair in dict.fromkeys(pair for pair, _ in commit.agreed)
        ]
        self.insert("agreed", agreed)
        arms = _count_wrong(((name, by), wrong, n) for (name, by, wrong), n in commit.arms.items())
        self.insert("arm", [(now.last, *arm, *counts) for arm, counts in arms.items()])
        kpis = [
            (now.last, *kpi, one.count, one.total, one.squares) for kpi, one in commit.kpis.items()
        ]
        self.insert("kpi", kpis)

    def _write_cohorts(self, commit: CommitRows, now: LedgerPosition) -> None:
        cohorts = [
            (number, key.tick, key.deployment, key.revision, commit.cohorts[key], key.seen)
            for number, key in _number_cohorts(commit.cohorts, now.last)
        ]
        self.insert("cohort", cohorts)
        counts = _count_wrong((key, wrong, n) for (key, wrong), n in commit.labelled.items())
        for key in commit.errors:  # a corrected label may change only the error
            counts.setdefault(key, [0, 0])
        labelled = [
            (
                *(number, key.tick, now.tick, key.deployment, key.revision, *counts[key]),
                *(self.pack(commit.errors.get(key, [])), key.seen),
            )
            for number, key in _number_cohorts(counts, now.last)
        ]
        self.insert("labelled", labelled)
        classes = _count_wrong(
            ((*cohort, label), wrong, n) for (cohort, label, wrong), n in commit.classes.items()
        )
        self.insert("labelled_class", [(now.tick, *key, *both) for key, both in classes.items()])
        worth = [
            (now.last, number, answer.tick, now.tick, answer.deployment, *which, *sums, answer.seen)
            for number, ((_, *which), (answer, *sums)) in enumerate(commit.kpi_increases.items())
        ]
        self.insert("worth", worth)

    def _write_segments(self, segments: SegmentRows, now: LedgerPosition) -> None:
        cohorts = [
            (now.tick, *cohort, *tag, one.answers, one.labelled, one.wrong, self.pack(one.errors))
            for (cohort, *tag), one in segments.cohorts.items()
        ]
        self.insert("segment_cohort", cohorts)
        pairs = [
            (now.last, *segment, *one.outcome, *self._pack_pairs(one.errors))
            for segment, one in segments.pairs.items()
        ]
        self.insert("segment_paired", pairs)

    def _write_corrections(self, commit: CommitRows) -> None:
        for arm in commit.arm_changes:
            values = {"deployment": arm.deployment, "revision": arm.revision, "change": arm.change}
            complete = self.find_completion(arm.key, arm.deployment, arm.revision)
            values |= {"complete": complete, **self.locate(arm.key.request_id)}
            self.execute(_CORRECT_ARM.format(**self.DIALECT), [values])
        for change in commit.pair_changes:
            self._correct_pair(_CORRECT_PAIR, change, change.change._asdict(), change.errors)
        for change, segment, total in commit.segments.corrections:
            values = {**segment._asdict(), **total.outcome._asdict()}
            self._correct_pair(_CORRECT_SEGMENT, change, values, total.errors)

    def _correct_pair(
        self, statement: str, change: PairChange, values: Values, errors: Sequence[PairOfErrors]
    ) -> None:
        pair, (first, second) = change.pair, self._pack_pairs(errors)
        complete = self.find_completion(change.key, pair.deployment, pair.first, pair.second)
        more = {"errors_1": first, "errors_2": second, "complete": complete}
        more |= self.locate(change.key.request_id)
        self.execute(statement.format(**self.DIALECT), [{**pair._asdict(), **values, **more}])

    def _pack_pairs(self, errors: Sequence[PairOfErrors]) -> tuple[object, object]:
        return self.pack([one for one, _ in errors]), self.pack([two for _, two in errors])


def _count_wrong(counts: Iterable[tuple[Any, bool, int]]) -> dict[Any, list[int]]:
    """Return the number of labelled and of wrong predictions by key."""
    sums: dict[Any, list[int]] = {}
    for key, is_wrong, count in counts:
        both = sums.setdefault(key, [0, 0])
        both[0] += count
        both[1] += count * is_wrong
    return sums


def _number_cohorts(keys: Iterable[CohortKey], last: int) -> Iterator[tuple[int, CohortKey]]:
    """Give cohorts that differ only in `seen` distinct arrival numbers of this commit.

    The primary keys do not include `seen`. There are enough numbers, because each record takes
    one and changes at most one cohort of a revision.
    """
    used: Counter[tuple[str, str, int]] = Counter()
    for key in keys:
        yield last - used[key[:3]], key
        used[key[:3]] += 1
