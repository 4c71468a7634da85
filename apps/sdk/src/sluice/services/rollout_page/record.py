"""Reads what a page shows of one attempt, from its RolloutRun or from a complete replay."""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from itertools import pairwise
from typing import Any, Final, Self

from pydantic import TypeAdapter
from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import SpecError
from sluice_kube.errors import SluiceError, UnavailableError
from sluice_kube.resources import ROLLOUT_RUN
from sluice_operator.controller.model_names import name_models
from sluice_operator.controller.reconcile_result import ReconcileResult, decision_to_dict
from sluice_operator.controller.recorder import page_name
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.controller.status import parse_time
from sluice_operator.controller.stored_messages import restore_message
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.revision import run_name
from sluice_operator.rollout.status import GateState

from sluice.services.history.counterfactual import changed_anything
from sluice.services.history.explain import NumberedDecision, explain_decision
from sluice.services.history.outcome import find_overturned
from sluice.services.history.source import ReplayedAttempt, find_mismatches
from sluice.services.messages.errors import format_message
from sluice.services.rollout_page.series import (
    GatePoint,
    Series,
    add_details,
    is_counting,
    is_gap,
    read_outline,
    replay_moment,
)

Plain = Mapping[str, Any]
DETAILED_PAGES: Final = 2
"""How many of the newest journal pages are replayed for the charts."""
MAX_REPORT_POINTS: Final = 400
_STATES: Final = TypeAdapter(dict[str, GateState])
_IDLE: Final = frozenset({"Healthy", "RolledBack"})


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedDecision:
    """One entry of a RolloutRun's `decisions`."""

    at: datetime
    reason: str
    message: str
    phase: str
    step: int
    weight: int
    gates: Sequence[Plain]
    action: Plain
    """The user's action that led to the decision, or empty."""
    entry: Plain

    @classmethod
    def parse(cls, entry: Plain) -> Self:
        """Parse an entry."""
        return cls(
            at=parse_time(entry["at"]),
            reason=entry.get("reason", ""),
            message=restore_message(entry.get("message", ""), entry),
            phase=entry.get("phase", ""),
            step=int(entry.get("step", 0)),
            weight=int(entry.get("weight", 0)),
            gates=entry.get("gates", ()),
            action=entry.get("action", {}),
            entry=entry,
        )


@dataclass(slots=True, kw_only=True)
class AttemptRecord:
    """The readable parts of an attempt's record."""

    name: str
    number: int
    candidate: str = ""
    stable: str = ""
    """The revision that the candidate was compared with."""
    models: dict[str, str] = field(default_factory=dict)
    """The model name of each revision."""
    spec: Spec | None = None
    decisions: list[RecordedDecision] = field(default_factory=list)
    states: Mapping[str, GateState] = field(default_factory=dict)
    """The last saved evidence of each gate."""
    ending: Plain = field(default_factory=dict)
    """`outcome` and `cause`, once it has ended. A status adds `peakWeight` and `isLogged`."""
    series: Series = field(default_factory=Series)
    journals: list[str] = field(default_factory=list)
    """The readable journal pages, oldest first."""
    notes: list[str] = field(default_factory=list)
    """What is missing from the record, and why."""
    is_partial: bool = False
    """Whether the next request adds more detail to the series."""

    @property
    def is_first_model(self) -> bool:
        """Whether the attempt had no stable model to compare with, and so no steps or gates."""
        reasons = {one.reason for one in self.decisions}
        is_baseline = self.is_log_only and "Adopted" in reasons
        return is_baseline or (not self.stable and (self.number <= 1 or "Initializing" in reasons))

    @property
    def is_log_only(self) -> bool:
        """Whether the attempt moved no traffic, and ended with a recommendation."""
        return bool(self.ending.get("isLogged") or (self.spec and self.spec.is_external))

    @property
    def overturned(self) -> str:
        """How late labels contradict the promotion, or "" if they do not."""
        return find_overturned((one.reason, one.message) for one in self.decisions)

    @property
    def active_decisions(self) -> list[RecordedDecision]:
        """The decisions up to the end of the attempt. Later ones, such as a retry, are omitted."""
        ends = (index for index, one in enumerate(self.decisions) if one.phase in _IDLE)
        return self.decisions[: next(ends, len(self.decisions)) + 1]


def read_record(rollouts: Rollouts, name: str, number: int) -> AttemptRecord:
    """Read an attempt's RolloutRun and pages. Unreadable parts are listed in `notes`.

    Raises:
        UnavailableError: The API server is unavailable.
    """
    record, run = AttemptRecord(name=name, number=number), None
    with _note_damage(record, f"The record of attempt {number}"):
        run = rollouts.cluster.get(ROLLOUT_RUN, rollouts.namespace, run_name(name, number))
    if run is None:
        return record
    spec, status = run["spec"], run.get("status") or {}
    record.candidate, record.stable = spec.get("revision", ""), spec.get("stable", "")
    record.models = {record.candidate: spec.get("model") or spec.get("uri", "")}
    if status.get("outcome"):
        cause = restore_message(status.get("cause", ""), status)
        record.ending = {"outcome": status["outcome"], "cause": cause}
    with _note_damage(record, "The list of decisions"):
        _add_decisions(record, status.get("decisions", ()))
    if omitted := status.get("omitted"):
        record.notes.append(f"The record omits {omitted:,} decisions from the middle.")
    with _note_damage(record, "The saved gate evidence"):
        record.states = _read_states(status.get("checkpoint", ""))
    pages = status.get("pages", ())
    if pages and pages[0].get("number", 1) > 1:
        record.notes.append("A long attempt keeps only its newest journal pages.")
    elif pages and pages[-1].get("number", 0) > len(pages):
        record.notes.append("Of the journal pages after the attempt, only the newest are kept.")
    for page in pages:
        with _note_damage(record, f"Page {page.get('number')} of the journal"):
            key = page_name(run_name(name, number), page["number"])
            found = rollouts.cluster.get(ROLLOUT_RUN, rollouts.namespace, key) or {}
            _add_journal(record, (found.get("status") or {}).get("journal", ""))
    with _note_damage(record, "The journal"):
        _add_journal(record, status.get("journal", ""))
    _add_gaps(record, status.get("journalUntil"))
    return record


def _read_states(checkpoint: str) -> Mapping[str, GateState]:
    return _STATES.validate_python(json.loads(checkpoint or "{}").get("gates", {}))


def refine_record(record: AttemptRecord) -> None:
    """Add detail from the newest journal pages to the series."""
    with _note_damage(record, "The journal"):
        record.is_partial = add_details(record.series, record.journals[-DETAILED_PAGES:])


@contextmanager
def _note_damage(record: AttemptRecord, part: str) -> Iterator[None]:
    try:
        yield
    except UnavailableError:
        raise
    except (SluiceError, OSError) as error:
        record.notes.append(f"{part} cannot be read: {format_message(error)}.")
    except (ValueError, KeyError, TypeError, AttributeError):
        record.notes.append(f"{part} is damaged, or a newer version of Sluice wrote it.")


def _add_decisions(record: AttemptRecord, entries: Sequence[Plain]) -> None:
    for decision in map(RecordedDecision.parse, entries):
        for gate in decision.gates:
            point = GatePoint.from_dict(gate)
            record.series.add_point(gate["name"], decision.at.timestamp(), point)
        record.decisions.append(decision)


def _add_journal(record: AttemptRecord, journal: str) -> None:
    if journal:
        outline = read_outline(journal)
        record.series.update(outline.series)
        if outline.spec and (outline.has_polls or record.spec is None):
            record.spec = apply_defaults(outline.spec)
        record.journals.append(journal)


def _add_gaps(record: AttemptRecord, journal_until: str | None) -> None:
    """Add the periods before, between and after the readable pages, and drop idle ones."""
    active, gaps = record.active_decisions, record.series.gaps
    outlines = [read_outline(journal) for journal in record.journals]
    if not active:
        return
    start, end = active[0].at.timestamp(), active[-1].at.timestamp()
    with _note_damage(record, "The journal"):
        last = max(end, parse_time(journal_until).timestamp()) if journal_until else end
        untils = [(start, 0.0), *((one.until, one.poll_seconds) for one in outlines)]
        for (until, poll), since in zip(untils, [*(o.since for o in outlines), last], strict=True):
            if is_gap(since - until, poll):
                gaps.append((until, since))
    waits = {at for one in outlines for at in one.waits}
    decided = [one.at.timestamp() for one in active]
    recorded_until = outlines[-1].until if outlines else start
    lost = (
        (since, until)
        for since, until in gaps
        if since not in waits or until > recorded_until or any(since < at < until for at in decided)
    )
    gaps[:] = sorted(gap for gap in lost if gap[0] < end or active[-1].phase not in _IDLE)


def explain_moment(record: AttemptRecord, at: datetime) -> list[dict[str, Any]]:
    """Replay the decisions at one moment, and return them as `sluice rollout explain` does.

    The list is empty if the journal no longer has that moment.

    Raises:
        SpecError: The record has no decision at that moment.
    """
    recorded = [one for one in record.decisions if one.at == at]
    if not recorded:
        raise SpecError(
            f"{record.name}: the record of attempt {record.number} has no decision at {at}",
            code="DecisionNotFound",
        )
    replay: list[ReplayedDecision] = []
    with _note_damage(record, "The journal"):
        replay = replay_moment(record.journals, at)
    replayed = ReplayedAttempt(
        name=record.name,
        attempt=record.number,
        replay=replay,
        sources={gate["name"]: gate.get("source", "") for one in recorded for gate in one.gates},
        mismatches=dict(find_mismatches(replay, [one.entry for one in recorded])),
    )
    numbered = [NumberedDecision(number=n, replayed=one) for n, one in enumerate(replay, start=1)]
    changes = [one for one in numbered if changed_anything(one.replayed)] or numbered[-1:]
    return [explain_decision(replayed, one) for one in changes]


def build_record(
    name: str, number: int, replay: Sequence[ReplayedDecision], checkpoint: str = ""
) -> AttemptRecord:
    """Return the record of an attempt that has been replayed completely."""
    judging = [one for one in replay if one.decision.status.judged_revision] or replay
    polls = [one for one in replay if one.seen.windows and one.before.evidence_revision] or judging
    status = judging[-1].decision.status
    latest = next(
        (one for one in replay[::-1] if one.decision.status.evidence_revision), judging[-1]
    )
    judged, baseline = status.judged_revision or status.stable, status.baseline_revision
    record = AttemptRecord(
        name=name,
        number=number,
        candidate=judged.name if judged else "",
        stable=baseline.name if baseline and baseline != judged else "",
        models=name_models(status),
        spec=apply_defaults(polls[-2:][0].spec),
        states=_read_states(checkpoint) if latest.recorded else latest.decision.status.gates,
    )
    for past in (one for one in replay[-1].decision.status.history if one.number == number):
        record.ending = {"outcome": past.outcome.value, "cause": past.cause}
    _add_decisions(record, [_to_entry(one) for one in replay if changed_anything(one)])
    for one in (*replay[:: len(replay) // MAX_REPORT_POINTS + 1], judging[-1]):
        record.series.add_pass(one)
    record.series.routes = {one.seen.now.timestamp(): one.seen.serving.routes for one in replay}
    record.series.gaps = list(_find_replay_gaps(judging))
    return record


def _to_entry(replayed: ReplayedDecision) -> Plain:
    if replayed.recorded and replayed.recorded.shown:
        return replayed.recorded.shown
    before, seen, decision = replayed.before, replayed.seen, replayed.decision
    entry = decision_to_dict(
        ReconcileResult(spec=replayed.spec, before=before, seen=seen, decision=decision)
    )
    for one in (one for one in seen.actions if one.id == decision.status.last_action):
        entry["action"] = {"verb": one.verb.value, "by": one.by, "reason": one.reason}
    return entry


def _find_replay_gaps(replay: Sequence[ReplayedDecision]) -> Iterator[tuple[float, float]]:
    poll = 0.0
    for one, other in pairwise(replay):
        start, end = one.seen.now.timestamp(), other.seen.now.timestamp()
        is_restart = other.before is not one.decision.status
        if other.resumed or (is_restart and is_counting(one.seen) and is_gap(end - start, poll)):
            yield start, end
        poll = end - start
