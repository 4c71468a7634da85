"""Computes what a commit writes from the new and the stored records, without database access.

Duplicates are dropped here and distinguished from conflicts. `Tally` counts what is accepted.
"""

import zlib
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cache, partial

from sluice_ledger.aggregate.commit_rows import (
    CohortKey,
    Conflict,
    ExistingRows,
    KpiEventValue,
    LedgerPosition,
    NewBlock,
    RowKey,
    build_answer,
    build_key,
)
from sluice_ledger.aggregate.tally import Tally
from sluice_ledger.batch import (
    ALL_ROWS,
    MAX_REPORTED,
    BatchResult,
    Contradiction,
    RecordBatch,
    UnpredictedLabels,
    find_refusal,
)
from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.errors import Refusal
from sluice_ledger.label_parser import is_impossible, is_lacked_class, labels_agree
from sluice_ledger.pair_log import USER_BUCKETS
from sluice_ledger.records import KpiEvent, Label, Prediction
from sluice_ledger.ticks import NEW_USER


class Aggregator:
    """Processes batches in order and collects the rows to write in `rows`."""

    def __init__(
        self, existing: ExistingRows, position: LedgerPosition, batches: Sequence[RecordBatch] = ()
    ) -> None:
        """Take all `batches` of the commit to find the predictions that need no join."""
        self._unjoined = _find_unjoined(existing, batches)
        self._tally = Tally(existing, position.last, position.log_start)
        self.rows = self._tally.rows
        self.early_labels: Counter[str] = Counter()
        """By namespace, the labels that were stored before their first prediction."""
        self._namespace = ""
        self._existing = existing
        self._position = position
        self._is_lacked = cache(partial(is_lacked_class, parsers=existing.parsers))
        self._unanswered = 0
        self._refused: list[Refusal] = []
        self._unpredicted = self._expect_labels()
        self._answered_only = False
        self._uncounted: list[tuple[str, str, int, tuple[tuple[str, str], ...]]] = []
        """The deployment, revision, `seen` and segments of served, unjoined predictions."""

    @property
    def position(self) -> LedgerPosition:
        """The ledger's position after the records processed so far."""
        return self._position._replace(last=self._tally.last)

    def add_batch(self, batch: RecordBatch) -> BatchResult:
        """Process all records of one batch and return the outcome."""
        self._unanswered, self._refused = 0, []
        self._unpredicted = self._expect_labels()
        self._answered_only, self._namespace = batch.answered_only, batch.namespace
        before = len(self.rows.conflicts)
        fates = Counter(self._add_records(batch))
        self._count_unjoined()
        del fates["refused"]
        contradictions = self.rows.conflicts[before : before + MAX_REPORTED]
        return BatchResult(
            **fates,
            unanswered=self._unanswered,
            contradictions=tuple(map(_to_contradiction, contradictions)),
            unpredicted=tuple(self._unpredicted.found),
            refused=tuple(self._refused),
        )

    def add_unjoined(self, block: PredictionBlock) -> None:
        """Process a block at once. No stored or new record may refer to any of its rows."""
        seen, later = self._note_visit(block), self._note_visit(block)
        self.rows.blocks.append(NewBlock(self._tally.last + 1, block, seen, later))
        self._tally.last += len(block.predictions)
        if block.mirrored:
            return
        cohort = CohortKey(block.deployment, block.revision, self._position.tick, seen)
        if seen == later or len(block.predictions) == 1:
            self._tally.count_unjoined(cohort, block, slice(None))
        else:
            self._tally.count_unjoined(cohort, block, slice(1))
            self._tally.count_unjoined(cohort._replace(seen=later), block, slice(1, None))

    def _add_records(self, batch: RecordBatch) -> Iterator[str]:
        for one in batch.predictions:
            is_unjoined = one.request_id in self._unjoined
            yield self._add_unjoined(one) if is_unjoined else self._add_prediction(one)
        for index, label in enumerate(batch.labels):
            yield self._add_label(label, index)
        for event in batch.events:
            yield self._add_event(event)

    def _add_unjoined(self, one: Prediction) -> str:
        """Accept the only record of its request, which is several times faster than a join."""
        seen = self._accept(one)
        if not one.mirrored:
            tags = tuple(one.segments.items()) if one.segments else ()
            self._uncounted.append((one.deployment, one.revision, seen, tags))
        return "new"

    def _count_unjoined(self) -> None:
        for (deployment, revision, seen, tags), count in Counter(self._uncounted).items():
            cohort = CohortKey(deployment, revision, self._position.tick, seen)
            self._tally.count_served(cohort, tags, count)
        self._uncounted.clear()

    def _accept(self, one: Prediction) -> int:
        """Number a new prediction, and return its `Answer.seen`."""
        self._tally.last = number = self._tally.last + 1
        self.rows.predictions.append((number, one))
        seen = self._note_visit(one) if one.subject else 0
        if seen:
            self.rows.seen[number] = seen
        if self._existing.words:
            self._existing.words.get((one.deployment, one.revision), set()).add(one.prediction)
        return seen

    def _add_prediction(self, one: Prediction) -> str:
        if self._is_erased(one):
            return "erased"
        key = build_key((one.request_id, one.row))
        answers = self._existing.answers.get(key)
        if not answers:
            if key in self._existing.labels:
                self.early_labels[self._namespace] += 1
            self._drop_impossible_label(key, one)
        elif kept := answers.get(one.revision):
            refused = Conflict(
                "prediction", key, one.revision, kept.prediction, one.prediction, one.at
            )
            return self._compare(refused)
        seen = self._accept(one)
        day, tick = self._position.day, self._position.tick
        arrived = (one.deployment, one.prediction, one.mirrored, day, tick)
        new = build_answer((*arrived, one.confidence, one.at, seen, self._tally.last, one.segments))
        self._tally.count_prediction(key, one.revision, new)
        return "new"

    def _note_visit(self, one: Prediction | PredictionBlock) -> int:
        """Return `Answer.seen` of a prediction, and record its user."""
        if not one.subject:
            return 0
        if one.mirrored:
            return zlib.crc32(one.subject.encode(errors="replace")) % USER_BUCKETS + 1
        key = self._existing.users[one.subject], one.deployment
        seen = self._existing.visits.get(key, NEW_USER)
        if seen != self._position.tick:
            self._existing.visits[key] = self._position.tick
            self.rows.visits.add(key)
        return seen

    def _drop_impossible_label(self, key: RowKey, first: Prediction) -> None:
        """Record a label as a conflict if it arrived before its prediction and proves invalid."""
        label = self._existing.labels.get(key)
        by = first.deployment, first.revision
        if label is not None and is_impossible(label, by, self._existing.parsers):
            del self._existing.labels[key]
            self._update_review(key, None)
            self.rows.impossible[key] = self._tally.last
            self.rows.unread_conflicts.append(Conflict("label", key, "", "", label, first.at))

    def _add_label(self, one: Label, index: int) -> str:
        if self._is_erased(one):
            return "erased"
        key = build_key((one.request_id, one.row))
        answers = self._existing.answers.get(key, {})
        answered_by = [(answer.deployment, by) for by, answer in answers.items()]
        parsers = list(map(self._existing.parsers.get, answered_by))
        is_unknown = not answers and key not in self._existing.recorded
        refusal = find_refusal(
            one, index, parsers, answered_only=self._answered_only and is_unknown
        )
        if refusal and not any(self._is_lacked(one.label, by) for by in answered_by):
            self._refused.append(refusal)
            return "refused"
        is_drawn = bool(one.by) and key in self._existing.drawn
        kept = self._existing.drawn[key] if is_drawn else self._existing.labels.get(key)
        if kept is not None and labels_agree(kept, one.label, parsers):
            return "known"
        if kept is not None and not one.correction:
            self.rows.conflicts.append(Conflict("label", key, "", kept, one.label, one.at))
            return "contradicting"
        if is_drawn:  # see `rollout_reviews`
            self._next_number()
            self._existing.drawn[key], self.rows.review_labels[key] = one.label, one
        elif kept is None:
            self.rows.labels.append((self._next_number(), one))
            self._update_review(key, one)
            self._tally.count_label(key, one.label)
            self._unanswered += is_unknown
            self._unpredicted.check(one.label, answered_by)
        else:
            self._next_number()
            self.rows.corrections.append(one)
            self._update_review(key, one)
            self._tally.count_correction(key, one.label)
        return "new" if kept is None else "corrected"

    def _update_review(self, key: RowKey, label: Label | None) -> None:
        if key in self._existing.queued:
            self.rows.review_labels[key] = label

    def _expect_labels(self) -> UnpredictedLabels:
        words = self._existing.words
        return UnpredictedLabels(
            parsers=self._existing.parsers, find_words=lambda by: words.get(by, ())
        )

    def _add_event(self, one: KpiEvent) -> str:
        if self._is_erased(one):
            return "erased"
        new = KpiEventValue(RowKey(one.request_id, one.row), one.name, float(one.value))
        if kept := self._existing.events.get(one.event_id):
            return self._compare(
                Conflict(
                    "event", new.key, one.event_id, _format_event(kept), _format_event(new), one.at
                )
            )
        self._unanswered += not self._existing.answers.get(new.key)
        self.rows.events.append((self._next_number(), one))
        self._existing.events[one.event_id] = new
        self._tally.count_event(new)
        return "new"

    def _compare(self, conflict: Conflict) -> str:
        """Drop a duplicate, or record a differing value as a conflict, and return the outcome."""
        if conflict.kept == conflict.refused:
            return "known"
        self.rows.conflicts.append(conflict)
        return "contradicting"

    def _is_erased(self, one: Prediction | Label | KpiEvent) -> bool:
        rows = self._existing.erased.get(one.request_id, ())
        return ALL_ROWS in rows or one.row in rows

    def _next_number(self) -> int:
        self._tally.last += 1
        return self._tally.last


def _find_unjoined(existing: ExistingRows, batches: Sequence[RecordBatch]) -> set[str]:
    """Return the requests that have one record in the batches, and nothing stored or erased."""
    counts = Counter([one.request_id for batch in batches for one in batch.records])
    single = {request for request, count in counts.items() if count == 1}
    return single - existing.list_requests()


def _to_contradiction(one: Conflict) -> Contradiction:
    return Contradiction(
        request_id=one.key.request_id, row=one.key.row, kept=one.kept, refused=one.refused
    )


def _format_event(event: KpiEventValue) -> str:
    """Describe an event. SQLite stores -0.0 as 0.0, so both must read the same."""
    return f"{event.key.request_id}[{event.key.row}] {event.name}={event.value + 0.0!r}"
