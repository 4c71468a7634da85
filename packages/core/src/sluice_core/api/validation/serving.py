"""Rules about the sections of a spec that configure how its model is served."""

import re
from collections.abc import Callable, Iterator
from datetime import timedelta
from itertools import combinations
from typing import Any

from pydantic.alias_generators import to_snake

from sluice_core.api.backends import Capability, format_support
from sluice_core.api.defaults import SLO, apply_defaults
from sluice_core.api.gate import MAX_GATES
from sluice_core.api.serving import (
    TOPIC_FIELDS,
    Access,
    Autoscaling,
    Datatype,
    OutputAction,
    Stream,
)
from sluice_core.api.v1alpha1 import GateRole, Spec, StrategyType
from sluice_core.api.validation.gate import cel_role
from sluice_core.api.validation.rule import Rule, SectionRules

MAX_DELAY = timedelta(hours=1)
"""Source: MaxStabilizationWindowSeconds in Kubernetes' pkg/apis/autoscaling/validation."""
_build_autoscaling_rule = SectionRules[Autoscaling](lambda spec: spec.autoscaling).build

AUTOSCALING = (
    _build_autoscaling_rule(
        name="replica-bounds-are-ordered",
        at="spec.autoscaling",
        cel="self.minReplicas <= self.maxReplicas",
        message="minReplicas is greater than maxReplicas; lower it, or raise maxReplicas",
        holds=lambda scaling, _: scaling.min_replicas <= scaling.max_replicas,
    ),
    _build_autoscaling_rule(
        name="target-in-flight-is-positive",
        at="spec.autoscaling.targetInFlight",
        cel="self.matches('[1-9]')",
        message='the target must be greater than 0; use a value such as "2"',
        holds=lambda scaling, _: scaling.target_in_flight > 0,
    ),
    _build_autoscaling_rule(
        name="target-latency-is-positive",
        at="spec.autoscaling.targetLatency",
        cel="duration(self) > duration('0s')",
        message="the target latency must be greater than 0; use a value such as 50ms",
        holds=lambda scaling, _: scaling.target_latency != timedelta(0),
    ),
    _build_autoscaling_rule(
        name="scale-down-delay-is-short",
        at="spec.autoscaling.scaleDownDelay",
        cel="duration(self) <= duration('1h')",
        message="Kubernetes limits scaleDownDelay to one hour; use at most 1h",
        holds=lambda scaling, _: (scaling.scale_down_delay or MAX_DELAY) <= MAX_DELAY,
    ),
    _build_autoscaling_rule(
        name="scale-down-delay-needs-v2",
        at="spec",
        cel="!has(self.autoscaling) || !has(self.autoscaling.scaleDownDelay)"
        f" || {format_support(Capability.SCALE_DOWN_DELAY)}",
        message="SeldonV1 does not support autoscaling.scaleDownDelay; remove it",
        holds=lambda scaling, spec: (
            scaling.scale_down_delay is None
            or spec.backend.type.supports(Capability.SCALE_DOWN_DELAY)
        ),
    ),
    _build_autoscaling_rule(
        name="replicas-or-autoscaling",
        at="spec",
        cel="!has(self.autoscaling) || !has(self.model.replicas)",
        message="model.replicas and autoscaling both set the number of replicas; remove"
        " model.replicas, and set autoscaling.minReplicas instead",
        holds=lambda _, spec: spec.model.replicas is None,
    ),
)

LITERALS = {
    Datatype.INT64: "-?(0|[1-9][0-9]{0,17})",
    Datatype.FP64: "-?(0|[1-9][0-9]*)([.][0-9]+)?",
    Datatype.BOOL: "true|false",
}
"""Patterns of the valid JSON literals of each datatype."""
_IS_LIKE_SLO = "g.metric == 'ErrorRate' && has(g.comparison) && g.comparison == 'Absolute'"
_GETS_DEFAULT_SLO = (
    "self.strategy.steps.size() == 0 && self.strategy.type != 'ABTest'"
    f" && self.gates.size() < {MAX_GATES}"
    f" && !self.gates.exists(g, g.name == '{SLO.name}' || ({_IS_LIKE_SLO}))"
)

_USES = ("input", "labels", "events", "log")
MIN_LAG = timedelta(seconds=1)
_build_stream_rule = SectionRules[Stream](lambda spec: spec.stream).build

STREAM = (
    _build_stream_rule(
        name="stream-has-a-topic",
        at="spec.stream",
        cel=" || ".join(f"has(self.{name})" for name in _USES),
        message="there is nothing to consume or publish; set input, labels, events or log",
        holds=lambda stream, _: any(name in stream.topics for name in _USES),
    ),
    _build_stream_rule(
        name="scoring-has-three-topics",
        at="spec.stream",
        cel="has(self.input) == has(self.output) && (!has(self.input) || has(self.rejected))",
        message="scoring requires the topics input, output and rejected; set all three",
        holds=lambda stream, _: (
            bool(stream.output and stream.rejected) if stream.input else not stream.output
        ),
    ),
    _build_stream_rule(
        name="stream-topics-differ",
        at="spec.stream",
        cel=" && ".join(
            f"(!has(self.{one}) || !has(self.{other}) || self.{one} != self.{other})"
            for one, other in combinations(TOPIC_FIELDS, 2)
        ),
        message="two fields name the same topic; use a separate topic for each",
        holds=lambda stream, _: len(set(stream.topics.values())) == len(stream.topics),
    ),
    _build_stream_rule(
        name="max-lag-is-long-enough",
        at="spec.stream.maxLag",
        cel="duration(self) >= duration('1s')",
        message="maxLag is too short, because records wait for their batch; use at least 1s",
        holds=lambda stream, _: stream.max_lag >= MIN_LAG,
    ),
    _build_stream_rule(
        name="stream-needs-v2",
        at="spec",
        cel=f"!has(self.stream) || {format_support(Capability.STREAMS)}",
        message="SeldonV1 does not support stream; remove it, or set backend.type: SeldonV2",
        holds=lambda _, spec: spec.backend.type.supports(Capability.STREAMS),
    ),
)


def _has_long_periods(access: Access) -> bool:
    limits = access.limits
    rates = (limits.per_client, limits.total, *limits.clients) if limits else ()
    return all(rate.per >= timedelta(seconds=1) for rate in rates if rate)


_CONDITIONS: tuple[tuple[str, str, str, Callable[[Access], bool], str], ...] = (
    (
        "access-says-who-may-ask",
        "spec.access",
        "self.anonymous != (has(self.tokens) || has(self.oidc))",
        lambda given: given.anonymous != bool(given.tokens or given.oidc),
        (
            "access must be either authenticated or anonymous; set tokens: {}, oidc or both, or set"
            " only anonymous: true"
        ),
    ),
    (
        "allowed-clients-need-tokens",
        "spec.access",
        "!self.anonymous || !has(self.allowedClients)",
        lambda given: not given.anonymous or given.allowed_clients is None,
        "allowedClients requires authentication; remove it, or use tokens instead of anonymous",
    ),
    (
        "oidc-has-one-source-of-keys",
        "spec.access.oidc",
        "has(self.jwks) ? !has(self.jwksUri) && !has(self.caBundle) : has(self.jwksUri)",
        lambda given: (
            (oidc := given.oidc) is None
            or (not (oidc.jwks_uri or oidc.ca_bundle) if oidc.jwks else bool(oidc.jwks_uri))
        ),
        (
            "exactly one source of keys is required; set either jwksUri (optionally with caBundle)"
            " or jwks"
        ),
    ),
    (
        "limit-periods-are-long-enough",
        "spec.access.limits",
        (
            "(!has(self.perClient) || duration(self.perClient.per) >= duration('1s'))"
            " && (!has(self.total) || duration(self.total.per) >= duration('1s'))"
            " && (!has(self.clients) || self.clients.all(c, duration(c.per) >= duration('1s')))"
        ),
        _has_long_periods,
        "per must be at least 1s; to spread requests evenly, use a small burst instead",
    ),
)
"""The name, field path, CEL expression, Python predicate and message of each rule."""


def validate_access(access: Access) -> Iterator[str]:
    """Yield a message for each violated access rule, independent of the rest of the spec."""
    yield from (f"{at}: {message}" for _, at, _, holds, message in _CONDITIONS if not holds(access))
    yield from check_unique_clients(access)


def check_unique_clients(access: Access | None) -> Iterator[str]:
    """Report clients with two limits. The API server enforces this through list map keys."""
    names = [one.name for one in access.limits.clients] if access and access.limits else []
    for i, name in enumerate(names):
        if name in names[:i]:
            yield (
                f"spec.access.limits.clients[{i}] ({name}): the client is listed twice; remove one"
                " entry"
            )


def _build_access_rule(
    name: str, at: str, cel: str, holds: Callable[[Access], bool], message: str
) -> Rule:
    def check(spec: Spec) -> Iterator[str]:
        if spec.access and not holds(spec.access):
            yield f"{at}: {message}"

    return Rule(name=name, at=at, cel=cel, message=message, check=check)


ACCESS = tuple(_build_access_rule(*condition) for condition in _CONDITIONS)


def _build_response_rule(
    name: str, at: str, cel: str, message: str, holds: Callable[[Any], bool]
) -> Rule:
    """Build a rule. `holds` receives CEL's `self`, and is skipped if that is absent."""

    def check(spec: Spec) -> Iterator[str]:
        value: Any = spec
        for field in at.split(".")[1:]:
            value = None if value is None else getattr(value, to_snake(field))
        if value is not None and not holds(value):
            yield f"{at}: {message}"

    return Rule(name=name, at=at, cel=cel, message=message, check=check)


def _has_thresholds_below_timeout(spec: Spec) -> bool:
    timeout = spec.fallback and spec.fallback.timeout
    return not timeout or all(not gate.threshold or gate.threshold < timeout for gate in spec.gates)


def _detects_overload(spec: Spec) -> bool:
    """Return whether the spec has the Absolute error gate that its fallback requires.

    Template gates are checked after they are merged.
    """
    is_gated = spec.strategy.type is not StrategyType.IMMEDIATE and not spec.strategy.ungated
    if not (spec.fallback and spec.fallback.previous and is_gated) or spec.gate_templates:
        return True
    enforced = (gate for gate in apply_defaults(spec).gates if gate.role is not GateRole.OBSERVE)
    return any((gate.metric, gate.comparison) == (SLO.metric, SLO.comparison) for gate in enforced)


ANSWERS = (
    _build_response_rule(
        "answers-pass-the-gateway",
        "spec",
        f"{format_support(Capability.GATEWAY)} || !(has(self.outputs) || has(self.fallback))",
        "outputs and fallback require the Sluice gateway, which SeldonV1 does not use; remove them,"
        " or use SeldonV2",
        lambda spec: (
            spec.backend.type.supports(Capability.GATEWAY) or not (spec.outputs or spec.fallback)
        ),
    ),
    _build_response_rule(
        "output-range-is-in-order",
        "spec.outputs",
        "!has(self.minimum) || !has(self.maximum) || double(self.minimum) <= double(self.maximum)",
        "minimum is greater than maximum; swap them",
        lambda one: None in {one.minimum, one.maximum} or one.minimum <= one.maximum,
    ),
    _build_response_rule(
        "outputs-are-numbers-or-classes",
        "spec.outputs",
        "!(has(self.minimum) || has(self.maximum))"
        " || !(has(self.minConfidence) || (has(self.classes) && self.classes.size() > 0))",
        "minimum and maximum (regression) cannot be combined with classes or minConfidence"
        " (classification); remove one group",
        lambda one: (
            (one.minimum is None and one.maximum is None)
            or (one.min_confidence is None and not one.classes)
        ),
    ),
    _build_response_rule(
        "outputs-take-shares",
        "spec.outputs",
        "(!has(self.minConfidence) || double(self.minConfidence) <= 1.0)"
        " && (!has(self.maxRefusedShare) || double(self.maxRefusedShare) <= 1.0)",
        'minConfidence and maxRefusedShare must be at most 1; use a value such as "0.05" for 5%',
        lambda one: max(one.min_confidence or 0, one.max_refused_share or 0) <= 1,
    ),
    _build_response_rule(
        "replacement-is-used",
        "spec.outputs",
        "!has(self.replacement) || self.action == 'Replace'",
        "replacement has no effect with action: Flag; set action: Replace, or remove replacement",
        lambda one: one.replacement is None or one.action is OutputAction.REPLACE,
    ),
    _build_response_rule(
        "fallback-has-an-answer",
        "spec.fallback",
        "self.previous || has(self.default)",
        "there is nothing to fall back to; set default, or previous: true",
        lambda one: one.previous or one.default is not None,
    ),
    _build_response_rule(
        "fallback-timeout-is-in-range",
        "spec.fallback.timeout",
        "duration(self) >= duration('10ms') && duration(self) <= duration('15s')",
        "the timeout must be between 10ms and 15s; use a value such as 250ms",
        lambda timeout: timedelta(milliseconds=10) <= timeout <= timedelta(seconds=15),
    ),
    _build_response_rule(
        "thresholds-are-below-the-timeout",
        "spec",
        "!has(self.fallback) || !has(self.fallback.timeout) || self.gates.all(g,"
        " !has(g.threshold) || duration(g.threshold) < duration(self.fallback.timeout))",
        "fallback.timeout would end requests before they count as slow; raise it above the"
        " threshold of every gate",
        _has_thresholds_below_timeout,
    ),
    _build_response_rule(
        "fallback-has-an-absolute-gate",
        "spec",
        "!has(self.fallback) || !self.fallback.previous || self.strategy.type == 'Immediate'"
        f" || self.strategy.ungated || self.gateTemplates.size() > 0 || ({_GETS_DEFAULT_SLO})"
        f" || self.gates.exists(g, {_IS_LIKE_SLO} && {cel_role('g')} != 'Observe')",
        "fallback.previous requires an Absolute error gate, because fallbacks can overload stable"
        " and hide a broken candidate; add a gate such as {name: max-errors, metric: ErrorRate,"
        ' comparison: Absolute, margin: "0.02"}',
        _detects_overload,
    ),
    _build_response_rule(
        "default-fits-its-datatype",
        "spec.fallback.default",
        " && ".join(
            f"(self.datatype != '{datatype}' || self.value.matches('^({pattern})$'))"
            for datatype, pattern in LITERALS.items()
        ),
        'value does not match datatype; use a value such as "0" (INT64), "0.5" (FP64) or "false"'
        " (BOOL)",
        lambda one: (
            one.datatype not in LITERALS or bool(re.fullmatch(LITERALS[one.datatype], one.value))
        ),
    ),
)
