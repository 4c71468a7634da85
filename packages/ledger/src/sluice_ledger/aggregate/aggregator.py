"""Computes what a commit writes from the new and the stored records, without database access.

Duplicates are dropped here and distinguished from conflicts. `Tally` counts what is accepted.
"""

import zlib
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache, partial

from sluice_ledger.aggregate.commit_rows import (
    CohortKey,
    Conflict,
    ExistingRows,
    KpiEventValue,
    LabelKey,
    LedgerPosition,
    NewBlock,
    RowKey,
    UnmatchedLabel,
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
from sluice_ledger.records import SHARED, KpiEvent, Label, Prediction
from sluice_ledger.scopes import (
    UNASSIGNED,
    choose_scope,
    covers,
    extend_scope,
    refuse_ambiguous,
    strip_namespace,
)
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
        self.unmatched = Counter[UnmatchedLabel]()
        """The new labels without a prediction, minus those that have got their first one."""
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
        answers = self._existing.answers.get(key, {})
        if kept := answers.get(one.revision):
            refused = Conflict(
                "prediction", key, one.revision, kept.prediction, one.prediction, one.at
            )
            return self._compare(refused)
        if key in self._existing.labels and not self._existing.select_answers(key, one.deployment):
            self._meet_early_labels(key, one)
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

    def _meet_early_labels(self, key: RowKey, first: Prediction) -> None:
        """Give a deployment's first prediction of a row the label that has waited for it."""
        labels, own = self._existing.labels[key], first.deployment
        is_first = not self._existing.answers.get(key)
        scopes = (own, strip_namespace(own), UNASSIGNED, *[SHARED] * is_first)
        if not (early := [one for one in dict.fromkeys(scopes) if one in labels]):
            return
        self.unmatched[UnmatchedLabel(self._namespace, key.request_id, early[0])] -= 1
        for scope in early:
            is_superseded = scope not in {own, SHARED} and own in labels
            # An unsampled prediction of another deployment may have been the first.
            is_ambiguous = scope == UNASSIGNED and own in self._existing.hidden_users
            if (
                is_superseded
                or is_ambiguous
                or is_impossible(labels[scope], (own, first.revision), self._existing.parsers)
            ):
                self._drop_label(key, scope, first)
            elif scope not in {own, SHARED}:
                labels[own] = labels.pop(scope)
                self.rows.assigned[LabelKey(*key, scope)] = own

    def _drop_label(self, key: RowKey, scope: str, first: Prediction) -> None:
        """Delete an early label, and record it as a conflict unless an equal one remains."""
        label = self._existing.labels[key].pop(scope)
        self.rows.dropped[LabelKey(*key, scope)] = self._tally.last
        if (kept := self._existing.find_label(key, first.deployment)) is None:
            self._update_reviews(key, SHARED if scope == SHARED else first.deployment, None)
        if kept != label:
            self.rows.unread_conflicts.append(
                Conflict("label", key, "", kept or "", label, first.at)
            )

    def _add_label(self, one: Label, index: int) -> str:
        if self._is_erased(one):
            return "erased"
        key = build_key((one.request_id, one.row))
        users, stored = self._existing.list_users(key), self._existing.labels.get(key, {})
        hidden = {other for user in users for other in self._existing.hidden_users.get(user, ())}
        if (scope := choose_scope(one, users | hidden, stored)) is None:
            if all(self._is_known(key, user, one) for user in users):
                return "known"
            self._refused.append(refuse_ambiguous(one, index, users, hidden - users))
            return "refused"
        if refusal := self._check_label(key, scope, one, index):
            self._refused.append(refusal)
            return "refused"
        return self._apply_in_scope(key, scope, one)

    def _apply_in_scope(self, key: RowKey, scope: str, one: Label) -> str:
        stored = self._existing.labels.get(key, {})
        if scope == UNASSIGNED and any(self._is_known(key, other, one) for other in stored):
            return "known"
        # A shared label must agree with the own labels of the deployments, or correct them.
        fates = {
            self._apply_label(key, own, one)
            for own in [*stored] * (scope == SHARED)
            if own != SHARED
        }
        if "contradicting" in fates:
            return "contradicting"
        fate = self._apply_label(key, scope, one)
        return "corrected" if "corrected" in fates else fate

    def _check_label(self, key: RowKey, scope: str, one: Label, index: int) -> Refusal | None:
        answered_by = self._list_judged(key, scope)
        parsers = list(map(self._existing.parsers.get, answered_by))
        is_required = self._answered_only and not self._is_recorded(key, scope)
        refusal = find_refusal(one, index, parsers, answered_only=is_required)
        return (
            refusal
            if refusal and not any(self._is_lacked(one.label, by) for by in answered_by)
            else None
        )

    def _apply_label(self, key: RowKey, scope: str, one: Label) -> str:
        place, answered_by = LabelKey(*key, scope), self._list_judged(key, scope)
        is_drawn = bool(one.by) and place in self._existing.drawn
        kept = self._existing.drawn[place] if is_drawn else self._existing.find_label(key, scope)
        if self._agree(kept, one.label, answered_by):
            return "known"
        if kept is not None and not one.correction:
            self.rows.conflicts.append(Conflict("label", key, "", kept, one.label, one.at))
            return "contradicting"
        number, one = self._next_number(), _set_scope(one, scope)
        if is_drawn:  # see `rollout_reviews`
            self._existing.drawn[place], self.rows.review_labels[place] = one.label, one
            return "new" if kept is None else "corrected"
        if scope not in self._existing.labels.get(key, ()):
            self.rows.labels.append((number, one))
        self._update_reviews(key, scope, one)
        if kept is not None:
            self.rows.corrections.append(one)
            self._tally.count_correction(key, scope, one.label)
            return "corrected"
        self._tally.count_label(key, scope, one.label)
        if not (answered_by or self._is_recorded(key, scope)):
            self._unanswered += 1
            self.unmatched[UnmatchedLabel(self._namespace, key.request_id, scope)] += 1
        self._unpredicted.check(one.label, answered_by)
        return "new"

    def _list_judged(self, key: RowKey, scope: str) -> list[tuple[str, str]]:
        """Return the deployment and revision of each prediction that a scope covers."""
        answers = self._existing.answers.get(key, {}).items()
        return [(one.deployment, by) for by, one in answers if scope in {SHARED, one.deployment}]

    def _is_recorded(self, key: RowKey, scope: str) -> bool:
        return any(covers(scope, owner) for _, owner in self._existing.recorded.get(key, ()))

    def _is_known(self, key: RowKey, scope: str, one: Label) -> bool:
        kept = self._existing.find_label(key, scope)
        return self._agree(kept, one.label, self._list_judged(key, scope))

    def _agree(self, kept: str | None, label: str, by: Sequence[tuple[str, str]]) -> bool:
        return kept is not None and labels_agree(
            kept, label, [*map(self._existing.parsers.get, by)]
        )

    def _update_reviews(self, key: RowKey, scope: str, label: Label | None) -> None:
        for deployment in self._existing.reviewed.get(key, ()):
            place = LabelKey(*key, deployment)
            if (
                self._existing.is_in_scope(key, scope, deployment)
                and place not in self._existing.drawn
            ):
                self.rows.review_labels[place] = label

    def _expect_labels(self) -> UnpredictedLabels:
        words = self._existing.words
        return UnpredictedLabels(
            parsers=self._existing.parsers, find_words=lambda by: words.get(by, ())
        )

    def _add_event(self, one: KpiEvent) -> str:
        if self._is_erased(one):
            return "erased"
        new = KpiEventValue(
            RowKey(one.request_id, one.row), one.name, float(one.value), one.deployment or SHARED
        )
        if kept := self._existing.events.get(one.event_id):
            texts = _format_event(kept), _format_event(new)
            if self._compare(Conflict("event", new.key, one.event_id, *texts, one.at)) != "known":
                return "contradicting"
            if (scope := extend_scope(kept.deployment, new.deployment)) == kept.deployment:
                return "known"
            self._next_number()
            self.rows.event_scopes[one.event_id] = scope
            self._existing.events[one.event_id] = extended = kept._replace(deployment=scope)
            self._tally.extend_event(kept, extended)
        else:
            self.rows.events.append((self._next_number(), one))
            self._existing.events[one.event_id] = new
            self._tally.count_event(new)
        answers = self._existing.answers.get(new.key, {}).values()
        self._unanswered += not any(covers(new.deployment, own.deployment) for own in answers)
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


def _set_scope(one: Label, scope: str) -> Label:
    return one if one.deployment == scope else replace(one, deployment=scope)


def _to_contradiction(one: Conflict) -> Contradiction:
    return Contradiction(
        request_id=one.key.request_id, row=one.key.row, kept=one.kept, refused=one.refused
    )


def _format_event(event: KpiEventValue) -> str:
    """Describe an event. SQLite stores -0.0 as 0.0, so both must read the same."""
    return f"{event.key.request_id}[{event.key.row}] {event.name}={event.value + 0.0!r}"
