"""Updates the state of one revision with its summaries and labels in the ledger."""

import hashlib
import logging
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from pydantic import ValidationError
from sluice_core.api.modelmonitor import DriftPoint, Signal
from sluice_ledger.aggregate.commit_rows import CORRECTED
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.label_diagnostics import MAX_LABELS
from sluice_ledger.monitoring import (
    PAGE_ROWS,
    DocumentKey,
    DocumentKind,
    LabelledAnswer,
    LabelledPage,
    SummaryPage,
)
from sluice_ledger.queries import ArmOutcomesQuery, FitQuery
from sluice_package.reference import Reference
from sluice_package.summary import Summary
from sluice_package.variation import HOUR

from sluice_monitor.assessment import Assessment, assess_data, assess_unknown
from sluice_monitor.deployment import Deployment, list_ledger_revisions
from sluice_monitor.diagnosis import Diagnosis, describe_new_categories, list_public, rank_by_effect
from sluice_monitor.drift import DriftChecker, DriftReport
from sluice_monitor.event_clock import is_later_period
from sluice_monitor.performance.check import evaluate_labels, recount_labels, update_performance
from sluice_monitor.performance.dependence import RECOUNT_SHARE, count_repeats
from sluice_monitor.performance.history import MIN_ROWS
from sluice_monitor.performance.segments import key_by_column
from sluice_monitor.proven_traffic import ProvenTraffic
from sluice_monitor.state import MonitorState, RecentLabels, extend_history
from sluice_monitor.wording import choose_terms

MAX_PAGES: Final = 20
"""The page limit for summaries and labels per check, so a backlog blocks no other deployment."""
MAX_RECOUNTED: Final = MAX_PAGES * PAGE_ROWS
"""Up to this many labels are read again after a correction."""
MAX_WINDOW_SECONDS: Final = HOUR / 2
CORRECTION_SECONDS: Final = 900
"""How often to look for corrections while labels show no problem. It sums all of their counts."""
_OF_LABELS: Final = frozenset({Signal.DECAY, Signal.LABEL_SHIFT})

_log = logging.getLogger(__name__)

RENEWAL_SHARE: Final = 0.2
"""The rows are read again once this share of them is new."""
_GAIN: Final = "to measure the effect of each input, and to find the affected rows."
NOT_RECORDED: Final = f"Set spec.recording {_GAIN}"
NOT_ALLOWED: Final = f"Give the monitor's ledger token the scope `explain` {_GAIN}"
TOO_FEW: Final = f"At least {MIN_ROWS} of these labelled rows need recorded inputs {_GAIN}"
NO_CAUSE: Final = "The overall error of the latest labels shows no cause, or whether to retrain."
FAILED: Final = "The search for the cause failed. See the monitor's log."


class RevisionReader:
    """Reads one revision under one spec. `check` may raise a `LedgerError`."""

    def __init__(self, ledger: Ledger, deployment: Deployment, state: MonitorState) -> None:
        self._ledger, self._spec, self.state = ledger, deployment.spec, state
        self._name, self._revisions = deployment.name, list_ledger_revisions(state.revision)
        self._model: tuple[Reference, DriftChecker] | None = None
        self.terms = choose_terms(state.server)
        self._diagnosis = DiagnosisReader(ledger, deployment.name, state)
        self._compared_at = 0.0
        self._uncounted, self._counted_until = 0, dict[str, int]()
        self.is_behind = False
        """Whether the last check left data unread."""

    def check(self, now: datetime) -> Assessment:
        """Read new data and return its assessment."""
        self.is_behind = False
        if self._model and self._has_new_baseline(self._model[0]):
            self._model = None
        self._model = self._model or self._load_reference()
        if self._model is None:
            return assess_unknown(
                "NoReference",
                f"No model server of {self.state.revision} has reported to the ledger yet; if this"
                " persists, check that the servers are up to date and have a ledger configured",
            )
        (reference, checker), state = self._model, self.state
        if state.proven and state.proven.cursors:
            self.is_behind = self._read_rollout(state.proven, checker)
            checker = DriftChecker(reference, self._spec, self.terms, state.proven)
            self._model = reference, checker
        is_replaced = state.performance.labels.horizon is not None
        # a replaced version would page through the logs of all its successors
        if not (self.is_behind or (state.logs and is_replaced)):
            self.is_behind = self._read_summaries(reference, checker, now.timestamp())
        if self.is_behind:
            return assess_unknown("CatchingUp", "Catching up on earlier traffic in the ledger")
        self.is_behind = self._read_all_labels(reference)
        if is_replaced and state.performance.settles_at:
            state.performance = evaluate_labels(state.performance, reference, self._spec)
        report = checker.report(state.drift)
        _note_history(state, report, state.pauses.last_row_at)
        found = assess_data(state, reference, report, self._spec, self.terms)
        if reference.contract.classes and self._read_corrections(found, now.timestamp()):
            state.performance = state.performance.discard_labels()
            found = assess_data(state, reference, report, self._spec, self.terms)
        major = (one.signal for one in found.alarms if not one.is_minor)
        state.has_major_decay = Signal.DECAY in major
        return found if is_replaced else self._diagnosis.add_to(found, reference)

    def _load_reference(self) -> tuple[Reference, DriftChecker] | None:
        if self.state.logs and (server := self.state.server):
            reference = self.state.logs.build_reference(server)
        elif found := self._ledger.get_document(
            DocumentKey(
                kind=DocumentKind.REFERENCE, deployment=self._name, name=self.state.revision
            )
        ):
            reference = Reference.model_validate_json(found.body)
        else:
            return None
        checker = DriftChecker(reference, self._spec, self.terms, self.state.proven)
        bins = reference.model_dump_json(include={"inputs", "answers"})
        digest = hashlib.sha256(bins.encode()).hexdigest()
        if digest != self.state.bins_digest:
            self.state.drift, self.state.bins_digest = checker.start(self.state.drift), digest
            if not self.state.logs:  # its bins appear later, and its labels stay valid
                self.state.performance = self.state.performance.restart()
        return reference, checker

    def _read_rollout(self, proven: ProvenTraffic, checker: DriftChecker) -> bool:
        """Read the summaries from before the promotion, and return whether more remain."""
        promoted_at = self.state.since.timestamp()
        for _ in range(MAX_PAGES):
            name, cursor = next(iter(proven.cursors.items()))
            page = self._ledger.read_summaries(self._name, name, cursor)
            summaries = filter(None, map(_parse_summary, page.bodies))
            before = [one for one in summaries if one.end <= promoted_at and checker.fits(one)]
            for summary in before:
                proven.add(summary)
            proven.cursors[name] = page.cursor
            if not (page.has_more and before):
                del proven.cursors[name]
            if not proven.cursors:
                return False
        return True

    def _has_new_baseline(self, reference: Reference) -> bool:
        used = [bool(reference.answers), bool(reference.performance)]
        return self.state.logs is not None and list(map(bool, self.state.logs.known)) != used

    def _read_page(self, reference: Reference) -> SummaryPage:
        state = self.state
        if state.logs is None:
            return self._ledger.read_summaries(self._name, state.revision, state.summary_cursor)
        if self._has_new_baseline(reference):
            return SummaryPage(bodies=(), cursor=state.summary_cursor, has_more=True)
        page = self._ledger.read_predictions(self._name, state.summary_cursor)
        return state.logs.summarize(page, state.revision, reference)

    def _read_summaries(self, reference: Reference, checker: DriftChecker, now: float) -> bool:
        """Read new summaries, and return whether more remain."""
        state = self.state
        for _ in range(MAX_PAGES):
            page = self._read_page(reference)
            for window in _merge_windows(self._parse_summaries(page.bodies, checker, now)):
                self._add_window(window, reference, checker)
                if now - window.end > MAX_WINDOW_SECONDS:
                    _note_history(state, checker.report(state.drift), window.end)
            state.summary_cursor = page.cursor
            if not page.has_more:
                return False
        return True

    def _add_window(self, window: Summary, reference: Reference, checker: DriftChecker) -> None:
        state, spec = self.state, self._spec
        timing = state.clock.advance(window)
        state.clock, state.drift = timing.clock, checker.update(state.drift, timing.stretched)
        if timing.replayed_seconds is not None:
            state.performance = state.performance.add_replay(window, timing.replayed_seconds)
        state.performance = update_performance(
            state.performance, reference, spec, timing.arrived, ()
        )
        state.rows += window.rows

    def _parse_summaries(
        self, bodies: Iterable[str], checker: DriftChecker, now: float
    ) -> Iterator[Summary]:
        """Yield the valid summaries, shifted so that none ends after `now`."""
        state = self.state
        for body in bodies:
            summary = _parse_summary(body)
            if summary is None or not checker.fits(summary):
                _log.warning(
                    "%s: skipped a traffic summary that does not match the model's profile",
                    state.revision,
                )
                state.unreadable_at, self._model = now, None  # there may be a new reference
                continue
            ahead = max(summary.end - now, 0)
            start, end = summary.start - ahead, summary.end - ahead
            state.pauses = state.pauses.add_rows(min(max(end, state.pauses.last_row_at), now))
            yield summary.model_copy(update={"start": start, "end": end})

    def _read_all_labels(self, reference: Reference) -> bool:
        """Read new and corrected labels, and return whether more remain."""
        state, marks = self.state, [(self._name, one + CORRECTED) for one in self._revisions]
        corrected = sum(self._ledger.read_activity(marks).values())
        if not any(state.label_cursors.values()):
            state.corrected_up_to = corrected
        if max(self._read_labels(reference, one) for one in self._revisions):
            return True
        # Labels that were discarded as provisional must not return.
        is_whole = state.performance.corrections.found_at is None
        is_small = state.performance.labels.history.rows.sum() <= MAX_RECOUNTED
        if corrected != state.corrected_up_to and is_whole and is_small:
            self._recount_labels(reference)
        state.corrected_up_to = corrected
        return False

    def _recount_labels(self, reference: Reference) -> None:
        state, answers, cursors = self.state, list[LabelledAnswer](), dict[str, int]()
        for revision in self._revisions:
            has_more = True
            while has_more:
                page = self._ledger.read_labelled(self._name, revision, cursors.get(revision, 0))
                answers += key_by_column(page.answers, reference, state.revision)
                cursors[revision], has_more = page.cursor, page.has_more
        if answers:
            state.performance = recount_labels(state.performance, reference, self._spec, answers)
            state.label_cursors |= cursors

    def _read_labels(self, reference: Reference, revision: str) -> bool:
        """Read new labels, and return whether more remain."""
        state, spec = self.state, self._spec
        for _ in range(MAX_PAGES):
            cursor = state.label_cursors.get(revision, 0)
            page = self._ledger.read_labelled(self._name, revision, cursor)
            first = RecentLabels(start=cursor, next_start=cursor)
            recent = state.recent_labels.get(revision, first).add(len(page.answers), page.cursor)
            if answers := key_by_column(page.answers, reference, state.revision):
                self._count_copies(revision, len(answers))
                state.performance = update_performance(
                    state.performance, reference, spec, Summary(), answers
                )
            state.label_cursors[revision], state.recent_labels[revision] = page.cursor, recent
            if state.logs:
                state.logs.add_labels(page.answers, is_classifier=bool(reference.contract.classes))
            if self._has_new_baseline(reference):
                return True
            if not page.has_more:
                return False
        return True

    def _count_copies(self, revision: str, new: int) -> None:
        """Measure the repeats before new labels are evaluated, if enough labels are new."""
        performance = self.state.performance
        self._uncounted += new
        if self._uncounted < RECOUNT_SHARE * min(performance.labels.count, MAX_LABELS):
            return
        cursor = self._counted_until.get(revision, 0)
        found = self._ledger.query(
            FitQuery(deployment=self._name, revision=revision, cursor=cursor)
        )
        self._uncounted, self._counted_until[revision] = 0, found.cursor
        if found.labels:
            labels = performance.labels.model_copy(update={"repeats": count_repeats(found)})
            self.state.performance = performance.model_copy(update={"labels": labels})

    def _read_corrections(self, found: Assessment, now: float) -> bool:
        """Return whether corrections have invalidated the labels that were read."""
        state, corrections = self.state, self.state.performance.corrections
        is_due = abs(now - self._compared_at) >= CORRECTION_SECONDS or any(
            one.alarm or one.is_suspected for one in found.findings if one.signal in _OF_LABELS
        )
        for revision in filter(state.label_cursors.get, self._revisions):
            query = ArmOutcomesQuery(deployment=self._name, revision=revision, cursor=0)
            cursor = corrections.get_cursor(revision)
            whole = self._ledger.query(query) if is_due and cursor else None
            corrections = corrections.add(
                revision, self._ledger.query(replace(query, cursor=cursor))
            )
            if whole:
                corrections, self._compared_at = corrections.compare(revision, whole), now
        state.performance = state.performance.model_copy(update={"corrections": corrections})
        return corrections.is_large(self._spec.min_decay)


def _note_history(state: MonitorState, report: DriftReport, at: float) -> None:
    """Add a history point for the rows that no point covers yet."""
    if rows := state.rows - sum(point.rows for point in state.history):
        point = DriftPoint(
            at=datetime.fromtimestamp(at, UTC),
            rows=rows,
            impact=round(report.impact, 4),
            alarm=any(column.alarm for column in report.inputs),
        )
        state.history = extend_history(state.history, point)


def _parse_summary(body: str) -> Summary | None:
    try:
        return Summary.model_validate_json(body)
    except ValidationError:
        return None


def _merge_windows(summaries: Iterable[Summary]) -> Iterator[Summary]:
    """Merge summaries, usually into one window. A backlog or replay is split by time."""
    window: Summary | None = None
    for summary in summaries:
        if window and (
            abs(summary.end - window.start) > MAX_WINDOW_SECONDS
            or is_later_period(window, summary, MAX_WINDOW_SECONDS)
        ):
            yield window
            window = None
        window = window.merge(summary) if window else summary
    if window:
        yield window


class DiagnosisReader:
    """Explains the alarms of one revision. `add_to` may raise a `StoreError`.

    The rows are read again each time, and never stored.
    """

    def __init__(self, ledger: Ledger, name: str, state: MonitorState) -> None:
        self._ledger, self._name, self._state = ledger, name, state
        self._explained: tuple[tuple[str, ...], dict[str, float]] = (), {}
        self._subject: object = None
        self._labels = self._rows = 0

    def add_to(self, found: Assessment, reference: Reference) -> Assessment:
        """Return the assessment with its diagnosis, if it has decay or input drift."""
        signals = {one.signal: one.alarm for one in found.findings}
        columns = list_public(reference, found.inputs)
        if signals.get(Signal.DECAY):
            try:
                texts, shares = self._explain(found, reference)
            except StoreError:
                raise
            except Exception:  # noqa: BLE001 - an alarm must not depend on its explanation
                _log.exception("%s: cannot explain the decay", self._name)
                texts, shares = (FAILED,), {}
        elif signals.get(Signal.INPUT_DRIFT):
            shares, texts = {}, ("Only labels can show whether retraining would help.",)
            if signals.get(Signal.DECAY) is False:
                texts = ("The labels so far prove no decay, so they give no reason to retrain.",)
        else:
            return found
        new = describe_new_categories([one for one in columns if one.name not in shares])
        return replace(rank_by_effect(found, shares), diagnosis=(*new, *(texts or [NO_CAUSE])))

    def _explain(
        self, found: Assessment, reference: Reference
    ) -> tuple[tuple[str, ...], dict[str, float]]:
        state, performance = self._state, self._state.performance
        alarm, labels = performance.decay.alarm, performance.labels
        subject = alarm, state.corrected_up_to, {one.name for one in found.inputs if one.alarm}
        is_fresh = abs(labels.count - self._labels) <= RENEWAL_SHARE * self._rows
        if reference.performance is None or (subject == self._subject and is_fresh):
            return self._explained
        latest = [one for one in self._read_latest() if one.at >= (alarm.since if alarm else 0)]
        rows = len(latest)
        answers, recorded, note = self._join_inputs(latest)
        if not answers:
            return (), {}
        effects = labels.groups.compute_effects(labels.history.select_latest(rows))
        texts, shares = Diagnosis(
            reference=reference,
            holdout=reference.performance,
            answers=answers,
            columns=list_public(reference, found.inputs),
            recorded=recorded,
            new_categories=state.drift.shared_categories,
            design_effect=float(effects[:, 0].max(initial=labels.repeats)),
        ).explain()
        self._explained = (*texts, note) if texts and note else texts, shares
        self._subject, self._labels, self._rows = subject, labels.count, rows
        return self._explained

    def _read_latest(self) -> Iterator[LabelledAnswer]:
        """Yield the latest labels that the monitor has counted, if they are a random sample."""
        for revision, recent in self._state.recent_labels.items():
            page = LabelledPage(answers=(), cursor=recent.start, has_more=True)
            while page.has_more and page.cursor < self._state.label_cursors[revision]:
                page = self._ledger.read_labelled(self._name, revision, page.cursor)
                yield from (one for one in page.answers if not one.is_selected)

    def _join_inputs(
        self, answers: Sequence[LabelledAnswer]
    ) -> tuple[Sequence[LabelledAnswer], dict[str, list[Any]], str]:
        """Return the labels that have inputs and these inputs, or all labels and a remedy."""
        if self._state.server:
            return answers, {}, ""  # only the servers of model packages record inputs
        if not (recording := self._ledger.read_recording(self._name)).rows:
            return answers, {}, TOO_FEW if recording.policy else NOT_RECORDED
        by_key = {one.key: one for one in answers}
        try:
            blocks = self._ledger.find_inputs(self._name, [*by_key])
        except LedgerError as error:
            if error.code != "Forbidden":
                raise
            return answers, {}, NOT_ALLOWED
        joined = [
            by_key[key] for one in blocks for key in zip(one.request_ids, one.rows, strict=True)
        ]
        if len(joined) < MIN_ROWS:
            return answers, {}, TOO_FEW
        names = set(blocks[0].columns).intersection(*(one.columns for one in blocks))
        return joined, {n: [v for one in blocks for v in one.columns[n]] for n in names}, ""
