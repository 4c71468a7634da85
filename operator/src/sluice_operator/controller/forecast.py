"""Describes the progress of gates, and estimates the time to promotion. No rule reads this."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cached_property
from math import ceil, exp, log
from typing import Final

from sluice_base.times import format_timestamp
from sluice_core.api.holds import MAX_HOLD_TEXT, Hold, HoldKind
from sluice_core.api.metric import BURST_METRICS, METRICS, RATIO_BY_CONSTANT
from sluice_core.api.status import GateArrivals
from sluice_core.api.v1alpha1 import AnalysisStep, Comparison, Gate, Metric, OnInconclusive, Spec
from sluice_core.phase import Phase
from sluice_core.types import Verdict
from sluice_judge.gates import has_constant_limit
from sluice_judge.label import describe_mismatch
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.assessment import assess, estimate_more_samples
from sluice_judge.pairs.findings import list_pair_figures
from sluice_judge.sample_need import estimate_burst_samples, estimate_safe_samples
from sluice_kube.interface import Plain

from sluice_operator.rollout.batches import find_gates_without_requests
from sluice_operator.rollout.concerns import find_excused_gates, find_open_gates, get_concern
from sluice_operator.rollout.gates import find_awaited_gates, find_time_limit, find_unproven
from sluice_operator.rollout.reviews import find_requesting_gate
from sluice_operator.rollout.status import GateState, Status
from sluice_operator.rollout.step_conditions import get_step
from sluice_operator.rollout.users import counts_users_once, is_dominated

_DAY_SECONDS: Final = 86_400
_MAX_SECONDS: Final = 3650 * _DAY_SECONDS
_COHORTS: Final = 3
"""Mature labels are counted this many times per `labels.maturity`."""
_NOTIFY_AFTER: Final = timedelta(hours=1)
_FIRST_LABELS: Final = timedelta(days=1)
"""A shorter silence sends no notification. The first labels may wait for a daily upload too."""
_PASSING: Final = frozenset({HoldKind.ANALYSIS, HoldKind.PAUSE_STEP, HoldKind.ROUTER})
"""The holds that time or samples end."""
_COUNTING: Final = frozenset({None, "Users", "Bursts"})
"""The values of `wait.code` with which a gate only needs more of its own samples."""

MIN_SILENCE: Final = timedelta(seconds=90)
_USUAL_GAPS: Final = 3
"""Data has stopped after this many times the longest recent gap."""
_MAX_FIRST_GAP_SECONDS: Final = 86_400
"""The wait for the first sample includes the delay of labels, which later ones do not repeat."""
_GAP_DECAY: Final = 0.1
"""By how much the longest gap shrinks per second of data. A weekend is remembered for a week."""
_MIN_HORIZON_SECONDS: Final = 30.0
_RECENT_PART: Final = 0.25
"""The rate mostly reflects this part of the time since the samples began."""


@dataclass(frozen=True, kw_only=True)
class Forecaster:
    """Adds the forecast to a status. The previous status carries the measured rates."""

    spec: Spec
    status: Status
    gates: Sequence[Plain]
    """The gates of the new status, with their field `wait`."""
    before: Plain
    now: datetime

    def list_gates(self) -> list[Plain]:
        """Return the gates with their rates, and the samples that they need."""
        return list(map(self._extend_gate, self.gates))

    def list_holds(self) -> Iterator[Hold]:
        """Yield the holds. An analysis whose data has stopped needs a user."""
        for one in self.status.holds:
            is_silent = one.kind == HoldKind.ANALYSIS and self._silent
            yield one.model_copy(update=self._describe_silence(one)) if is_silent else one

    def find_notified_stall(self) -> str | None:
        """Return when the data stopped in the latest stall that is worth a notification."""
        known: str | None = self.before.get("notifiedStall")
        is_shown = any(one.kind == HoldKind.ANALYSIS for one in self.status.holds)
        starts = [format_timestamp(at) for k, at in self._silent.items() if self._has_lasted(k, at)]
        return max(starts) if is_shown and starts and min(starts) > (known or "") else known

    def _has_lasted(self, name: str, since: datetime) -> bool:
        state = self.status.gates[name]
        is_first = state.test.kind not in BURST_METRICS and not state.evidence.samples
        silence = self.now - max(since, self.status.step_since or since)
        return silence >= _NOTIFY_AFTER + _FIRST_LABELS * is_first

    @cached_property
    def _analyses(self) -> Mapping[int, AnalysisStep]:
        """The current and later analysis steps, by index."""
        steps = enumerate(self.spec.strategy.plan) if get_step(self.spec, self.status) else ()
        return {at: one.analysis for at, one in steps if one.analysis and at >= self.status.step}

    @property
    def _is_refit(self) -> bool:
        return any(one.is_refit for one in self.status.gates.values())

    @cached_property
    def _waits(self) -> Mapping[str, Plain]:
        return {one["name"]: one["wait"] for one in self.gates if "wait" in one}

    @cached_property
    def _arrivals(self) -> Mapping[str, GateArrivals]:
        is_same = self.before.get("attempt") == self.status.attempt
        stored = {
            one["name"]: GateArrivals.model_validate(one["arrivals"])
            for one in self.before.get("gates", ())
            if is_same and "arrivals" in one
        }
        traffic = self.before.get("traffic", {})
        share = traffic.get("desiredWeight") or traffic.get("mirrorPercent", 0)
        share = self.status.mirror if self.status.is_external else share
        named = {*self._waits, *(name for one in self._analyses.values() for name in one.gates)}
        return {
            name: add_arrivals(stored.get(name), state.evidence.samples, share, self.now)
            for name, state in self.status.gates.items()
            if name in named
        }

    @cached_property
    def _silent(self) -> Mapping[str, datetime]:
        """When the samples stopped, for each awaited gate that they no longer reach."""
        status, found = self.status, {}
        if status.pause or status.blind_since or status.interruption or not status.step_since:
            return {}
        if self._is_refit:  # its steps end without more data
            return {}
        for name in filter(self._is_counting, self._waits):
            arrivals, maturity = self._arrivals[name], status.gates[name].test.maturity or 0
            last = arrivals.last_at or self.now
            least_gap = _DAY_SECONDS if "days" in self._waits[name] else 0.0
            least_gap = max(least_gap, maturity / _COHORTS if arrivals.first_at else maturity / 2)
            if has_stopped(arrivals, self.now - max(last, status.step_since), least_gap):
                found[name] = last
        return found

    @cached_property
    def _needs(self) -> Mapping[str, int | None]:
        """The samples that one proof of safety takes, for each gate that has any."""
        states = ((name, self.status.gates[name]) for name in self._arrivals)
        return {name: estimate_safe_samples(one.test, one.evidence) for name, one in states}

    def _is_counting(self, name: str) -> bool:
        """Return whether more samples are all that a gate needs. Its status names other needs."""
        live = self.status.gates[name].evidence
        has_problem = live.unpaired or (live.paired and live.paired.problem)
        code = self._waits.get(name, {}).get("code")
        return code in _COUNTING and not (has_problem or live.review.basis)

    def _describe_silence(self, hold: Hold) -> Plain:
        states = [self.status.gates[name] for name in self._silent]
        since, names = max(self._silent.values()), ", ".join(sorted(self._silent))
        has_begun = any(one.evidence.samples for one in states)
        period = f"since {since:%Y-%m-%d %H:%M} UTC" if has_begun else "yet"
        source = "predictions are logged" if self.spec.is_external else "clients send requests"
        if any(one.test.kind not in BURST_METRICS for one in states):
            source += ", and that their labels or events are submitted"
        message = f"{hold.message}, but no data has arrived for {names} {period}"
        remedy = f"Make sure that {source}"
        return {"needs_user": True, "message": message[:MAX_HOLD_TEXT], "remedy": remedy}

    def _extend_gate(self, gate: Plain) -> Plain:
        if (arrivals := self._arrivals.get(name := gate["name"])) is None:
            return gate
        more: Plain = {
            "arrivals": arrivals.model_dump(mode="json", by_alias=True, exclude_defaults=True)
        }
        if name in self._waits:
            more["wait"] = wait = dict(self._waits[name])
            left = self._count_missing(name, self.status.step, 0)
            if left and self._is_counting(name):
                wait.setdefault("neededSamples", wait["samples"] + left)
            if name in self._silent:
                wait["silentSince"] = format_timestamp(self._silent[name])
        return gate | more

    def _count_missing(self, name: str, index: int, ahead: int) -> int | None:
        """Return the samples that a step lacks, given how many more arrive before it starts."""
        state, gate = self.status.gates[name], self.spec.gate(name)
        live, is_current = state.evidence, index == self.status.step
        is_kept = is_current or live.paired is not None or counts_users_once(state)
        missing = 0
        if not is_kept or find_unproven(self.status, (name,)):
            if (needed := self._needs[name]) is None:
                return None
            missing = needed - (live.safe_samples + ahead) * is_kept
        is_last = not any(name in one.gates for at, one in self._analyses.items() if at > index)
        if is_last and gate.confirm_bursts and has_constant_limit(gate):
            if (total := estimate_burst_samples(state.test, live)) is None:
                return None
            missing = max(missing, total - live.candidate.total - ahead)
        # A gate that is open although its test has enough waits for a segment or a suspicion.
        return None if is_current and missing <= 0 else max(missing, 0)

    def estimate(self) -> Plain | None:
        """Return the field `forecast`, unless the end of the current step is unknown."""
        status, holds = self.status, self.status.holds
        is_held = any(h.blocking and (h.needs_user or h.kind not in _PASSING) for h in holds)
        is_held = is_held or self._is_refit
        if is_held or self._silent or status.pause or not get_step(self.spec, status):
            return None
        durations, ahead = list[tuple[float, bool]](), defaultdict[str, float](float)
        share = status.weight or status.mirror
        for index, step in enumerate(self.spec.strategy.plan[status.step :], status.step):
            share = step.mirror.percent if step.mirror else step.set_weight or share
            rates = {k: find_rate(one, self.now) * share / 100 for k, one in self._arrivals.items()}
            durations.append(self._estimate_step(index, rates, ahead))
            for name, rate in rates.items():
                ahead[name] += rate * durations[-1][0]
        if self._waits and not (durations[0][1] or self._has_lower_bound()):
            return None
        awaited = {name for one in self._analyses.values() for name in one.gates}
        others = (one for one in holds if one.kind not in {*_PASSING, HoldKind.LATER_STEPS})
        is_known = all(known for _, known in durations) and all(
            one.kind == HoldKind.OBJECTIVE and awaited.issuperset(one.subjects) for one in others
        )
        return {
            "stepEndsAt": self._format_end(durations[0][0]),
            "promotionAt": self._format_end(sum(seconds for seconds, _ in durations)),
            **({} if is_known else {"isEarliest": True}),
        }

    def _has_lower_bound(self) -> bool:
        """Return whether all awaited gates receive samples, and one is known to need more."""
        return all(self._is_counting(k) and self._arrivals[k].rate for k in self._waits) and any(
            wait["samples"] < wait["minSamples"]
            or "days" in wait
            or self._count_missing(name, self.status.step, 0)
            for name, wait in self._waits.items()
        )

    def _format_end(self, seconds: float) -> str:
        return format_timestamp(self.now + timedelta(seconds=ceil(min(seconds, _MAX_SECONDS))))

    def _estimate_step(
        self, index: int, rates: Mapping[str, float], ahead: Mapping[str, float]
    ) -> tuple[float, bool]:
        """Return the seconds that a step still takes, and False if it may take any time longer."""
        step, is_current = self.spec.strategy.plan[index], index == self.status.step
        spent = self.status.time_in_step(self.now).total_seconds() * is_current
        if step.pause and step.pause.duration is not None:
            return max(step.pause.duration.total_seconds() - spent, 0), True
        if (analysis := step.analysis) is None:
            return 0, bool(step.set_weight or step.mirror)
        gates = [
            self._estimate_gate(name, index, rates.get(name, 0), round(ahead.get(name, 0)))
            for name in (self._waits if is_current else analysis.gates)
        ]
        seconds = max([analysis.min_duration.total_seconds() - spent, 0, *(t for t, _ in gates)])
        limit = max(find_time_limit(self.spec, analysis).total_seconds() - spent, 0)
        if seconds > limit and analysis.on_inconclusive is OnInconclusive.PROCEED:
            return limit, True
        return seconds, all(known for _, known in gates) and (is_current or seconds <= limit)

    def _estimate_gate(self, name: str, index: int, rate: float, ahead: int) -> tuple[float, bool]:
        if not (rate and self._is_counting(name)):
            return 0, False
        wait = self._waits.get(name, {}) if index == self.status.step else {}
        missing, arrivals = self._count_missing(name, index, ahead), self._arrivals[name]
        least = wait.get("minSamples", 0) - wait.get("samples", 0)
        seconds = max(max(missing or 0, least) / rate, wait.get("days", 0) * _DAY_SECONDS)
        # A rate that was measured within one upload says nothing about the next one.
        assert arrivals.first_at is not None
        is_steady = (self.now - arrivals.first_at).total_seconds() >= arrivals.longest_gap / 2
        has_segments = bool(self.status.gates[name].evidence.segments)
        return seconds, missing is not None and is_steady and not has_segments


def add_arrivals(
    before: GateArrivals | None, samples: int, share: int, now: datetime
) -> GateArrivals:
    """Return the measurement after a period in which the candidate had `share` percent."""
    if before is None or before.last_at is None or not share or now < before.last_at:
        kept = before or GateArrivals()
        return kept.model_copy(update={"samples": samples, "last_at": now})
    if samples <= before.samples or now == before.last_at:  # corrections can remove samples
        return before.model_copy(update={"samples": min(samples, before.samples)})
    gap = (now - before.last_at).total_seconds()
    if before.first_at is None:
        first_gap = round(min(gap, _MAX_FIRST_GAP_SECONDS))
        return GateArrivals(samples=samples, first_at=now, last_at=now, longest_gap=first_gap)
    horizon = max(_MIN_HORIZON_SECONDS, _RECENT_PART * (now - before.first_at).total_seconds())
    earlier = before.window * exp(-gap / horizon)
    count = before.rate * earlier + (samples - before.samples) * 100 / share
    return GateArrivals(
        samples=samples,
        first_at=before.first_at,
        last_at=now,
        rate=float(f"{count / (earlier + gap):.4g}"),
        window=round(earlier + gap, 3),
        longest_gap=round(max(gap, before.longest_gap - _GAP_DECAY * gap), 3),
    )


def find_rate(arrivals: GateArrivals, now: datetime) -> float:
    """Return the samples per second under all traffic. An unusual silence lowers the rate."""
    if not (arrivals.last_at and arrivals.window):
        return 0.0
    silence = (now - arrivals.last_at).total_seconds()
    overdue = max(silence - min(arrivals.longest_gap, arrivals.window), 0)
    return arrivals.rate * arrivals.window / (arrivals.window + overdue)


def has_stopped(arrivals: GateArrivals, silence: timedelta, least_gap: float = 0) -> bool:
    """Return whether a silence is much longer than the usual time between samples."""
    usual = timedelta(seconds=max(arrivals.longest_gap, least_gap))
    return silence > max(MIN_SILENCE, _USUAL_GAPS * usual)


def measurement_to_dict(gate: Gate, state: GateState) -> Plain:
    """Return how to read a gate's estimate, and the rate of bad events of each revision."""
    arms = {"stableRate": state.evidence.stable, "candidateRate": state.evidence.candidate}
    rates = {key: round(arm.bad / arm.total, 6) for key, arm in arms.items() if arm.total}
    shown: Plain = {
        "scale": _find_scale(gate, state),
        **(rates if METRICS[gate.metric].axis else {}),
    }
    if get_concern(gate, state) is Concern.FLAGS_MOVED:
        figures = list_pair_figures(state.test, state.evidence)[:2]
        shown["tradeOff"] = ", ".join(
            f"{one.name} from {one.stable:.1%} to {one.candidate:.1%}" for one in figures
        )
    if (review := state.evidence.review).basis:
        basis = "Agreement" if review.is_label_free else "Reviews"
        shown["review"] = _review_to_dict(state) | {"basis": basis}
    return shown


def _review_to_dict(state: GateState) -> Plain:
    review = state.evidence.review
    return {"rows": review.rows.value, "labels": review.labels, "skipped": review.skipped}


def _add_reviews(spec: Spec, status: Status, gates: list[Plain]) -> list[Plain]:
    more: Plain = {name: {"basis": "Similarity"} for name in find_excused_gates(spec, status)}
    if name := find_requesting_gate(spec, status):
        state = status.gates[name]
        more[name] = _review_to_dict(state) | {"remaining": state.evidence.review.remaining}
    return [
        one | {"review": one.get("review", {}) | more[one["name"]]} if one["name"] in more else one
        for one in gates
    ]


def _find_scale(gate: Gate, state: GateState) -> str:
    if gate.metric is Metric.REJECTION_RATE:
        return "Difference"
    if gate.comparison is Comparison.RELATIVE or gate.metric in RATIO_BY_CONSTANT:
        return "Ratio"
    if gate.comparison is Comparison.ABSOLUTE:
        return "Value"
    return "Difference" if state.test.in_target_unit else METRICS[gate.metric].scale


def add_waits(spec: Spec, status: Status, gates: list[Plain], now: datetime) -> list[Plain]:
    """Add the field `wait` to the status of each gate that the current step waits for."""
    gates = _add_reviews(spec, status, gates)
    is_in_step = status.phase in {Phase.SHADOWING, Phase.PROGRESSING}
    awaited = find_awaited_gates(spec, status) if is_in_step else ()
    if not awaited or not status.gates.keys() >= set(awaited):
        return gates
    names = status.gates.keys() & find_open_gates(spec, status)
    waits = {name: _wait_to_dict(spec, status, name) for name in names}
    for name in names.intersection(find_gates_without_requests(spec, status, now)):
        waits[name]["code"] = "NoRequests"
    return [one | {"wait": waits[one["name"]]} if one["name"] in waits else one for one in gates]


def _wait_to_dict(spec: Spec, status: Status, name: str) -> Plain:
    state, plan = status.gates[name], spec.strategy.plan
    test, evidence, analysis = state.test, state.evidence, plan[status.step].analysis
    assert analysis is not None
    wait: Plain = {
        "samples": evidence.safe_samples,
        "minSamples": test.min_samples,
        "timeoutSeconds": round(find_time_limit(spec, analysis).total_seconds()),
    }
    if code := _find_need(state):
        wait["code"] = code
    found = assess(test, evidence)
    if found.more_days:
        return wait | {"days": found.more_days}
    # Once the overall test has its proof, the gate waits for a segment or for `minSamples`.
    is_proven = evidence.e_safe * test.alpha_safe >= 1
    if found.more_labels and not (found.more_groups or code or is_proven):
        wait["neededSamples"] = evidence.safe_samples + estimate_more_samples(test, evidence)
    keeps_evidence = evidence.paired or counts_users_once(state)
    began_earlier = keeps_evidence and any(one.analysis or one.pause for one in plan[: status.step])
    if not (began_earlier or test.maturity):  # or else the time in this step gives no rate
        wait["progress"] = round(min(log(max(evidence.e_safe, 1)) / -log(test.alpha_safe), 1.0), 2)
    return wait


def _find_need(state: GateState) -> str:
    past = state.backtest
    is_safe = state.evidence.verdict is Verdict.SAFE and not state.suspects_harm
    needs = {
        "LabelMismatch": describe_mismatch(state.test, state.evidence),
        "DominantUser": is_dominated(state),
        "LivePairs": past and past.is_safe and past.matches_live is None,
        "OtherGates": is_safe and state.evidence.review.basis,
        "Bursts": is_safe,
        "Users": counts_users_once(state) or state.by_user,
    }
    return next((code for code, holds in needs.items() if holds), "")
