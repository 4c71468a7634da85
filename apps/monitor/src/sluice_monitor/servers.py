"""Gives a user's own server advice that it can follow, because it has no package to retrain."""

from dataclasses import replace
from typing import Final

from sluice_core.api.modelmonitor import Signal
from sluice_core.api.server import Server

from sluice_monitor.assessment import Assessment
from sluice_monitor.finding import NO_PREDICTIONS, NO_SAMPLE, Finding
from sluice_monitor.logged import BASELINE_ROWS

_DRAFT: Final = "draft the next version with --sample, --target and --predicted"
_NEEDS_NO_PREDICTIONS: Final = frozenset({Signal.SILENCE, Signal.STALE, Signal.KPI_DECLINE})
_MESSAGES: Final = {
    "NoReference": "The relay has not reported to the ledger yet",
    "NoHoldout": f"The error is measured, but has no baseline; to add one, {_DRAFT}",
    "NoCalibration": "This needs the hold-out predictions of a model package",
}


def advise_on_server(found: Assessment, server: Server | None) -> Assessment:
    """Return the assessment of a revision, without the findings that need a package."""
    if server is None:
        return found
    if server.is_judged_on_feedback:
        findings = tuple(
            one
            if one.signal in _NEEDS_NO_PREDICTIONS
            else Finding(signal=one.signal, alarm=None, reason="NoProfile", message=NO_PREDICTIONS)
            for one in found.findings
        )
        return replace(found, findings=findings, performance=None)
    note = {"message": "No estimate: it needs the hold-out predictions of a model package."}
    return replace(
        found,
        findings=tuple(
            _adapt(one, has_sample=bool(server.sample))
            if server.is_relayed
            else _adapt_to_logs(one)
            for one in found.findings
        ),
        performance=found.performance and found.performance.model_copy(update=note),
    )


def _adapt(one: Finding, *, has_sample: bool) -> Finding:
    if one.signal in {Signal.INPUT_DRIFT, Signal.REFUSED_ROWS} and not has_sample:
        return Finding(signal=one.signal, alarm=None, reason="NoProfile", message=NO_SAMPLE)
    if (one.signal, one.reason) in {
        (Signal.ANSWER_DRIFT, "NoProfile"),
        (Signal.LABEL_SHIFT, "NoHoldout"),
    }:
        return replace(one, message=_MESSAGES["NoCalibration"])
    return replace(one, message=_MESSAGES.get(one.reason, one.message))


def _adapt_to_logs(one: Finding) -> Finding:
    if one.signal in {Signal.INPUT_DRIFT, Signal.REFUSED_ROWS, Signal.LABEL_SHIFT}:
        return Finding(
            signal=one.signal, alarm=None, reason="LogOnly", message="Not checked in log-only mode"
        )
    if noun := {"NoProfile": "predictions", "NoHoldout": "labels"}.get(one.reason):
        message = f"The first {BASELINE_ROWS:,} {noun} are being collected as the baseline"
        return replace(one, reason="WarmingUp", message=message)
    return one
