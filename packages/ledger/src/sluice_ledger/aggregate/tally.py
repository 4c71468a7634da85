"""Counts every statistic that gates query exactly once, when its last part arrives.

The parts are a prediction and its label, a pair and its label, or an event and the prediction that
it followed.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date
from functools import lru_cache
from itertools import chain, combinations
from math import fsum
from operator import add

from sluice_ledger.aggregate.commit_rows import (
    AccuracyChange,
    Answer,
    CohortKey,
    CohortSum,
    CommitRows,
    Completion,
    ExistingRows,
    KpiEventValue,
    KpiIncrease,
    KpiKey,
    Outcome,
    PairChange,
    PairOfErrors,
    PairSegment,
    PairSum,
    RevisionPair,
    RowKey,
    SegmentRows,
    ValueSum,
    build_cohort,
)
from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.label_parser import LabelParser, is_right, is_unknown_class
from sluice_ledger.scopes import covers
from sluice_ledger.score import compute_absolute_error

_OUTCOMES = {
    (False, False): Outcome(same=1),
    (False, True): Outcome(worse=1),
    (True, False): Outcome(better=1),
    (True, True): Outcome(same=1, both_wrong=1),
}
"""The outcome of a pair, by whether its first and its second revision were wrong."""

Pair = Mapping[str, Answer]
"""Two predictions for one row, by revision."""


@dataclass(slots=True)
class Tally:
    """Counts accepted records in `rows`, and adds them to `existing`."""

    existing: ExistingRows
    last: int
    """Sequence number of the record that is being counted."""
    log_start: int
    """See `LedgerPosition.log_start`."""
    rows: CommitRows = field(default_factory=CommitRows)

    def count_prediction(self, key: RowKey, revision: str, new: Answer) -> None:
        """Count a prediction that the row does not have yet."""
        if not new.mirrored:
            self.rows.cohorts[_identify_cohort(revision, new)] += 1
            for total in _find_cohort_sums(self.rows.segments, revision, new):
                total.answers += 1
        answers = self.existing.answers.setdefault(key, {})
        for other, old in answers.items():
            if old.deployment == new.deployment:
                pair = _build_pair(new.deployment, other, revision)
                label = self.existing.find_label(key, new.deployment)
                self._count_pair(pair, {other: old, revision: new}, label)
        if key in self.existing.labels or key in self.existing.events_about:
            self.join_prediction(key, revision, new)
        answers[revision] = new

    def count_unjoined(self, cohort: CohortKey, block: PredictionBlock, part: slice) -> None:
        """Count served rows of a block that no other record refers to."""
        self.rows.cohorts[cohort] += len(block.rows[part])
        for key, names in block.segments.items() if block.segments else ():
            for name, count in Counter(names[part]).items():
                tag = cohort, key, name
                self.rows.segments.cohorts.setdefault(tag, CohortSum()).answers += count

    def count_served(self, cohort: CohortKey, tags: Iterable[tuple[str, str]], count: int) -> None:
        """Count served predictions with the same segments that no other record refers to."""
        self.rows.cohorts[cohort] += count
        for key, name in tags:
            self.rows.segments.cohorts.setdefault((cohort, key, name), CohortSum()).answers += count

    def join_prediction(self, key: RowKey, revision: str, new: Answer) -> None:
        """Count a new prediction with the label and the events that arrived before it."""
        label = self.existing.find_label(key, new.deployment)
        if label is not None:
            self._count_labelled(key, revision, new, label)
            for other, old in self.existing.answers.get(key, {}).items():
                if old.deployment == new.deployment:
                    pair = _build_pair(new.deployment, other, revision)
                    two = {other: old, revision: new}
                    self._count_labelled_pair(pair, two, label, self._outcome(pair, two, label))
        for event in self.existing.events_about.get(key, ()):
            self._join_event(revision, new, event, is_new=True)

    def count_label(self, key: RowKey, scope: str, label: str) -> None:
        """Count the first label that the deployments in a scope have for a row."""
        self.existing.labels.setdefault(key, {})[scope] = label
        answers = self.existing.select_answers(key, scope)
        wrong = {by: self._count_labelled(key, by, one, label) for by, one in answers.items()}
        for two in find_pairs(answers) if len(answers) > 1 else ():
            pair, day = identify_pair(two)
            self.rows.waiting[pair, day] -= 1
            if two[pair.first].segments or two[pair.second].segments:
                add_waiting(self.rows.segments, two, day, -1)
            self._log_label(pair, two, None, label)
            outcome = _OUTCOMES[wrong[pair.first], wrong[pair.second]]
            self._count_labelled_pair(pair, two, label, outcome)

    def count_correction(self, key: RowKey, scope: str, label: str) -> None:
        """Apply a corrected label to the counts, under their original sequence number."""
        before = self.existing.find_label(key, scope)
        assert before is not None
        self.existing.labels[key][scope] = label
        answers = self.existing.select_answers(key, scope)
        for revision, answer in answers.items():
            self._correct_error(revision, answer, before, label)
            was, is_wrong = (self._is_wrong(revision, answer, one) for one in (before, label))
            parser = self.find_parser(revision, answer)
            if not answer.mirrored and self._is_counted_by_class(answer, parser):
                self.rows.classes[_identify_cohort(revision, answer), before, was] -= 1
                self.rows.classes[_identify_cohort(revision, answer), label, is_wrong] += 1
            if not answer.mirrored:
                self.rows.corrected.add((answer.deployment, revision))
                self._count_in_segments(revision, answer, before, -1, is_wrong=was)
                self._count_in_segments(revision, answer, label, 1, is_wrong=is_wrong)
            if was == is_wrong:
                continue
            self.rows.arm_changes.append(
                AccuracyChange(key, answer.deployment, revision, is_wrong - was)
            )
            if not answer.mirrored:
                cohort = _identify_cohort(revision, answer)
                self.rows.labelled[cohort, was] -= 1
                self.rows.labelled[cohort, is_wrong] += 1
        self._correct_pairs(key, answers, before, label)

    def _correct_pairs(
        self, key: RowKey, answers: dict[str, Answer], before: str, label: str
    ) -> None:
        for two in find_pairs(answers):
            pair, _ = identify_pair(two)
            self._log_label(pair, two, before, label)
            old, new = (self._outcome(pair, two, one) for one in (before, label))
            gone, errors = (self._pair_errors(pair, two, one) for one in (before, label))
            if (old, gone) != (new, errors):
                change = Outcome(*(b - a for a, b in zip(old, new, strict=True)))
                cancelled = tuple((-first, -second) for first, second in gone)
                self.rows.pair_changes.append(PairChange(key, pair, change, cancelled + errors))
                correct_pair(self.rows.segments, two, self.rows.pair_changes[-1])

    def count_event(self, event: KpiEventValue) -> None:
        """Count a new event."""
        self.existing.events_about.setdefault(event.key, []).append(event)
        for revision, answer in self.existing.answers.get(event.key, {}).items():
            self._join_event(revision, answer, event)

    def extend_event(self, old: KpiEventValue, new: KpiEventValue) -> None:
        """Count a stored event for the deployments that its new scope adds."""
        events = self.existing.events_about[old.key]
        events.remove(old)
        events.append(new)  # `_join_event` expects it last
        for revision, answer in self.existing.answers.get(old.key, {}).items():
            if not covers(old.deployment, answer.deployment):
                self._join_event(revision, answer, new)

    def find_parser(self, revision: str, answer: Answer) -> LabelParser | None:
        """Return the label parser of a prediction, if its revision has declared a target."""
        return self.existing.parsers.get((answer.deployment, revision))

    def _correct_error(self, revision: str, answer: Answer, before: str, label: str) -> None:
        """Cancel the old label's error with a negative entry, and add the new label's error."""
        if not answer.mirrored and self._has_error(revision, answer):
            self._count_error(revision, answer, -compute_absolute_error(answer.prediction, before))
            self._count_error(revision, answer, compute_absolute_error(answer.prediction, label))

    def _count_error(self, revision: str, answer: Answer, error: float) -> None:
        self.rows.errors.setdefault(_identify_cohort(revision, answer), []).append(error)
        for total in _find_cohort_sums(self.rows.segments, revision, answer):
            total.errors.append(error)

    def _count_labelled(self, key: RowKey, revision: str, answer: Answer, label: str) -> bool:
        """Count a prediction with its label, and return whether it was wrong."""
        rows, parser = self.rows, self.find_parser(revision, answer)
        is_wrong = not is_right(answer.prediction, label, parser)
        rows.arms[answer.deployment, revision, is_wrong] += 1
        if answer.mirrored:
            return is_wrong
        rows.completions.append(Completion(self.last, key, revision, answer, label))
        cohort = _identify_cohort(revision, answer)
        rows.labelled[cohort, is_wrong] += 1
        if self._is_counted_by_class(answer, parser):
            rows.classes[cohort, label, is_wrong] += 1
        if answer.segments:
            self._count_in_segments(revision, answer, label, 1, is_wrong=is_wrong)
        if _is_numeric(parser):
            self._count_error(revision, answer, compute_absolute_error(answer.prediction, label))
        return is_wrong

    def _count_in_segments(
        self, revision: str, answer: Answer, label: str, sign: int, *, is_wrong: bool
    ) -> None:
        """Segments have no counts by class, so they leave out the classes that no revision has."""
        others = (one for by, one in self.existing.parsers.items() if by[0] == answer.deployment)
        if is_wrong and is_unknown_class(
            label, chain([self.find_parser(revision, answer)], others)
        ):
            return
        for total in _find_cohort_sums(self.rows.segments, revision, answer):
            total.labelled += sign
            total.wrong += sign * is_wrong

    def _count_labelled_pair(
        self, pair: RevisionPair, two: dict[str, Answer], label: str, outcome: Outcome
    ) -> None:
        self.rows.paired[pair, outcome] += 1
        if errors := self._pair_errors(pair, two, label):
            self.rows.pair_errors.setdefault(pair, []).extend(errors)
        if two[pair.first].segments or two[pair.second].segments:
            add_pair(self.rows.segments, two, outcome, errors)

    def _count_pair(self, pair: RevisionPair, two: dict[str, Answer], label: str | None) -> None:
        rows, first, second = self.rows, two[pair.first], two[pair.second]
        rows.agreed[pair, first.prediction == second.prediction] += 1
        rows.pair_log[pair].append((self.last, first, second, None, label))
        if label is None:
            day = min(first.day, second.day)
            rows.waiting[pair, day] += 1
            if first.segments or second.segments:
                add_waiting(rows.segments, two, day, 1)

    def _log_label(
        self, pair: RevisionPair, two: dict[str, Answer], before: str | None, label: str
    ) -> None:
        first, second = two[pair.first], two[pair.second]
        if first.sequence > self.log_start or second.sequence > self.log_start:
            self.rows.pair_log[pair].append((self.last, first, second, before, label))

    def _is_counted_by_class(self, answer: Answer, parser: LabelParser | None) -> bool:
        return answer.sequence > self.log_start and (parser is None or bool(parser.classes))

    def _join_event(
        self, revision: str, answer: Answer, event: KpiEventValue, *, is_new: bool = False
    ) -> None:
        """Count an event unless the prediction was mirrored. A new prediction starts at 0."""
        if answer.mirrored or not covers(event.deployment, answer.deployment):
            return
        figure = KpiKey(answer.deployment, revision, event.name)
        self.rows.kpis.setdefault(figure, ValueSum()).add(event.value)
        values = [
            one.value
            for one in self.existing.events_about[event.key]
            if one.name == event.name and covers(one.deployment, answer.deployment)
        ]
        place = (event.key, revision, event.name)
        before = 0.0 if is_new else fsum(values[:-1])
        rise = self.rows.kpi_increases.get(place) or KpiIncrease(answer, before, before)
        self.rows.kpi_increases[place] = rise._replace(after=fsum(values))

    def _is_wrong(self, revision: str, answer: Answer, label: str) -> bool:
        return not is_right(answer.prediction, label, self.find_parser(revision, answer))

    def _outcome(self, pair: RevisionPair, two: dict[str, Answer], label: str) -> Outcome:
        fault = self._is_wrong(pair.first, two[pair.first], label)
        wrong = self._is_wrong(pair.second, two[pair.second], label)
        return _OUTCOMES[fault, wrong]

    def _has_error(self, revision: str, answer: Answer) -> bool:
        return _is_numeric(self.find_parser(revision, answer))

    def _pair_errors(
        self, pair: RevisionPair, two: dict[str, Answer], label: str
    ) -> tuple[PairOfErrors, ...]:
        """Return one pair of errors, or nothing if either revision predicts classes."""
        first, second = two[pair.first], two[pair.second]
        if not (self._has_error(pair.first, first) and self._has_error(pair.second, second)):
            return ()
        error = compute_absolute_error(first.prediction, label)
        return ((error, compute_absolute_error(second.prediction, label)),)


def _is_numeric(parser: LabelParser | None) -> bool:
    """Return whether predictions are numeric, which is assumed if no classes are declared."""
    return parser is None or not parser.classes


def find_pairs(answers: dict[str, Answer]) -> Iterator[dict[str, Answer]]:
    """Yield every pair of predictions for a row that belong to the same deployment."""
    for one, two in combinations(answers, 2):
        if answers[one].deployment == answers[two].deployment:
            yield {one: answers[one], two: answers[two]}


def identify_pair(two: dict[str, Answer]) -> tuple[RevisionPair, date]:
    """Return the pair's revisions, and the day that determines when the pair expires."""
    (first, one), (second, other) = two.items()
    return _build_pair(one.deployment, first, second), min(one.day, other.day)


@lru_cache(maxsize=1024)
def _build_pair(deployment: str, *revisions: str) -> RevisionPair:
    return RevisionPair(deployment, *sorted(revisions))


def _identify_cohort(revision: str, answer: Answer) -> CohortKey:
    """Return the cohort of a prediction."""
    return build_cohort((answer.deployment, revision, answer.tick, answer.seen))


def _find_cohort_sums(rows: SegmentRows, revision: str, answer: Answer) -> list[CohortSum]:
    """Return the sums of each segment of a prediction, for the caller to add to."""
    if not answer.segments:
        return []
    cohort = _identify_cohort(revision, answer)
    return [rows.cohorts.setdefault((cohort, *tag), CohortSum()) for tag in answer.segments.items()]


def add_waiting(rows: SegmentRows, two: Pair, day: date, change: int) -> None:
    """Change the number of unlabelled pairs in each segment of a pair."""
    for segment in _list_segments(two):
        rows.waiting[segment, day] += change


def add_pair(
    rows: SegmentRows, two: Pair, outcome: Outcome, errors: Sequence[PairOfErrors]
) -> None:
    """Count a labelled pair. `outcome` and `errors` are ordered by revision name."""
    for segment in _list_segments(two):
        new, total = _orient(segment, outcome, errors), rows.pairs.setdefault(segment, PairSum())
        total.outcome = Outcome(*map(add, total.outcome, new.outcome))
        total.errors += new.errors


def correct_pair(rows: SegmentRows, two: Pair, change: PairChange) -> None:
    """Apply a corrected label to each segment of a pair."""
    for segment in _list_segments(two):
        rows.corrections.append((change, segment, _orient(segment, change.change, change.errors)))


def _list_segments(two: Pair) -> Sequence[PairSegment]:
    (first, one), (second, other) = two.items()
    if not (one.segments or other.segments):
        return ()
    return [
        PairSegment(answer.deployment, revision, partner, *tag)
        for revision, partner, answer in ((first, second, one), (second, first, other))
        for tag in (answer.segments or {}).items()
    ]


def _orient(segment: PairSegment, outcome: Outcome, errors: Sequence[PairOfErrors]) -> PairSum:
    if segment.other < segment.revision:
        return PairSum(outcome, list(errors))
    swapped = outcome._replace(worse=outcome.better, better=outcome.worse)
    return PairSum(swapped, [(second, first) for first, second in errors])
