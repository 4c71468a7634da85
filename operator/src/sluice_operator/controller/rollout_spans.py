"""Builds the trace of a rollout attempt from the decisions in its RolloutRun.

IDs and times come only from the record. An attempt therefore stays one trace across restarts and
changes of leader, and no span has to stay open in memory for days.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import Event, ReadableSpan
from opentelemetry.trace import SpanContext, Status, StatusCode, TraceFlags
from sluice_core.phase import Outcome, Phase
from sluice_core.telemetry.otlp import SCOPE
from sluice_core.types import Verdict
from sluice_kube.interface import Plain
from sluice_kube.resources import Object, namespace_of, status_of

from sluice_operator.controller.status import parse_time

ROOT = "rollout"
_STAGES: Mapping[str, str] = {
    Phase.INITIALIZING: "prepare",
    Phase.PREPARING: "prepare",
    Phase.FAILED: "failed",
    Phase.SHADOWING: "step {}",
    Phase.PROGRESSING: "step {}",
    Phase.PROMOTING: "promote",
    Phase.BAKING: "bake",
    Phase.ROLLING_BACK: "roll back",
}
"""The span name for each phase of an unfinished attempt."""
_GATE_ATTRIBUTES = {
    "name": "name",
    "verdict": "verdict",
    "estimate": "estimate",
    "lower": "lower",
    "upper": "upper",
    "eHarm": "e_harm",
    "eSafe": "e_safe",
}


def build_spans(before: Object, run: Object, resource: Resource) -> list[ReadableSpan]:
    """Return the spans that ended with the decisions that `run` has in addition to `before`."""
    decisions = run["status"].get("decisions", ())
    first_new = len(decisions) - (_count_decisions(run) - _count_decisions(before))
    spans = _Trace(run, resource).list_spans(decisions)
    return [span for position, span in spans if position >= first_new]


def _count_decisions(run: Object) -> int:
    status = status_of(run)
    return len(status.get("decisions", ())) + int(status.get("omitted", 0))


@dataclass(frozen=True, slots=True)
class _Trace:
    run: Object
    resource: Resource

    def list_spans(self, decisions: Sequence[Plain]) -> Iterator[tuple[int, ReadableSpan]]:
        """Yield each finished span with the position of the decision that ended it."""
        start, stage = 0, ""
        verdicts: dict[str, str] = {}
        for position, decision in enumerate(decisions):
            if stage:
                parent = self._identify(stage, decisions[start])
                for gate in _find_new_verdicts(decision, verdicts):
                    yield position, self._build_verdict(gate, decision, parent)
            following = _name_stage(decision, stage)
            if stage and following != stage:
                yield position, self._build_stage(stage, decisions[start : position + 1])
                if not following:
                    yield position, self._build_root(decisions[0], decision)
                    return
            if following != stage:
                start, stage = position, following

    def _build_root(self, first: Plain, last: Plain) -> ReadableSpan:
        status = self.run["status"]
        outcome, cause = status.get("outcome", ""), status.get("cause", last["message"])
        return ReadableSpan(
            name=ROOT,
            context=self._identify(ROOT),
            start_time=_to_nanoseconds(first),
            end_time=_to_nanoseconds(last),
            status=_build_status(cause, is_error=outcome in {Outcome.ROLLED_BACK, Outcome.UNDONE}),
            **self._describe(
                outcome=outcome or "Deleted", cause=cause, peak_weight=status.get("peakWeight", 0)
            ),
        )

    def _build_stage(self, name: str, decisions: Sequence[Plain]) -> ReadableSpan:
        first, *_, last = decisions
        return ReadableSpan(
            name=name,
            context=self._identify(name, first),
            parent=self._identify(ROOT),
            start_time=_to_nanoseconds(first),
            end_time=_to_nanoseconds(last),
            status=_build_status(first["message"], is_error=first["phase"] == Phase.FAILED),
            events=[
                Event(one["reason"], {"sluice.message": one["message"]}, _to_nanoseconds(one))
                for one in decisions[1:]
            ],
            **self._describe(
                message=first["message"], weight=first["weight"], mirror=first["mirror"]
            ),
        )

    def _build_verdict(self, gate: Plain, decision: Plain, parent: SpanContext) -> ReadableSpan:
        name, at = f"gate {gate['name']}", _to_nanoseconds(decision)
        facts = {f"gate.{new}": gate[old] for old, new in _GATE_ATTRIBUTES.items() if old in gate}
        return ReadableSpan(
            name=name,
            context=self._identify(name, decision),
            parent=parent,
            start_time=at,
            end_time=at,
            status=_build_status(decision["message"], is_error=gate["verdict"] == Verdict.HARM),
            **self._describe(**facts),
        )

    def _describe(self, **facts: Any) -> dict[str, Any]:
        """Return the arguments that all spans share, with additional attributes."""
        spec = self.run["spec"]
        shared = {key: spec.get(key, "") for key in ("deployment", "attempt", "revision", "model")}
        attributes = {"namespace": namespace_of(self.run), **shared, **facts}
        return {
            "attributes": {f"sluice.{key}": value for key, value in attributes.items()},
            "resource": self.resource,
            "instrumentation_scope": SCOPE,
        }

    def _identify(self, name: str, first: Plain | None = None) -> SpanContext:
        uid = self.run["metadata"]["uid"]
        return SpanContext(
            trace_id=_hash(uid, 16),
            span_id=_hash(f"{uid}/{name}/{first['at'] if first else ''}", 8),
            is_remote=False,
            trace_flags=TraceFlags(TraceFlags.SAMPLED),
        )


def _name_stage(decision: Plain, current: str) -> str:
    """Return the span name of the stage after a decision, or "" if the attempt is over."""
    if decision["phase"] == "Paused":
        return current
    return _STAGES.get(decision["phase"], "").format(decision["step"] + 1)


def _find_new_verdicts(decision: Plain, verdicts: dict[str, str]) -> Iterator[Plain]:
    """Yield the gates that this decision found Safe or Harm, and update `verdicts`."""
    for gate in decision.get("gates", ()):
        before, verdicts[gate["name"]] = verdicts.get(gate["name"]), gate["verdict"]
        if gate["verdict"] not in {before, Verdict.INCONCLUSIVE}:
            yield gate


def _build_status(description: str, *, is_error: bool) -> Status:
    return Status(StatusCode.ERROR, description) if is_error else Status()


def _to_nanoseconds(decision: Plain) -> int:
    return round(parse_time(decision["at"]).timestamp() * 1_000_000) * 1000


def _hash(text: str, size: int) -> int:
    return int.from_bytes(hashlib.sha256(text.encode()).digest()[:size])
