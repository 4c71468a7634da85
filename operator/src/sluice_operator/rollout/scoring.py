"""After a promotion, Paired gates compare stable with its predecessor on new requests.

This evidence is separate from the shadow's, and only proven harm counts. A lead that changes with
the season would otherwise withdraw and restore the verdict of a good model.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta

from sluice_core.api.metric import VS_ANCHOR
from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.rules_version import PROOF_RULES
from sluice_core.text import format_count
from sluice_core.types import GateQuery, Observation, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses
from sluice_judge.pair_evidence import READING_CONCERNS, Concern
from sluice_judge.pairs import table
from sluice_judge.pairs.assessment import format_loss
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.seasons import YEAR_DAYS, update_served
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.pairs.unit_limits import format_span
from sluice_judge.update import problem_of
from sluice_judge.verdict import summarize

from sluice_operator.rollout.doubts import BOTH, is_confirmation
from sluice_operator.rollout.gates import find_enforced_gates
from sluice_operator.rollout.queries import build_queries, get_objective
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import FollowedGate, GateState, Scoring, Status

PERIOD = timedelta(days=YEAR_DAYS)
"""The default of `rollback.scoring.period`."""
PREFIX = "scoring/"
"""Distinguishes the windows of these gates."""
_SAMPLES = ((10_000, 10), (200_000, 1))
"""Mirrored rows a day, and the percentage of requests that is mirrored above each number."""
_MOST_UNSAVED, _NOTABLE_GROWTH = 10_000, 1.1
"""Between rollouts, evidence is saved daily, after this many rows, or when labels have grown so."""


def start_scoring(spec: Spec, status: Status, seen: Observation) -> Scoring | None:
    """Return the scoring for a candidate that is being promoted.

    Another model can take a URL unnoticed, so its server gets requests only if the spec says so.
    """
    assert status.stable is not None
    period = spec.rollback.scoring.period if spec.rollback.scoring else None
    if period is None and not (status.stable.server and status.stable.server.url):
        period = PERIOD
    percent = max((step.mirror.percent for step in spec.strategy.plan if step.mirror), default=0)
    if not (period and percent) or status.is_external or seen.rules < PROOF_RULES:
        return None
    counted = (state.evidence.paired for state in status.gates.values())
    end = max(one.tally.now for one in counted if one)
    return Scoring(since=seen.now, until=seen.now + period, shadow_end=end, default_percent=percent)


def set_scoring(status: Status, scoring: Scoring) -> Status:
    """Return the status with another state of the comparison."""
    assert status.follow_up is not None
    if scoring == status.scoring:
        return status
    return replace(status, follow_up=replace(status.follow_up, scoring=scoring))


def update_scoring(spec: Spec, status: Status, seen: Observation) -> Status:
    """Add the new pairs and labels. Windows that are not worth a write are read again later."""
    if (scoring := status.scoring) is None:
        return status
    windows = {one.gate: one for one in seen.windows}
    gates = {
        name: add_window(one, windows.get(one.query.gate), seen)
        for name, one in scoring.gates.items()
    }
    news = (has_news(scoring.gates[name].state, one.state) for name, one in gates.items())
    if not (status.on_trial or any(news)):
        gates = dict(scoring.gates)
    period = spec.rollback.scoring.period if spec.rollback.scoring else None
    until = scoring.until if period is None else min(scoring.until, scoring.since + period)
    percent = min(scoring.default_percent, _limit_percent(gates))
    updated = replace(scoring, gates=gates, until=until, default_percent=percent)
    return follow_spec(spec, set_scoring(status, updated))


def names_next_model(spec: Spec, status: Status) -> bool:
    """Return whether the spec's gates are meant for another model than the promoted one."""
    return status.is_following and build_revision(status.deployment, spec) != status.stable


def follow_spec(spec: Spec, status: Status) -> Status:
    """Use the spec's gates until it names another model. An edited gate counts all pairs again."""
    if (scoring := status.scoring) is None or not status.is_following:
        return status
    known = scoring.gates
    # Without an objective, the built-in gates are unknown.
    if known and (status.objective is None or names_next_model(spec, status)):
        return status
    queries = {one.gate: one for one in build_queries(spec, status, {}) if one.tally}
    counted = (one.state.evidence.paired for one in known.values())
    since = min((one.tally.since for one in counted if one), default=None)
    gates = {}
    for gate in find_enforced_gates(spec):
        if gate.name in queries and _can_prove_harm(gate, status):
            query = _build_query(gate, status, queries[gate.name], since)
            old, test = known.get(gate.name), build_hypotheses(gate)
            is_same = old and (old.state.test, old.query.tally) == (test, query.tally)
            state = old.state if old and is_same else GateState(test=test)
            gates[gate.name] = FollowedGate(query=query, state=state)
    return set_scoring(status, replace(scoring, gates=gates))


def _can_prove_harm(gate: Gate, status: Status) -> bool:
    is_excluded = gate.name.endswith(VS_ANCHOR) or status.has_accepted(gate.name, Concern.HARM)
    return MEASURES[gate.metric].needs_labels and not is_excluded


def _build_query(gate: Gate, status: Status, shadow: GateQuery, since: int | None) -> GateQuery:
    return GateQuery(
        gate=PREFIX + shadow.gate,
        metric=shadow.metric,
        comparison=shadow.comparison,
        stable=shadow.stable,
        candidate=shadow.candidate,
        rollout=shadow.rollout,
        maturity=shadow.maturity,
        tally=shadow.tally,
        since=since,
        mirrors_stable=True,
        checks_stable="" if any(map(is_confirmation, status.accepted)) else BOTH,
        objective=get_objective(gate, status),
    )


def add_window(gate: FollowedGate, window: Window | None, seen: Observation) -> FollowedGate:
    """Return the gate after a window on the requests that a promoted model has served."""
    old = gate.state
    if window is None or window.tally is None or problem_of(old.test, window):
        return gate
    evidence = update_served(old.test, old.evidence, window.tally, seen.rules)
    doubt = Concern(window.doubt) if window.doubt in READING_CONCERNS else None
    if doubt and old.evidence.verdict is not Verdict.HARM:  # corrected labels may refute the harm
        evidence = replace(evidence, verdict=Verdict.INCONCLUSIVE)
    state = GateState(test=old.test, evidence=evidence, cursor=window.cursor, doubt=doubt)
    return replace(gate, state=state)


def has_news(old: GateState, new: GateState) -> bool:
    """Return whether the new evidence is worth a write."""
    before, after = old.evidence.paired, new.evidence.paired
    if before is None or after is None or not old.cursor:
        return old.cursor != new.cursor
    rows = _count_rows(new.evidence) - _count_rows(old.evidence)
    is_due = rows and after.tally.now - before.tally.now >= DAY_SECONDS
    return bool(
        is_due
        or rows >= _MOST_UNSAVED
        or after.tally.is_partial
        or new.doubt is not old.doubt
        or new.evidence.samples > _NOTABLE_GROWTH * old.evidence.samples
        or Verdict.HARM in {new.evidence.verdict} - {old.evidence.verdict}
    )


def _count_rows(evidence: Evidence) -> float:
    """Count the pairs, their labels and the corrections."""
    assert evidence.paired
    total = table.sum_cohorts(evidence.paired.tally.cohorts)
    return float(total[[table.PAIRS, table.RECEIVED, table.CORRECTED]].sum())


def _limit_percent(gates: Mapping[str, FollowedGate]) -> int:
    counted = (one.state.evidence.paired for one in gates.values())
    rates = (
        table.sum_cohorts(one.tally.cohorts)[table.PAIRS] / max(one.tally.now / DAY_SECONDS, 1)
        for one in counted
        if one
    )
    rate = max(rates, default=0)
    return min((percent for rows, percent in _SAMPLES if rate > rows), default=100)


def find_scored_harm(status: Status) -> tuple[str, str] | None:
    """Return the first gate that has proven harm on new requests, and its description."""
    for name, gate in status.scoring.gates.items() if status.scoring else ():
        test, evidence = gate.state.test, gate.state.evidence
        if evidence.verdict is not Verdict.HARM or evidence.paired is None:
            continue
        span = format_span(evidence.paired.tally.newest + table.SHORTEST_COHORT_SECONDS)
        labels = format_count(evidence.samples, "label")
        figures = f"it loses {format_loss(test, evidence.paired.loss)} on {labels}"
        if MEASURES[test.kind].by_class:
            figures = summarize(test, evidence)
        found = f"gate {name} proved that the model is worse in {span} of later requests"
        return name, f"{found} ({figures})"
    return None
