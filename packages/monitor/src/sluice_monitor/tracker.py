"""Updates a deployment's state from the ledger, and stores checkpoints in the ledger."""

import hashlib
import logging
from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from pydantic import ValidationError
from sluice_core.api.modelmonitor import DriftPoint, Signal
from sluice_core.api.monitor import MonitoredKpi
from sluice_core.api.server import Server
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind, SummaryPage
from sluice_ledger.queries import ArmOutcomesQuery
from sluice_ledger.records import KpiDefinition, MaturityQuery, WorthOutcomes
from sluice_package.reference import Reference
from sluice_package.review_policy import ReviewPolicy
from sluice_package.summary import Summary
from sluice_package.variation import HOUR

from sluice_monitor.assessment import Assessment, assess_data, assess_unknown
from sluice_monitor.deployment import Deployment, list_ledger_revisions
from sluice_monitor.drift import DriftChecker, DriftReport
from sluice_monitor.event_clock import is_later_period
from sluice_monitor.logged import LogBaseline
from sluice_monitor.performance.check import update_performance
from sluice_monitor.performance.kpi import KpiState, update_kpi
from sluice_monitor.performance.segments import key_by_column
from sluice_monitor.state import MonitorState, extend_history
from sluice_monitor.terms import choose_terms

MAX_PAGES: Final = 20
"""The page limit for summaries and labels per check, so a backlog blocks no other deployment."""
MAX_WINDOW_SECONDS: Final = HOUR / 2
KPI_SHARE: Final = 0.1
"""The share of `falseAlarmsPerMonth` for business metrics."""
CORRECTION_SECONDS: Final = 900
"""How often to look for corrections while labels show no problem. It sums all of their counts."""
_OF_LABELS: Final = frozenset({Signal.DECAY, Signal.LABEL_SHIFT})

_log = logging.getLogger(__name__)


class Tracker:
    """Tracks one stable revision under one spec. Any method may raise a `LedgerError`."""

    def __init__(self, ledger: Ledger, deployment: Deployment) -> None:
        """Resume from the last checkpoint."""
        self._ledger, self._deployment = ledger, deployment
        self._name, self._revisions = deployment.name, list_ledger_revisions(deployment.stable.name)
        self._model: tuple[Reference, DriftChecker] | None = None
        self.terms = choose_terms(deployment.stable.server)
        self._compared_at = 0.0
        self.is_behind = False
        """Whether the last check left data unread."""
        saved = ledger.get_document(build_state_key(deployment))
        self._version = saved.version if saved else 0
        self.state = _restore_state(saved.body if saved else "", deployment)
        if deployment.logged:
            self.state = _prepare_logs(self.state, deployment.logged)
        set_review_policy(ledger, deployment)

    def check(self, now: datetime) -> Assessment:
        """Read new data and return its assessment."""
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
        self.is_behind = self._read_summaries(reference, checker, now.timestamp())
        if self.is_behind:
            return assess_unknown("CatchingUp", "Catching up on earlier traffic in the ledger")
        self.is_behind = max(self._read_labels(reference, one) for one in self._revisions)
        self._read_kpis(now.timestamp())
        report = checker.report(state.drift)
        _note_history(state, report, state.pauses.last_row_at)
        found = assess_data(state, reference, report, self._deployment.spec, self.terms)
        if reference.contract.classes and self._read_corrections(found, now.timestamp()):
            state.performance = state.performance.discard_labels()
            return assess_data(state, reference, report, self._deployment.spec, self.terms)
        return found

    def save(self) -> bool:
        """Write a checkpoint. Return False after a write by another monitor or a ledger restore."""
        key, body = build_state_key(self._deployment), self.state.model_dump_json()
        version = self._ledger.put_document(key, body, self._version)
        self._version = version or self._version
        return version is not None

    def _load_reference(self) -> tuple[Reference, DriftChecker] | None:
        if self.state.logs and (server := self._deployment.logged):
            reference = self.state.logs.build_reference(server)
        elif found := self._ledger.get_document(
            _build_key(DocumentKind.REFERENCE, self._deployment)
        ):
            reference = Reference.model_validate_json(found.body)
        else:
            return None
        checker = DriftChecker(reference, self._deployment.spec, self.terms)
        bins = reference.model_dump_json(include={"inputs", "answers"})
        digest = hashlib.sha256(bins.encode()).hexdigest()
        if digest != self.state.bins_digest:
            self.state.drift, self.state.bins_digest = checker.start(self.state.drift), digest
            if not self.state.logs:  # its bins appear later, and its labels stay valid
                self.state.performance = self.state.performance.restart()
        return reference, checker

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
        state, spec = self.state, self._deployment.spec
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

    def _read_labels(self, reference: Reference, revision: str) -> bool:
        """Read new labels, and return whether more remain."""
        state, spec = self.state, self._deployment.spec
        for _ in range(MAX_PAGES):
            page = self._ledger.read_labelled(
                self._name, revision, state.label_cursors.get(revision, 0)
            )
            if answers := key_by_column(page.answers, reference, state.revision):
                state.performance = update_performance(
                    state.performance, reference, spec, Summary(), answers
                )
            state.label_cursors[revision] = page.cursor
            if state.logs:
                state.logs.add_labels(page.answers, is_classifier=bool(reference.contract.classes))
            if self._has_new_baseline(reference):
                return True
            if not page.has_more:
                return False
        return True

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
        return corrections.is_large(self._deployment.spec.min_decay)

    def _read_kpis(self, now: float) -> None:
        state, spec = self.state, self._deployment.spec
        for kpi in spec.kpis:
            cursors = state.kpi_cursors.get(kpi.name) or (self._ledger.present_tick(),) * 2
            asked = zip(self._revisions, cursors, strict=True)
            served, batched = (self._read_worth(kpi, *one) for one in asked)
            outcomes = WorthOutcomes(
                count=served.count + batched.count,
                total=served.total + batched.total,
                squares=served.squares + batched.squares,
                cursor=served.cursor,
            )
            budget = spec.false_alarms_per_month * KPI_SHARE / len(spec.kpis)
            before = state.kpis.get(kpi.name, KpiState())
            state.kpis[kpi.name] = update_kpi(before, kpi, outcomes, now, budget)
            state.kpi_cursors[kpi.name] = served.cursor, batched.cursor

    def _read_worth(self, kpi: MonitoredKpi, revision: str, cursor: int) -> WorthOutcomes:
        seconds = kpi.maturity.total_seconds()
        return self._ledger.worth_outcomes(
            MaturityQuery(
                deployment=self._name, revision=revision, maturity_seconds=seconds, cursor=cursor
            ),
            KpiDefinition(name=kpi.name, lowest=kpi.lowest, highest=kpi.highest),
        )


def build_state_key(deployment: Deployment) -> DocumentKey:
    """Return the key of the ledger document that holds a deployment's state."""
    return DocumentKey(
        kind=DocumentKind.STATE, deployment=deployment.name, name=deployment.namespace
    )


def set_review_policy(ledger: Ledger, deployment: Deployment) -> None:
    """Publish which rows the stable revision's servers keep for review, if any."""
    spec, key = deployment.spec, _build_key(DocumentKind.REVIEW_POLICY, deployment)
    if spec.review is None or not spec.enabled:
        ledger.delete_document(key)
    else:
        ledger.put_document(key, ReviewPolicy(**dict(spec.review)).model_dump_json())


def _build_key(kind: DocumentKind, deployment: Deployment) -> DocumentKey:
    return DocumentKey(kind=kind, deployment=deployment.name, name=deployment.stable.name)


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


def _restore_state(saved: str, deployment: Deployment) -> MonitorState:
    revision, since = deployment.stable.name, deployment.promoted_at
    fresh = MonitorState(uid=deployment.uid, revision=revision, since=since)
    try:
        state = MonitorState.model_validate_json(saved) if saved else fresh
    except ValidationError:
        _log.warning(
            "%s: the monitor's checkpoint is corrupt; rebuilding it from the ledger",
            deployment.name,
        )
        return fresh
    if state.uid != deployment.uid:
        return fresh
    return state if state.revision == revision else state.hand_over(revision, since)


def _prepare_logs(state: MonitorState, server: Server) -> MonitorState:
    """Start from scratch if the version's classes were corrected."""
    classes = server.response.classes if server.response else ()
    if state.logs and state.logs.classes != classes:
        state = MonitorState(uid=state.uid, revision=state.revision, since=state.since)
    return state.model_copy(update={"logs": state.logs or LogBaseline(classes=classes)})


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
