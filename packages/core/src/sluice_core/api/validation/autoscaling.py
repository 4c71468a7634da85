"""Rules about `spec.autoscaling`."""

from datetime import timedelta

from sluice_core.api.autoscaling import Autoscaling
from sluice_core.api.backends import Capability, format_support
from sluice_core.api.validation.rule import SectionRules

MAX_DELAY = timedelta(hours=1)
"""Source: MaxStabilizationWindowSeconds in Kubernetes' pkg/apis/autoscaling/validation."""
_build_rule = SectionRules[Autoscaling](lambda spec: spec.autoscaling).build

AUTOSCALING = (
    _build_rule(
        name="replica-bounds-are-ordered",
        at="spec.autoscaling",
        cel="self.minReplicas <= self.maxReplicas",
        message="minReplicas is greater than maxReplicas; lower it, or raise maxReplicas",
        holds=lambda scaling, _: scaling.min_replicas <= scaling.max_replicas,
    ),
    _build_rule(
        name="target-in-flight-is-positive",
        at="spec.autoscaling.targetInFlight",
        cel="self.matches('[1-9]')",
        message='the target must be greater than 0; use a value such as "2"',
        holds=lambda scaling, _: scaling.target_in_flight > 0,
    ),
    _build_rule(
        name="target-latency-is-positive",
        at="spec.autoscaling.targetLatency",
        cel="duration(self) > duration('0s')",
        message="the target latency must be greater than 0; use a value such as 50ms",
        holds=lambda scaling, _: scaling.target_latency != timedelta(0),
    ),
    _build_rule(
        name="scale-down-delay-is-short",
        at="spec.autoscaling.scaleDownDelay",
        cel="duration(self) <= duration('1h')",
        message="Kubernetes limits scaleDownDelay to one hour; use at most 1h",
        holds=lambda scaling, _: (scaling.scale_down_delay or MAX_DELAY) <= MAX_DELAY,
    ),
    _build_rule(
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
    _build_rule(
        name="replicas-or-autoscaling",
        at="spec",
        cel="!has(self.autoscaling) || !has(self.model.replicas)",
        message="model.replicas and autoscaling both set the number of replicas; remove"
        " model.replicas, and set autoscaling.minReplicas instead",
        holds=lambda _, spec: spec.model.replicas is None,
    ),
)
