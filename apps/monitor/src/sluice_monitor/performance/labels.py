"""Stores labels, and selects those that are a representative sample of the predictions.

`Delays` detects whether some labels arrive sooner than others, such as cancellations and renewals.
In that case the newest predictions have only the fast labels, and cannot be evaluated yet. A
label's delay is how far its prediction lies behind the newest previously labelled prediction, so
labels that arrive in order have no delay.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_core.api.monitor import Monitor
from sluice_ledger.label_diagnostics import MAX_LABELS
from sluice_ledger.monitoring import LabelledAnswer
from sluice_package.holdout import MAX_CLASSES, Places
from sluice_package.reference import Reference
from sluice_package.shares import Floats
from sluice_package.variation import DAY, HOUR

from sluice_monitor.arrays import Array
from sluice_monitor.performance.arrivals import Arrivals
from sluice_monitor.performance.dependence import Groups
from sluice_monitor.performance.history import MIN_ROWS, ROUNDING, History
from sluice_monitor.performance.plan import Plan, build_plan
from sluice_monitor.performance.scores import (
    EXPECTED,
    OBSERVED,
    ROWS,
    UNREADABLE,
    find_calibration,
    score_answers,
)
from sluice_monitor.performance.skill import choose_split

PAUSE_FACTOR: Final = 3
"""Labels count as stopped after this multiple of their longest gap, and at least one day."""
MISSED_LABELS: Final = 8
"""If this many labels of a class are expected, its absence is not random."""
NEARLY_ALL: Final = 0.9
TOO_FEW_LABELS: Final = "TooFewLabels"
SUBMIT_ADVICE: Final = "Submit labels with `sluice ledger label FILE`."

KINDS: Final = 2 * (MAX_CLASSES + 1)
_MAX_DELAY_LABELS: Final = 100_000
"""The maximum number of labels per kind. Beyond it, earlier labels are down-weighted."""
PROOF_ERRORS: Final = 3.5
MIN_RATIO: Final = 1.15
"""The minimum ratio at which mean delays count as different."""
WAIT_DEVIATIONS: Final = 4
"""Standard deviations to wait beyond the mean delay. This covers 99% of exponential delays, and
exceeds all delays observed while the slow labels are only starting to arrive."""


class Delays(BaseModel):
    """Delays by kind of label."""

    model_config = ConfigDict(frozen=True)

    sums: Array = np.zeros((3, KINDS))
    """The number of labels, the sum of their delays in seconds, and the sum of squares."""
    windows: History = History()
    """By prediction time: all labels and their squared delays, then labels and delays by kind.
    It stays empty if an earlier release has started `sums`."""

    def add(self, kinds: Places, seconds: Floats, times: Floats) -> "Delays":
        """Return the sums updated with more labels, given the times of their predictions."""
        sums = self.sums + [np.bincount(kinds, seconds**power, KINDS) for power in range(3)]
        windows, each = self.windows, np.eye(KINDS)[kinds]
        if len(times) and (len(windows.rows) or not self.sums.any()):
            columns = [np.ones(len(times)), seconds**2, each, each * seconds[:, None]]
            windows = windows.add(times, np.column_stack(columns))
        return Delays(
            sums=sums * (_MAX_DELAY_LABELS / np.maximum(sums[0], _MAX_DELAY_LABELS)),
            windows=windows,
        )

    def compute_wait(self) -> float:
        """Return the seconds until labels of every kind have arrived, or 0 if delays are alike."""
        rows, totals, squares = self.sums[:, self.sums[0] > 0]
        if len(rows) <= 1:
            return 0
        means, others = totals / rows, (totals.sum() - totals) / (rows.sum() - rows)
        variance = max(squares.sum() / rows.sum() - (totals.sum() / rows.sum()) ** 2, 0)
        errors = np.sqrt(variance * (1 / rows + 1 / (rows.sum() - rows)))
        least = np.maximum(PROOF_ERRORS * errors, (MIN_RATIO - 1) * np.minimum(means, others))
        if (np.abs(means - others) <= least).all() or self._is_explained_by_time():
            return 0
        deviations = np.sqrt(np.maximum(squares / rows - means**2, 0))
        return float(np.max(means + WAIT_DEVIATIONS * deviations))

    def _is_explained_by_time(self) -> bool:
        """Return whether labels of predictions from the same time have similar delays.

        Recent predictions have only fast labels so far. After a decay they also have more errors,
        which must not look as if errors were reported sooner.
        """
        if not len(rows := self.windows.rows[:, None]):
            return False
        counts, totals = np.hsplit(self.windows.sums[:, 2:], 2)
        means, pairs = totals.sum(axis=1, keepdims=True) / rows, counts * (1 - counts / rows)
        squares = np.maximum(self.windows.sums[:, [1]] - rows * means**2, 0)
        errors = np.sqrt((pairs * squares / np.maximum(rows - 1, 1)).sum(axis=0))
        least = np.maximum(PROOF_ERRORS * errors, (MIN_RATIO - 1) / 2 * (pairs * means).sum(axis=0))
        return bool((np.abs((totals - counts * means).sum(axis=0)) <= least + ROUNDING).all())


class Gap(NamedTuple):
    """The reason why the labels cannot be evaluated."""

    reason: str
    message: str

    def add_note(self, note: str) -> "Gap":
        """Return the gap with a note appended to its message."""
        return Gap(self.reason, f"{self.message} {note}".strip())


class Sample(NamedTuple):
    """Windows of labels that are representative of all predictions in their time."""

    history: History
    gap: Gap | None = None
    note: str = ""
    """Describes what was excluded or weighted."""
    measures: History = History()
    """The sums of `Plan.score` in the same windows."""
    bias: Gap | None = None
    """Why `measures` cannot be evaluated."""
    has_only_positives: bool = False
    """Whether the labels represent only the class of interest, which is enough for its recall."""


class Labels(BaseModel):
    """The stored label state. The time of the latest prediction serves as the clock."""

    model_config = ConfigDict(frozen=True)

    history: History = History()
    """The columns of `scores` twice: for ordinary rows, then for rows selected for review."""
    batches: History = History()
    """Batch labels and the seconds that they represent, in the same windows as `history`."""
    measures: Array = np.zeros((0, 0))
    """The columns of `Plan.score` twice, like those of `history` and for the same windows."""
    tables: History = History()
    """The columns of `Split.count`, for the rows that were not selected for review."""
    groups: Groups = Groups()
    """The rows that were not selected for review, by user or subject."""
    layout: tuple[str, ...] = ()
    delays: Delays = Delays()
    arrived_at: float = 0
    longest_pause: float = 0
    has_confidences: bool = False
    horizon: float | None = None
    """Once the revision is replaced, the time of the deployment's latest labelled prediction."""
    inherited_wait: float = 0
    """The wait for slow outcomes that earlier revisions needed."""
    repeats: float = 1
    """How many of the latest labelled rows there are for each distinct one."""

    @property
    def count(self) -> int:
        """The number of labels in the history, without those of rows selected for review."""
        return round(float(self.history.rows.sum()))

    @property
    def labelled_until(self) -> float:
        """The time of the latest prediction that has such a label."""
        return float(self.history.ends[self.history.rows > 0].max(initial=0))

    @property
    def wait(self) -> float:
        """The seconds after which labels of every kind have arrived, or 0 if delays are alike."""
        return max(self.delays.compute_wait(), self.inherited_wait)

    def add(
        self, reference: Reference, new: Sequence[LabelledAnswer], arrivals: Arrivals, now: float
    ) -> "Labels":
        """Add labels. `now` is 0 until a prediction has been counted."""
        sums, kinds = score_answers(reference, new)
        times = np.array([one.at for one in new], dtype=np.float64)
        is_fair = np.array([not one.is_selected for one in new])
        arrived_at = max(now, times.max())
        plan = build_plan(reference)
        further = plan.score(new)
        known = self.measures
        if self.layout != plan.layout or len(known) != len(self.history.rows):
            known = np.zeros((len(self.history.rows), 2 * further.shape[1]))
        history = self.history.model_copy(update={"sums": np.hstack([self.history.sums, known])})
        history = history.discard_future(arrived_at) if now else history
        behind = np.maximum(
            history.ends[history.rows > 0].max(initial=self.horizon or 0) - times, 0
        )
        parts = [one * mask[:, None] for one in (sums, further) for mask in (is_fair, ~is_fair)]
        history = history.add(times, np.hstack(parts))
        both, measures = np.hsplit(history.sums, [2 * sums.shape[1]])
        pause = now - self.arrived_at if self.arrived_at else 0
        batches = self.batches.discard_future(arrived_at) if now else self.batches
        paces = arrivals.find_paces(times)
        tables = self.tables.discard_future(arrived_at) if now else self.tables
        if split := choose_split(reference, plan.objective):
            tables = tables.add(
                times, split.count(new) * (is_fair & (sums[:, UNREADABLE] == 0))[:, None]
            )
        return Labels(
            tables=tables,
            groups=self.groups.add(new, sums * is_fair[:, None], now),
            history=history.model_copy(update={"sums": both}),
            measures=measures,
            layout=plan.layout,
            batches=batches.add(times, np.column_stack([paces > 0, paces])),
            delays=self.delays.add(kinds[is_fair], behind[is_fair], times[is_fair]),
            horizon=self.horizon,
            inherited_wait=self.inherited_wait,
            repeats=self.repeats,
            arrived_at=arrived_at,
            longest_pause=max(self.longest_pause, pause),
            has_confidences=self.has_confidences or any(a.confidence is not None for a in new),
        )

    def admit_selected(self, arrivals: Arrivals, spec: Monitor) -> "Labels":
        """Permanently count selected rows as ordinary rows where they represent their batch.

        They do if nearly all of the batch is labelled, or if they make up most of it.
        """
        history = self.history
        if not len(history.rows):
            return self
        fair, selected = np.hsplit(history.sums, 2)
        if not selected.any():
            return self
        chosen, others = (
            arrivals.compute_shares(history, one[:, ROWS]) for one in (selected, fair)
        )
        most = (1 + (spec.review.unsure if spec.review else 0)) / 2
        is_moved = (chosen + others >= NEARLY_ALL) | (chosen > most)
        history = history.model_copy(update={"sums": _admit(history.sums, is_moved)})
        measures = _admit(self.measures, is_moved) if len(self.measures) else self.measures
        return self.model_copy(update={"history": history, "measures": measures})

    def find_doubt(self, now: float) -> Gap | None:
        """Return a gap if labels are mostly copies, or have stopped while predictions continue."""
        latest = min(self.count, MAX_LABELS)
        if latest >= MIN_ROWS > latest / self.repeats:
            return Gap(
                "RepeatedRows",
                f"The latest {latest:,} labels count as {latest / self.repeats:.0f}, because most"
                " of their rows are copies. Submit labels for more distinct rows.",
            )
        pause = now - self.arrived_at
        if not self.arrived_at or pause <= max(PAUSE_FACTOR * self.longest_pause, DAY):
            return None
        return Gap(
            "LabelsStopped", f"No labels have arrived for {format_span(pause)}. {SUBMIT_ADVICE}"
        )

    def select_sample(self, reference: Reference, spec: Monitor, answers: History) -> Sample:
        """Return the sample that can be evaluated, given the prediction counts over time."""
        if not len(self.history.rows):
            return Sample(
                History(), Gap("NoLabels", f"No prediction has a label yet. {SUBMIT_ADVICE}")
            )
        fair, selected = np.hsplit(self.history.sums, 2)
        whole = self.history.model_copy(update={"sums": fair + selected})
        unlabelled = answers.rows.sum() - whole.rows.sum() if len(answers.rows) else np.inf
        random = spec.review.random if spec.review else 0
        weights = _weigh_selected(self.history, selected[:, ROWS], answers, random)
        history = whole.model_copy(update={"sums": fair + weights[:, None] * selected})
        history = history.select(history.rows > 0)
        weighted = _describe_weights(selected[:, ROWS], weights)
        if gap := _check_readable(whole, reference):
            return Sample(History(), gap)
        plan = build_plan(reference)
        if positives := self._select_positives(plan, whole, unlabelled):
            return positives
        if gap := _check_classes(history, reference, unlabelled):
            return Sample(History(), gap.add_note(weighted))
        is_readable = ~_is_unreadable(history.sums, reference)
        history = history.select(is_readable | (history.rows < MISSED_LABELS))
        note = f"{weighted} {_describe_unreadable(whole, reference)}".strip()
        if history.rows.sum() < MIN_ROWS:
            few = _describe_few(history.rows.sum(), selected[:, ROWS].sum())
            return Sample(history, few.add_note(note))
        wait = self.wait if unlabelled > 0 else 0
        sample = (
            _describe_settled(self._select_settled(history), wait, note)
            if wait
            else Sample(history, note=note)
        )
        return sample._replace(measures=self._select_measures(plan, sample.history, weights))

    def _select_settled(self, history: History) -> History:
        return history.select(history.ends <= max(history.ends[0], self.horizon or 0) - self.wait)

    def _select_measures(self, plan: Plan, windows: History, weights: Floats) -> History:
        if not plan.measures or self.layout != plan.layout:
            return History()
        fair, selected = np.hsplit(self.measures, 2)
        sums = self.history.model_copy(update={"sums": fair + weights[:, None] * selected})
        return sums.select(np.isin(sums.starts, windows.starts) & (sums.rows > 0))

    def _select_positives(self, plan: Plan, whole: History, unlabelled: float) -> Sample | None:
        """Return a sample for recall if only the class of interest is reported."""
        recall, weights = plan.recall, np.ones(len(whole.rows))
        if recall is None or unlabelled <= 0:
            return None
        sums = self._select_measures(plan, whole, weights)
        rows, positives = sums.rows.sum(), plan.select(sums, recall).rows.sum()
        is_minority = 2 * recall.rows < plan.measures[0].rows and unlabelled > rows
        expected_others = rows * (1 - recall.rows / plan.measures[0].rows)
        if expected_others < MISSED_LABELS or positives < rows * (NEARLY_ALL if is_minority else 1):
            return None
        settled = self._select_settled(whole)
        gap = Gap(
            "MissingClass",
            f"{positives:,.0f} of {rows:,.0f} labels are of class {recall.subject!r}, so only its"
            " recall can be checked. Submit labels for all classes to check more.",
        )
        measures = self._select_measures(plan, settled, weights)
        return Sample(settled, gap, measures=measures, has_only_positives=True)


def format_span(seconds: float) -> str:
    """Format a duration in the largest unit that it contains at least twice."""
    units = ((DAY, "days"), (HOUR, "hours"), (60, "minutes"))
    size, name = next((one for one in units if seconds >= 2 * one[0]), (1, "seconds"))
    return f"{seconds / size:.0f} {name}"


def _admit(sums: Floats, is_moved: np.ndarray) -> Floats:
    fair, selected = np.hsplit(sums, 2)
    moved = selected * is_moved[:, None]
    return np.hstack([fair + moved, selected - moved])


def _weigh_selected(fair: History, selected: Floats, answers: History, random: float) -> Floats:
    """Weight selected rows to their share of the day's predictions, in each window.

    The `random` share of the predictions is drawn first, and already includes uncertain rows.
    """
    if not selected.any():
        return selected
    days = fair.starts[:, None] // DAY
    answered = (days == answers.starts // DAY) @ answers.rows
    chosen, others = (days == days.T) @ selected, (days == days.T) @ fair.rows
    lacking = np.maximum(1 - random * answered / np.maximum(others, 1), 0)
    due = fair.rows * lacking * chosen / np.maximum(answered - chosen, 1)
    is_whole = (chosen + others >= answered) | (chosen >= NEARLY_ALL * answered)
    weights = np.where(is_whole, 1, np.minimum(due / np.maximum(selected, 1), 1))
    kept: Floats = np.where(answered >= chosen, weights, 0)
    return kept


def _describe_weights(selected: Floats, weights: Floats) -> str:
    rows, counted = round(selected.sum()), round(float(selected @ weights))
    if counted == rows:
        return ""
    return (
        f"Counts are weighted to avoid bias: {rows:,} labels of low-confidence or unusual rows"
        f" count as {counted:,}."
    )


def _describe_settled(settled: History, wait: float, note: str) -> Sample:
    why = (
        "Some outcomes get their labels sooner than others, so predictions are evaluated after"
        f" {format_span(wait)}."
    )
    if settled.rows.sum() < MIN_ROWS:
        return Sample(
            settled, Gap("LabelsIncomplete", f"{why} Too few are that old yet.").add_note(note)
        )
    return Sample(settled, note=f"{note} {why}".strip())


def _is_unreadable(sums: Floats, reference: Reference) -> np.ndarray:
    """A class that the model lacks is an error, unless its share suggests a wrong format."""
    limit = NEARLY_ALL if reference.contract.classes else 1 / 2
    return np.asarray(sums[..., UNREADABLE] > limit * sums[..., ROWS])


def _check_readable(history: History, reference: Reference) -> Gap | None:
    latest = history.select_latest(MIN_ROWS).sums.sum(axis=0)
    if not _is_unreadable(latest, reference):
        return None
    what = (
        "classes of the model"
        if reference.contract.classes
        else "numbers, or their predictions are not"
    )
    return Gap(
        "UnreadableLabels",
        f"{latest[UNREADABLE]:,.0f} of the latest labels are not {what}. Use the same format as"
        f" {reference.contract.target!r} in the training data.",
    )


def _describe_unreadable(history: History, reference: Reference) -> str:
    if not (count := history.sums[:, UNREADABLE].sum()):
        return ""
    if reference.contract.classes:
        return f"Labels that are not a class of the model: {count:,.0f}."
    return f"Rows excluded because the label or prediction is not a number: {count:,.0f}."


def _check_classes(history: History, reference: Reference, unlabelled: float) -> Gap | None:
    """Return a gap if a class has no labels and its rows may still be waiting for them."""
    classes, sums = find_calibration(reference).classes, history.sums.sum(axis=0)
    if not classes or sums[ROWS] < MIN_ROWS or unlabelled <= 0:
        return None
    seen, expected = sums[OBSERVED][1:-1], sums[EXPECTED][1:-1]
    is_missed = (seen == 0) & (expected >= MISSED_LABELS) & (expected <= 2 * unlabelled)
    if seen.max() >= sums[ROWS]:
        what = f"All {sums[ROWS]:,.0f} labels are of class {classes[seen.argmax()]!r}"
    elif is_missed.any():
        what = f"None of {sums[ROWS]:,.0f} labels is of class {classes[is_missed.argmax()]!r}"
    else:
        return None
    return Gap("MissingClass", f"{what}, so the sample is biased. Submit labels for all classes.")


def _describe_few(rows: float, selected: float) -> Gap:
    if selected > rows:
        return Gap(
            "SelectedLabelsOnly",
            f"{selected:,.0f} labels are of low-confidence or unusual rows, which are a biased"
            f" sample. Also label {MIN_ROWS} randomly chosen rows; see `monitor.review.random`.",
        )
    return Gap(
        TOO_FEW_LABELS, f"Labels so far: {int(rows)} of the {MIN_ROWS} needed. {SUBMIT_ADVICE}"
    )
