"""The texts that digests of version 1 cover. NEVER REWORD ANYTHING IN THIS FILE.

Version 1 hashes the English texts of a status. To replay such a record, each message is rendered
again from its code and parameters, exactly as the version that wrote the record did. Nothing here
may call a function that formats current messages. New codes need no entry.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from sluice_core.message import Message
from sluice_judge.evidence import Effect

Template = str | Callable[..., str]
"""A format string, or a function of the parameters."""

WAITING_CODES = {
    "Waiting until a gateway enforces spec.access": "WaitingForGateway",
    "Waiting until no other namespace uses its name": "WaitingForName",
}
"""Texts that the reconciler must recognize in a status that was stored without codes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Wording:
    """The texts of one earlier version."""

    templates: Mapping[str, Template]
    format_limit: Callable[[timedelta], str]
    """Formats the parameter `limit`, which is a duration in seconds."""

    def render(self, text: str) -> str:
        """Return a text as that version wrote it. Texts that it did not have stay unchanged."""
        if not isinstance(text, Message):
            return text
        params = {name: self._render_param(name, value) for name, value in text.params.items()}
        try:
            template = self.templates[text.code]
            return template.format(**params) if isinstance(template, str) else template(**params)
        except (KeyError, TypeError):  # a later code, or a stored message without its parameters
            return str(text)

    def _render_param(self, name: str, value: Any) -> Any:
        if name == "limit":
            return self.format_limit(timedelta(seconds=value))
        if isinstance(value, tuple):
            return tuple(self.render(item) for item in value)
        return self.render(value)


def _duration(span: timedelta) -> str:
    millis, text = round(span / timedelta(milliseconds=1)), ""
    for unit, size in (("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)):
        count, millis = divmod(millis, size)
        text += f"{count}{unit}" if count else ""
    return text or "0s"


def _after(separator: str, text: str) -> str:
    return f"{separator}{text}" if text else ""


def _number(value: float | None, missing: str, digits: str = ".3g") -> str:
    return missing if value is None else format(value, digits)


def _bounds(effect: Effect, lowest: str, highest: str, digits: str = ".3g") -> str:
    return f"[{_number(effect.lo, lowest, digits)}, {_number(effect.hi, highest, digits)}]"


def _ratio(effect: Effect) -> str:
    return f"{_number(effect.est, 'unknown')} {_bounds(effect, '0', 'inf')}"


def _rate(effect: Effect) -> str:
    return "unknown" if effect.est is None else f"{effect.est:.3g} {_bounds(effect, '0', '1')}"


def _gain(effect: Effect) -> str:
    if effect.est is None:
        return "unknown"
    return f"{effect.est:+.2%} {_bounds(effect, '-100.00%', '+100.00%', '+.2%')}"


def _growth(effect: Effect, digits: str) -> str:
    return f"{_number(effect.est, 'unknown', digits)} {_bounds(effect, '-inf', 'inf', digits)}"


_METRICS = {
    "ErrorRate": "errors",
    "LatencyExceedance": "slow answers",
    "Accuracy": "wrong answers",
    "MeanAbsoluteError": "mean error",
    "PredictionShift": "predictions",
    "FeatureDrift": "inputs",
    "SampleRatio": "requests",
    "LabelCoverage": "answers without a label",
    "BusinessKPI": "worth of an answer,",
    "Counters": "bad events",
}


def _metric(metric: str) -> str:
    name, space, rest = metric.partition(" ")
    return f"{_METRICS.get(name, name)}{space}{rest}"


def _step_title(name: str | None, kind: str, percent: int | None) -> str:
    return name or {"set_weight": f"weight {percent}", "mirror": f"mirror {percent}"}.get(
        kind, kind
    )


def _sources(gates: tuple[str, ...], errors: tuple[str, ...]) -> str:
    return "; ".join(f"{gate}: {error}" for gate, error in zip(gates, errors, strict=True))


def _class_shift(ending: str) -> Template:
    return lambda metric, name, candidate, stable, effect: (
        f"{_metric(metric)}: {name} {candidate[0]:,} of {candidate[1]:,} vs {stable[0]:,} of"
        f" {stable[1]:,}; ratio {_number(effect.est, 'unknown')}, {ending}"
    )


def _feature_drift(ending: str) -> Template:
    return lambda name, count, total, share, effect: (
        f"inputs: {name} {count:,} of {total:,}, {share:.3g} in training; ratio {_ratio(effect)},"
        f" {ending}"
    )


def _sample_ratio(expected: str) -> Template:
    return lambda metric, candidate, total, effect: (
        f"{_metric(metric)}: {candidate:,} of {total:,} to the candidate; odds over those"
        f" {expected} {_ratio(effect)}"
    )


_RULES: dict[str, Template] = {
    "ActionIgnored": "{verb} of {revision} {detail}",
    "ActionNotPossible": lambda phase, revision: (
        f"is not possible in phase {phase} ({revision or 'no candidate'})"
    ),
    "ActionSuperseded": "was skipped, because {verb} of {revision} takes precedence",
    "AllStepsDone": "all steps done",
    "BakeEnded": "Bake is over; the previous revision is removed",
    "BakeEndedEarly": "Bake ended early: the spec now names {revision}",
    "Baking": "Baking for another {seconds:.0f} s",
    "CandidateFailed": "{revision} failed: {detail}",
    "CandidateNotReady": "{revision} was {detail}",
    "CandidateRemoved": "{revision} has no traffic: {detail}",
    "Deleted": "Removing routes and servers",
    "Failed": "{revision} cannot serve: {detail}",
    "FirstModel": "first model",
    "GateHarm": "Gate {gate}: {detail}",
    "GateSafe": "Gate {gate}: {detail}",
    "Inconclusive": "{detail} undecided after {limit}",
    "Initializing": "Starting {revision}",
    "MetricsTimeout": "{gate} has had no metrics for {limit}: {detail}",
    "NoMetrics": "No metrics for longer than noDataLimit; see the gates",
    "NotReadyAfterRestart": "{revision} was not ready again for {seconds:.0f} s",
    "NotReadyWithTraffic": "{revision} had traffic but was not ready for {seconds:.0f} s",
    "PauseEnded": "No longer paused: {reason} is over",
    "Pausing": "Pausing for another {seconds:.0f} s",
    "ProgressDeadlineExceeded": lambda limit, detail: (
        f"not ready within {limit}{_after(': ', detail)}"
    ),
    "Promoted": "{revision} is stable now",
    "Promoting": "{revision} gets all traffic",
    "RemovingRoutes": "Removing {revision} from all routes",
    "Reverted": "The spec names {revision} again",
    "RevisionUnavailable": lambda revision, detail: (
        f"{revision} does not answer{_after(': ', detail)}"
    ),
    "RolloutStarted": "Attempt {attempt}: {revision}",
    "Serving": "{revision} answers all requests",
    "StableAway": (
        "{detail}; {revision} answers in its place until it does; `promote --full` makes"
        " {revision} stable"
    ),
    "StableAwayInShadow": (
        "{detail}, and {revision} only gets copies of requests; `promote --full` makes"
        " {revision} stable"
    ),
    "StepStarted": lambda step, steps, name, kind, percent: (
        f"Step {step} of {steps}: {_step_title(name, kind, percent)}"
    ),
    "SteppedByHand": lambda gates, detail: (
        f"{detail} (without proof of {', '.join(gates)})" if gates else detail
    ),
    "Superseded": "The spec now names {revision}",
    "Suspended": "Suspended by spec.suspend",
    "TrafficDrift": lambda detail: (
        f"The router does not apply the desired traffic: {detail or 'its routes differ'}"
    ),
    "Unapproved": "No approval within {limit}",
    "Unproven": lambda weight, gates: (
        f"Weight {weight} waits for proof of safety by {', '.join(gates)}"
    ),
    "UnprovenGates": lambda gates, detail: ", ".join(
        f"{gate} ({why})" if why else gate for gate, why in zip(gates, detail, strict=True)
    ),
    "UserAction": lambda verb, by, reason: f"{verb}{_after(' by ', by)}{_after(': ', reason)}",
    "WaitingForApproval": "Waiting for approval (Promote)",
    "WaitingForGates": "Waiting for {detail}; {seconds:.0f} s left",
    "WaitingForMetrics": lambda detail: f"Waiting for metrics: {'; '.join(detail)}",
    "WaitingForMetricsSource": lambda revision, gates, detail: (
        f"Waiting for metrics before sending traffic to {revision}: {_sources(gates, detail)}"
    ),
    "WaitingForMinDuration": "All gates are safe; staying for another {seconds:.0f} s",
    "WaitingForReady": "Waiting for {revision} to be ready",
    "WaitingForResume": "Waiting for Resume: the step has no duration",
    "WaitingForRouter": "Waiting for the router to report weight {weight}",
}

_GATE_ERRORS: dict[str, Template] = {
    "BinNamesTooLong": (
        "bins whose names and counts take {length:,} characters; at most {maximum:,} are kept; give"
        " the inputs shorter names, or fewer"
    ),
    "DuplicateTableRow": "a table that names something twice",
    "InvalidCounts": "impossible counts of {role}: {bad} bad of {total}",
    "InvalidCoverage": "impossible counts of {role}: {labelled} labelled of {matured}",
    "InvalidErrorSums": "impossible errors of {role}: {total:g} in {count:,} answers",
    "InvalidPairs": "impossible counts of pairs: {worse}, {same}, {better}",
    "InvalidSums": "impossible worth of {role}: {total:g} in {count:,} answers",
    "LowLabelCoverage": (
        "{labelled:,} of {matured:,} matured answers of {role} have a label, less than"
        " {minimum:.0%}"
    ),
    "MissingCounts": "no counts of {role}",
    "MissingCoverage": "no counts of matured answers",
    "MissingLatencyBuckets": "no counts at any edge",
    "MissingPairs": "no counts of pairs",
    "MissingProfileShares": "a table without the shares of the profile",
    "MissingSums": "no sums of worth",
    "MissingTable": "no table of counts",
    "NegativeTableCount": "impossible counts in the table: less than none",
    "SourceError": "{detail}",
    "StableUnavailable": "stable does not answer, so there is nothing to compare with",
    "TableCountExceedsTotal": "impossible counts in the table: more than all",
    "TooManyBins": "{bins:,} bins; at most {maximum:,} are judged at once",
    "UnequalTableColumns": "a table whose columns are not equally long",
}

_FINDINGS: dict[str, Template] = {
    "AccuracySummary": lambda metric, worse, better, total, effect: (
        f"{_metric(metric)}: {worse:,} by candidate alone, {better:,} by stable alone, of"
        f" {total:,} pairs; gain {_gain(effect)}"
    ),
    "ClassShiftSummary": _class_shift("the strongest evidence"),
    "DisagreementSummary": lambda differing, total, margin, effect: (
        f"predictions: {differing:,} of {total:,} pairs differ; share {_rate(effect)}, limit"
        f" {margin:.3g}"
    ),
    "ErrorGrowthSummary": lambda metric, means, count, in_target_unit, effect: (
        f"{_metric(metric)}: {means[0]:.4g} vs {means[1]:.4g} on {count:,} pairs; growth"
        f" {_growth(effect, '+.4g' if in_target_unit else '+.2%')}"
    ),
    "FeatureDriftSummary": _feature_drift("the strongest evidence"),
    "Findings": "{summary}; {proof}",
    "FindingsWithShares": "{detail}; the candidate got {observed:.2%}, expected {expected:.2%}",
    "HarmProven": "harm proven, e={e:.3g} > {needed:.3g}",
    "LabelMismatch": (
        "the labels match neither revision: {wrong:,} of {labelled:,} are other than predicted, so"
        " they cannot prove safety; check how labels are written, and whether their request ids are"
        " those of the answers"
    ),
    "MeanErrorSummary": lambda metric, mean, count, margin, effect: (
        f"{_metric(metric)}: {mean:.4g} {_bounds(effect, '0', 'inf', '.4g')} of {count:,}, limit"
        f" {margin:.4g}"
    ),
    "MeanSummary": lambda metric, candidate, stable, effect: (
        f"{_metric(metric)}: {candidate[0]:.4g} of {candidate[1]:,} vs {stable[0]:.4g} of"
        f" {stable[1]:,}; ratio {_ratio(effect)}"
    ),
    "NoClassesYet": lambda metric: f"{_metric(metric)}: no classes yet",
    "NoInputsYet": "inputs: none yet",
    "NoLabelsYet": lambda metric: f"{_metric(metric)}: no labelled answers yet",
    "NoPredictionsYet": lambda metric: f"{_metric(metric)}: no answers yet",
    "RateSummary": lambda metric, bad, total, margin, effect: (
        f"{_metric(metric)}: {bad:,} of {total:,}; rate {_rate(effect)}, limit {margin:.3g}"
    ),
    "RatioSummary": lambda metric, candidate, stable, effect: (
        f"{_metric(metric)}: {candidate[0]:,} of {candidate[1]:,} vs {stable[0]:,} of"
        f" {stable[1]:,}; ratio {_ratio(effect)}"
    ),
    "SafetyProven": "safety proven, e={e:.3g} > {needed:.3g}",
    "SampleRatioSummary": _sample_ratio("expected"),
    "TooFewSamples": (
        "inconclusive, {samples:,} of {minimum:,} samples; harm e={harm[0]:.3g} of {harm[1]:.3g}"
    ),
    "Undecided": (
        "inconclusive, harm e={harm[0]:.3g} of {harm[1]:.3g}, safety e={safe[0]:.3g} of"
        " {safe[1]:.3g}"
    ),
    "UnusableLabels": "inconclusive, {detail}",
}

_FIRST_RELEASE: dict[str, Template] = {
    "ActionNotPossible": lambda phase, revision: (
        f"does not fit: {phase}, {revision or 'no candidate'}"
    ),
    "ActionSuperseded": "was overtaken by {verb} of {revision}",
    "BakeEnded": "The old revision is let go",
    "BakeEndedEarly": "Bake ended early: {revision} is wanted",
    "ClassShiftSummary": _class_shift("the most telling"),
    "FeatureDriftSummary": _feature_drift("the most telling"),
    "FindingsWithShares": "{detail}; the candidate got {observed:.2%}, wanted were {expected:.2%}",
    "MetricsTimeout": "{gate} has had no counts for {limit}: {detail}",
    "NoMetrics": "No counts; see the gates",
    "RemovingRoutes": "Taking {revision} off all routes",
    "Reverted": "{revision} is wanted again",
    "SampleRatioSummary": _sample_ratio("wanted"),
    "Superseded": "{revision} is wanted instead",
    "TrafficDrift": lambda detail: (
        f"The router does not carry the wanted traffic: {detail or 'drift'}"
    ),
    "Unapproved": "Nobody approved within {limit}",
    "Unproven": lambda weight, gates: (
        f"Weight {weight} needs proof that {', '.join(gates)} is safe"
    ),
    "WaitingForMetrics": lambda detail: f"No counts: {'; '.join(detail)}",
    "WaitingForMetricsSource": lambda revision, gates, detail: (  # noqa: ARG005 - not shown then
        f"No counts yet, so no request: {_sources(gates, detail)}"
    ),
    "WaitingForResume": "Waiting for Resume, as the step says",
}
"""Where the first release differs."""

_TEMPLATES = _RULES | _GATE_ERRORS | _FINDINGS
WORDINGS = (
    Wording(templates=_TEMPLATES, format_limit=_duration),
    Wording(templates=_TEMPLATES | _FIRST_RELEASE, format_limit=str),
)
"""The last wording with digests of version 1, and that of the first release. A record does not
specify which one it has, so a replay tries both."""
