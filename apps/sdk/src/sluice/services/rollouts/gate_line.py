"""One short line about a gate, without statistics, for terminals and the console."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final

from sluice_core.api.metric import (
    BURST_METRICS,
    METRICS,
    POSITIVE_METRICS,
    TALLY_METRICS,
    Family,
    GateRole,
    Metric,
    get_baseline,
    select_metrics,
)
from sluice_core.api.status import GateStatus, GateWait, ModelDeploymentStatus
from sluice_core.phase import NOT_RECOMMENDED, TRIAL_PHASES, Phase
from sluice_core.tally import ROW_NOUNS
from sluice_core.text import format_count
from sluice_judge.formatting import format_percent
from sluice_judge.pair_evidence import Concern
from sluice_kube.resources import Object

from sluice.services.messages.durations import format_seconds
from sluice.services.rollouts.phrases import CONCERN_LABELS, CONCERNS, HARMS, OBSTACLES, WARNINGS

SHARE_METRICS: Final = select_metrics(lambda one: one.is_share)
"""The metrics whose segments show a percentage."""
NOT_EVALUATED: Final = "not evaluated yet"
SETTLING_SECONDS: Final = 30.0
_EARLY_WARNINGS: Final = frozenset({"OneOutcome", "SelectiveLabels", "EarlierLabels"})
"""The first labels of a step often cause these, so they count only after `SETTLING_SECONDS`."""
_COSTS_OF_RECALL: Final[dict[str, str]] = {
    Concern.FLAGS_MOVED: "it flags many more rows",
    Concern.SUSPECTED: "it may gain recall only by flagging more rows",
}


@dataclass(frozen=True, slots=True)
class GateLine:
    """The state of a gate in plain words."""

    name: str
    label: str
    """The verdict, `Waiting`, `No data`, or the label of a concern."""
    tone: str
    """`good`, `bad`, `warn`, `active` or `plain`."""
    text: str
    remedy: str = ""
    """What a user must do so that a waiting gate can decide, if anything."""
    is_quiet: bool = False
    """Whether the gate neither holds the rollout nor has found anything."""


def describe_gate(
    gate: GateStatus,
    status: ModelDeploymentStatus | None = None,
    now: datetime | None = None,
    maturity: str = "",
) -> GateLine:
    """Describe an item of `status.gates`. Omit `status` for an earlier attempt.

    `maturity` is the age at which the gate counts a request, if it waits for one.
    """
    line = _add_review(
        _describe_state(gate, status or ModelDeploymentStatus(), now, maturity), gate
    )
    is_result = line.tone == "good" and gate.role == GateRole.OBJECTIVE
    has_gap = any(one.code != "NoPredictions" for one in gate.unjudged_columns)
    has_news = is_result or has_gap or gate.warning_code or gate.review
    line = replace(line, is_quiet=line.tone in {"good", "plain"} and not has_news)
    return replace(line, text=f"{line.text} (backtest)") if gate.from_backtest else line


def find_maturity(spec: Object, name: str) -> str:
    """Return the age at which a gate of a spec counts a request, or "" if it does not wait."""
    gate: Object = next((one for one in spec.get("gates") or () if one.get("name") == name), {})
    return str((gate.get("labels") or gate.get("kpi") or {}).get("maturity", ""))


def describe_concern(gate: GateStatus, accepted: Collection[str]) -> str:
    """Return a short label for the concern of a gate, or "" if it has none."""
    if not gate.concern:
        return ""
    label = CONCERN_LABELS.get(gate.concern, "Trade-off")
    return f"{label} (accepted)" if f"{gate.name}/{gate.concern}" in accepted else label


def fold_gates(lines: Iterable[GateLine]) -> str:
    """Return one line that replaces the quiet gates, or "" if that would save nothing."""
    quiet = [one for one in lines if one.is_quiet]
    groups = (
        (", ".join(one.name for one in quiet if one.tone == tone), state)
        for tone, state in (("good", "Safe"), ("plain", "no verdict"))
    )
    listed = "; ".join(f"{names} ({state})" for names, state in groups if names)
    return f"Nothing found: {listed}" if len(quiet) > 1 else ""


def _add_review(line: GateLine, gate: GateStatus) -> GateLine:
    review = gate.review
    if not review or gate.error:
        return line
    basis, noun, text = review.basis, ROW_NOUNS.get(review.rows, "row"), line.text
    if basis == "Similarity":
        return replace(line, text="not judged on labels, because the models' outputs are similar")
    if basis == "Agreement":
        return replace(line, text=f"{text} (the models almost never disagree)")
    if basis:
        done = format_count(review.labels, f"reviewed {noun}")
        is_plain = line.tone in {"active", "plain"} and gate.verdict == "Inconclusive"
        text = f"no verdict after {done}" if is_plain else f"{text} ({done})"
    can_decide = not gate.trade_off and gate.concern != Concern.CUMULATIVE_LOSS
    if (remaining := review.remaining) and (basis or can_decide):
        text += (
            f"; about {remaining:,} to go"
            if basis
            else f"; or review about {format_count(remaining, noun)}"
        )
        if skipped := review.skipped:
            text += f"; the worst is assumed for {format_count(skipped, 'skipped or erased row')}"
    return replace(line, text=text)


def _describe_state(
    gate: GateStatus, status: ModelDeploymentStatus, now: datetime | None, maturity: str
) -> GateLine:
    name = gate.name
    is_running = (status.pause or status).phase in TRIAL_PHASES
    concern = describe_concern(gate, status.accepted)
    is_rejected = status.phase in {Phase.ROLLING_BACK, Phase.ROLLED_BACK, NOT_RECOMMENDED}
    label = concern if concern and not is_rejected else gate.verdict
    if gate.verdict == "Harm":
        is_observed = gate.role == GateRole.OBSERVE
        text = _describe_harm(gate) + (" (not enforced)" if is_observed else "")
        return GateLine(name, label, "warn" if concern or is_observed else "bad", text)
    is_accepted = f"{name}/{gate.concern}" in status.accepted
    if concern and not (is_accepted and is_running and gate.wait):
        return GateLine(name, label, "warn", _describe_finding(gate))
    if gate.error and (is_running or gate.verdict != "Safe") and not is_starting(status):
        return GateLine(name, "No data", "warn", gate.error)
    if is_running and gate.wait:
        return _describe_wait(gate, gate.wait, status, now or datetime.now(UTC), maturity)
    code = gate.warning_code
    if gate.verdict == "Safe":
        text = _join(": ", "within its margin", _measure(gate))
        return GateLine(name, "Safe", "good", _join("; ", text, WARNINGS.get(code, "")))
    unit, samples = _find_unit(gate), gate.samples
    text = f"no verdict after {format_count(samples, unit)}" if samples else f"no {unit}s"
    text = _join("; ", text, WARNINGS.get(code, ""))
    text = _describe_obstacle(gate, code)[0] if code in OBSTACLES else text
    return GateLine(name, "Inconclusive", "plain", text)


def is_starting(status: ModelDeploymentStatus) -> bool:
    """Return whether the gates cannot have data yet, because the candidate is not ready."""
    return status.phase == Phase.PREPARING and status.code != "WaitingForMetricsSource"


def _describe_obstacle(gate: GateStatus, code: str) -> tuple[str, str]:
    reason, remedy = OBSTACLES[code]
    return reason.format(baseline=get_baseline(gate.name)), remedy


def _describe_wait(
    gate: GateStatus, wait: GateWait, status: ModelDeploymentStatus, now: datetime, maturity: str
) -> GateLine:
    since = status.step.since
    is_early = since and not status.pause and _measure_age(since, now) < SETTLING_SECONDS
    if check := gate.backtest_check:
        tone = "active" if wait.code == "LivePairs" else "warn"
        return GateLine(gate.name, "Waiting", tone, check)
    for code in (wait.code, gate.warning_code):
        is_counted = code == "Bursts" and (wait.needed_samples or wait.silent_since)
        if code in OBSTACLES and not (is_counted or (is_early and code in _EARLY_WARNINGS)):
            text, remedy = _describe_obstacle(gate, code)
            return GateLine(gate.name, "Waiting", "warn" if remedy else "active", text, remedy)
    text = _describe_count(gate, wait, maturity)
    if wait.silent_since is None:
        return GateLine(gate.name, "Waiting", "active", text)
    age = format_seconds(_measure_age(wait.silent_since, now))
    silence = f"the last one arrived {age} ago" if gate.samples else ""
    return GateLine(gate.name, "Waiting", "warn", _join("; ", text, silence))


def _measure_age(moment: datetime, now: datetime) -> float:
    return max((now - moment).total_seconds(), 0)


def _describe_count(gate: GateStatus, wait: GateWait, maturity: str) -> str:
    unit = _find_unit(gate)
    count, least, needed = wait.samples, wait.min_samples, wait.needed_samples
    if not count and maturity:
        return f"nothing counted in this step yet; requests count when they are {maturity} old"
    if not count:
        return f"no {unit}s in this step yet; needs at least {max(least, 1):,}"
    if days := wait.days:
        return f"needs {unit}s for about {format_count(days, 'more day')}, because days can differ"
    if needed > least:
        step = 10 ** max(len(str(needed)) - 2, 0)  # round up to two digits
        return f"{count:,} of about {-(-needed // step) * step:,} {unit}s in this step"
    if count < least:
        return f"{count:,} of {'' if needed else 'at least '}{least:,} {unit}s in this step"
    gap = _describe_gap(gate) if wait.progress is None or wait.progress >= 1 else ""
    return gap or f"{format_count(count, unit)} in this step; needs more"


def _describe_gap(gate: GateStatus) -> str:
    """Return the segment or column that keeps a gate from being Safe, if there is one."""
    segments = [s for s in gate.segments if s.verdict != "Safe" and not s.thin]
    if not segments:
        return next((one.message for one in gate.unjudged_columns), "")
    more = f" and {format_count(len(segments) - 1, 'other segment')}" if segments[1:] else ""
    return f"needs more labels for {segments[0].column}={segments[0].value}{more}"


def needs_labels(gate: GateStatus) -> bool:
    """Return whether the samples of a gate are labelled predictions."""
    return gate.metric in TALLY_METRICS - {Metric.PREDICTED_TOTAL}


def lacks_labels(status: ModelDeploymentStatus) -> bool:
    """Return whether a gate needs more labels, and none are known to be on their way."""
    return not status.forecast and any(
        needs_labels(one) and one.verdict == "Inconclusive" and not one.wait.code
        for one in status.gates
        if one.wait
    )


def needs_events(gate: GateStatus) -> bool:
    """Return whether a gate counts the events that follow requests, such as feedback."""
    return gate.metric == Metric.BUSINESS_KPI


def suspects_harm(gates: Iterable[GateStatus], accepted: Collection[str]) -> bool:
    """Return whether a gate holds the rollout until more labels confirm or clear a suspicion."""
    return any(
        needs_labels(gate) and f"{gate.name}/{Concern.SUSPECTED}" not in accepted
        for gate in gates
        if gate.concern == Concern.SUSPECTED and gate.role != GateRole.OBSERVE
    )


def _find_unit(gate: GateStatus) -> str:
    if gate.wait and gate.wait.code == "Users":
        return "user"
    if needs_labels(gate):
        return "positive label" if gate.metric in POSITIVE_METRICS else "label"
    return "request" if gate.metric in BURST_METRICS else "prediction"


def _describe_finding(gate: GateStatus) -> str:
    if figures := gate.trade_off:
        return f"it changes {figures}"
    finding = CONCERNS.get(gate.concern, "")
    if gate.metric == Metric.DETECTION and (gate.estimate or 0) > 1:
        finding = _COSTS_OF_RECALL.get(gate.concern, finding)
    basis = "; on mature labels, " if gate.concern == Concern.RECENT_LOSS else ": "
    return _join(basis, finding, _measure(gate))


def _describe_harm(gate: GateStatus) -> str:
    harm = HARMS.get(gate.metric, "it was worse")
    worst = next((one for one in gate.segments if one.verdict == "Harm"), None)
    if worst is None:
        # These totals include the time or the traffic in which the candidate was healthy.
        is_diluted = (code := gate.warning_code) in {"LateHarm", "HarmInOneSource"}
        return f"{harm} {WARNINGS[code]}" if is_diluted else _join(": ", harm, _measure(gate))
    digits = ".1%" if gate.metric in SHARE_METRICS else ".4g"
    values = [f"{one:{digits}}" for one in (worst.candidate, worst.stable) if one is not None]
    figures = f"{' vs '.join(values)} for {get_baseline(gate.name)}" if values[1:] else ""
    return _join(": ", f"{harm}, most clearly for {worst.column}={worst.value}", figures)


def _measure(gate: GateStatus) -> str:
    """Return what a gate has measured, or "" if no single figure describes that."""
    metric, estimate, scale = gate.metric, gate.estimate, gate.scale
    if metric not in METRICS:
        return ""
    known, baseline = METRICS[Metric(metric)], get_baseline(gate.name)
    if gate.candidate_rate is not None:
        rate = gate.stable_rate
        stable = "" if rate is None else f"{format_percent(rate)} for {baseline}"
        return _join(" vs ", f"{format_percent(gate.candidate_rate)} {known.axis}", stable)
    if estimate is None:
        return ""
    own: dict[tuple[str, str], str] = {
        (Metric.ACCURACY, "Difference"): f"accuracy {100 * estimate:+.1f} points vs {baseline}",
        (Metric.PREDICTION_SHIFT, "Value"): f"{format_percent(estimate)} of predictions differ",
        (Metric.MEAN_SQUARED_ERROR, "Change"): (
            f"{known.noun} {estimate:+.1%} vs {baseline}, with outliers limited"
        ),
    }
    if (metric, scale) in own or known.family in {Family.DISTRIBUTION, Family.EVENTS}:
        return own.get((metric, scale), "")
    return {
        "Ratio": f"{known.noun} {estimate - 1:+.0%} vs {baseline}",
        "Change": f"{known.noun} {estimate:+.1%} vs {baseline}",
        "Difference": f"{known.noun} {round(estimate, 4):+zg} vs {baseline}",
        "Value": f"{known.noun} {estimate:.3g}",
    }.get(scale, "")


def _join(separator: str, *parts: str) -> str:
    return separator.join(filter(None, parts))
