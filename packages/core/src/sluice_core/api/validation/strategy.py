"""Rules about the strategy: its steps, their order, and the experiment."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import timedelta

from sluice_core.api.backends import Capability, format_support
from sluice_core.api.v1alpha1 import OnTimeout, Spec, Step, StrategyType
from sluice_core.api.validation.rule import Check, Rule


def _weights(spec: Spec) -> list[int]:
    return [s.set_weight for s in spec.strategy.steps if s.set_weight is not None]


def _mirrors(step: Step) -> bool:
    return step.mirror is not None and step.mirror.percent > 0


def _steps_are_not_needed(spec: Spec) -> Iterator[str]:
    if spec.strategy.type is StrategyType.IMMEDIATE and spec.strategy.steps:
        yield (
            "spec.strategy.steps: Immediate does not support steps; remove them, or set type:"
            " Canary"
        )
    if spec.strategy.type is StrategyType.AB_TEST and spec.strategy.steps:
        yield "spec.strategy.steps: an ABTest uses experiment instead of steps; remove them"


def _weights_rise(spec: Spec) -> Iterator[str]:
    highest = 0
    for i, step in enumerate(spec.strategy.steps):
        if step.set_weight is not None and step.set_weight < highest:
            yield (
                f"spec.strategy.steps[{i}].setWeight: {step.set_weight} is lower than the earlier"
                f" weight {highest}; list weights in ascending order"
            )
        highest = max(highest, step.set_weight or 0)


def _canary_sets_a_weight(spec: Spec) -> Iterator[str]:
    strategy = spec.strategy
    if strategy.type is StrategyType.CANARY and strategy.steps and not _weights(spec):
        yield (
            "spec.strategy.steps: Canary requires a setWeight step; add one, or set type: Shadow or"
            " BlueGreen"
        )


def _shadow_sets_no_weight(spec: Spec) -> Iterator[str]:
    if spec.strategy.type is StrategyType.SHADOW and _weights(spec):
        yield (
            "spec.strategy.steps: Shadow does not support setWeight; set type: Canary to mirror"
            " first and then shift traffic"
        )


def _shadow_mirrors(spec: Spec) -> Iterator[str]:
    shadow = spec.strategy.type is StrategyType.SHADOW and spec.strategy.steps
    if shadow and not any(map(_mirrors, spec.strategy.steps)):
        yield (
            "spec.strategy.steps: Shadow requires a mirror step; add one, for example mirror:"
            " {percent: 100}"
        )


def _blue_green_switches_at_once(spec: Spec) -> Iterator[str]:
    if spec.strategy.type is not StrategyType.BLUE_GREEN:
        return
    for i, step in enumerate(spec.strategy.steps):
        if step.set_weight not in {None, 100}:
            yield (
                f"spec.strategy.steps[{i}].setWeight: {step.set_weight} is not allowed, because"
                " BlueGreen switches all traffic at once; use 100, or set type: Canary"
            )


def _blue_green_switches_last(spec: Spec) -> Iterator[str]:
    strategy = spec.strategy
    if strategy.type is not StrategyType.BLUE_GREEN or not _weights(spec):
        return
    if len(_weights(spec)) > 1 or strategy.steps[-1].set_weight is None:
        yield (
            "spec.strategy.steps: the switch must be the last step of BlueGreen; put checks before"
            " setWeight: 100, and use rollback.bake to check afterwards"
        )


def _analysis_needs_traffic(spec: Spec) -> Iterator[str]:
    for i, step in enumerate(spec.strategy.steps):
        if step.set_weight is not None or _mirrors(step):
            return
        if step.analysis is not None:
            yield (
                f"spec.strategy.steps[{i}].analysis: the candidate has no traffic to analyze yet;"
                " put a setWeight or mirror step before it"
            )
            return


def _mirror_comes_first(spec: Spec) -> Iterator[str]:
    weighted = False
    for i, step in enumerate(spec.strategy.steps):
        weighted = weighted or step.set_weight is not None
        if weighted and _mirrors(step):
            yield (
                f"spec.strategy.steps[{i}].mirror: requests cannot be mirrored to a candidate that"
                " has live traffic; move this step before the first setWeight"
            )


def _experiment_is_needed(spec: Spec) -> Iterator[str]:
    if spec.strategy.type is StrategyType.AB_TEST and spec.strategy.experiment is None:
        yield (
            "spec.strategy.experiment: missing; ABTest requires it, for example {weight: 50,"
            " primaryGate: fast, duration: 7d}"
        )


def _experiment_is_not_needed(spec: Spec) -> Iterator[str]:
    if spec.strategy.type is not StrategyType.AB_TEST and spec.strategy.experiment is not None:
        yield "spec.strategy.experiment: only supported for ABTest; remove it, or set type: ABTest"


def _experiment_may_have_its_weight(spec: Spec) -> Iterator[str]:
    experiment, most = spec.strategy.experiment, spec.strategy.max_weight_before_objectives
    if experiment is not None and experiment.weight > most:
        yield (
            f"spec.strategy.experiment.weight: {experiment.weight} exceeds"
            f" maxWeightBeforeObjectives: {most}, the limit for an unproven candidate; lower the"
            " weight, or raise the limit"
        )


def _preview_comes_first(spec: Spec) -> Iterator[str]:
    for i, step in enumerate(spec.strategy.steps):
        if i and step.preview is not None:
            yield f"spec.strategy.steps[{i}].preview: {_PREVIEW_FIRST}"


def _preview_needs_the_gateway(spec: Spec) -> Iterator[str]:
    if spec.strategy.preview is not None and not spec.backend.type.supports(Capability.GATEWAY):
        yield f"spec.strategy.steps[0].preview: {_PREVIEW_GATEWAY}"


def _backtest_precedes_a_shadow(spec: Spec) -> Iterator[str]:
    steps = spec.strategy.steps
    for i, step in enumerate(steps):
        is_late = any(one.backtest or _mirrors(one) for one in steps[:i])
        if step.backtest and (is_late or not any(map(_mirrors, steps))):
            yield f"spec.strategy.steps[{i}].backtest: {_BACKTEST_FIRST}"


_BACKTEST_FIRST = (
    "a backtest replaces the labels of a shadow; put one backtest step before the first mirror step"
)
_MIRRORS = "has(s.mirror) && s.mirror.percent > 0"
_PREVIEW_FIRST = (
    "a preview must be the first step, so that gates do not count the requests of testers; move it"
    " there, and keep only one"
)
_PREVIEW_GATEWAY = (
    "a preview requires the Sluice gateway, which Seldon Core 1 does not use; set backend.type:"
    " SeldonV2, or use an approval step"
)
_SETS_WEIGHT = "has(s.setWeight)"
_SENDS_REQUESTS = f"has(s.setWeight) || ({_MIRRORS})"
_ORDER = (
    f"self.steps.filter(s, has(s.analysis) || {_SENDS_REQUESTS}).map(s, has(s.analysis) ? 1 : 0)"
)


def _unless_external(rule: Rule) -> Rule:
    """Exempt log-only mode, which has no traffic steps, from a rule about `spec.strategy`."""
    check = rule.check
    assert check is not None
    return replace(
        rule,
        at="spec",
        cel=f"self.backend.type == 'External' || {rule.cel.replace('self.', 'self.strategy.')}",
        message=f"strategy.{rule.message}",
        check=lambda spec: iter(()) if spec.is_external else check(spec),
    )


STRATEGY = (
    Rule(
        name="steps-are-not-needed",
        at="spec.strategy",
        cel="!(self.type in ['Immediate', 'ABTest']) || self.steps.size() == 0",
        message="steps: Immediate and ABTest do not support steps; remove them, or set type:"
        " Canary",
        check=_steps_are_not_needed,
    ),
    Rule(
        name="weights-rise",
        at="spec.strategy",
        cel=f"self.steps.filter(s, {_SETS_WEIGHT}).map(s, s.setWeight).isSorted()",
        message="steps: a setWeight is lower than the one before it; list weights in ascending"
        " order",
        check=_weights_rise,
    ),
    _unless_external(
        Rule(
            name="canary-sets-a-weight",
            at="spec.strategy",
            cel="self.type != 'Canary' || self.steps.size() == 0"
            f" || self.steps.exists(s, {_SETS_WEIGHT})",
            message="steps: Canary requires a setWeight step; add one, or set type: Shadow or"
            " BlueGreen",
            check=_canary_sets_a_weight,
        )
    ),
    Rule(
        name="shadow-sets-no-weight",
        at="spec.strategy",
        cel=f"self.type != 'Shadow' || !self.steps.exists(s, {_SETS_WEIGHT})",
        message="steps: Shadow does not support setWeight; set type: Canary to mirror first and"
        " then shift traffic",
        check=_shadow_sets_no_weight,
    ),
    _unless_external(
        Rule(
            name="shadow-mirrors",
            at="spec.strategy",
            cel="self.type != 'Shadow' || self.steps.size() == 0"
            " || self.steps.exists(s, has(s.mirror) && s.mirror.percent > 0)",
            message="steps: Shadow requires a mirror step; add one, for example mirror:"
            " {percent: 100}",
            check=_shadow_mirrors,
        )
    ),
    Rule(
        name="blue-green-switches-at-once",
        at="spec.strategy",
        cel="self.type != 'BlueGreen'"
        f" || self.steps.all(s, !({_SETS_WEIGHT}) || s.setWeight == 100)",
        message="steps: BlueGreen switches all traffic at once; use setWeight: 100, or set type:"
        " Canary",
        check=_blue_green_switches_at_once,
    ),
    Rule(
        name="blue-green-switches-last",
        at="spec.strategy",
        cel=f"self.type != 'BlueGreen' || !self.steps.exists(s, {_SETS_WEIGHT})"
        f" || (self.steps.exists_one(s, {_SETS_WEIGHT})"
        " && has(self.steps[self.steps.size() - 1].setWeight))",
        message="steps: the switch must be the last step of BlueGreen; put checks before setWeight:"
        " 100, and use rollback.bake to check afterwards",
        check=_blue_green_switches_last,
    ),
    _unless_external(
        Rule(
            name="analysis-needs-traffic",
            at="spec.strategy",
            cel=f"{_ORDER}.size() == 0 || {_ORDER}[0] == 0",
            message="steps: the candidate has no traffic when the first analysis starts; put a"
            " setWeight or mirror step before it",
            check=_analysis_needs_traffic,
        )
    ),
    Rule(
        name="mirror-comes-first",
        at="spec.strategy",
        cel=f"self.steps.filter(s, {_SENDS_REQUESTS}).map(s, {_SETS_WEIGHT} ? 1 : 0).isSorted()",
        message="steps: requests cannot be mirrored to a candidate that has live traffic; move"
        " mirror steps before the first setWeight",
        check=_mirror_comes_first,
    ),
    Rule(
        name="preview-comes-first",
        at="spec.strategy",
        cel="!self.steps.exists(s, has(s.preview))"
        " || (has(self.steps[0].preview) && self.steps.exists_one(s, has(s.preview)))",
        message=f"steps: {_PREVIEW_FIRST}",
        check=_preview_comes_first,
    ),
    Rule(
        name="preview-needs-the-gateway",
        at="spec",
        cel=f"{format_support(Capability.GATEWAY)}"
        " || !self.strategy.steps.exists(s, has(s.preview))",
        message=f"strategy.steps: {_PREVIEW_GATEWAY}",
        check=_preview_needs_the_gateway,
    ),
    Rule(
        name="backtest-precedes-a-shadow",
        at="spec.strategy",
        cel="!self.steps.exists(s, has(s.backtest)) || (self.steps.exists_one(s, has(s.backtest))"
        f" && self.steps.exists(s, {_MIRRORS})"
        f" && has(self.steps.filter(s, has(s.backtest) || ({_MIRRORS}))[0].backtest))",
        message=f"steps: {_BACKTEST_FIRST}",
        check=_backtest_precedes_a_shadow,
    ),
    Rule(
        name="experiment-is-needed",
        at="spec.strategy",
        cel="self.type != 'ABTest' || has(self.experiment)",
        message="experiment: missing; ABTest requires it, for example experiment: {weight: 50,"
        " primaryGate: fast, duration: 7d}",
        check=_experiment_is_needed,
    ),
    Rule(
        name="experiment-is-not-needed",
        at="spec.strategy",
        cel="self.type == 'ABTest' || !has(self.experiment)",
        message="experiment: only supported for ABTest; remove it, or set type: ABTest",
        check=_experiment_is_not_needed,
    ),
    Rule(
        name="experiment-may-have-its-weight",
        at="spec.strategy",
        cel="!has(self.experiment) || self.experiment.weight <= self.maxWeightBeforeObjectives",
        message="experiment.weight: exceeds maxWeightBeforeObjectives, the limit for an unproven"
        " candidate; lower the weight, or raise the limit",
        check=_experiment_may_have_its_weight,
    ),
)

_STEP = "spec.strategy.steps[]"
_KINDS = "setWeight, mirror, pause, analysis, approval, preview, backtest"
_ZERO = timedelta(0)


def _each_step(broken: Callable[[Step], str]) -> Check:
    """Build a check that applies `broken` to each step. An empty result means valid."""

    def check(spec: Spec) -> Iterator[str]:
        for i, step in enumerate(spec.strategy.steps):
            if words := broken(step):
                yield f"spec.strategy.steps[{i}]{words}"

    return check


def _one_kind_per_step(step: Step) -> str:
    if len(step.kinds) == 1:
        return ""
    return f": {len(step.kinds)} step kinds are set; set exactly one of {_KINDS}"


def _pause_takes_time(step: Step) -> str:
    if step.pause is None or step.pause.duration != _ZERO:
        return ""
    return (
        ".pause.duration: a pause of 0s has no effect; use a value such as 10m, or remove the step"
    )


def _approval_takes_time(step: Step) -> str:
    if step.approval is None or step.approval.timeout != _ZERO:
        return ""
    return ".approval.timeout: 0s leaves no time to approve; use a value such as 24h"


def _rollback_needs_a_timeout(step: Step) -> str:
    approval = step.approval
    if approval is None or approval.on_timeout is OnTimeout.PAUSE or approval.timeout is not None:
        return ""
    return ".approval.timeout: missing; onTimeout: Rollback requires it, for example 24h"


def _analysis_takes_time(step: Step) -> str:
    if step.analysis is None or step.analysis.max_duration > _ZERO:
        return ""
    return ".analysis.maxDuration: 0s leaves no time for a verdict; use a value such as 1h"


def _analysis_has_a_span(step: Step) -> str:
    if step.analysis is None or step.analysis.min_duration <= step.analysis.max_duration:
        return ""
    return ".analysis: minDuration is longer than maxDuration; shorten minDuration"


def _experiment_takes_time(spec: Spec) -> Iterator[str]:
    experiment = spec.strategy.experiment
    if experiment is not None and experiment.duration == _ZERO:
        yield (
            "spec.strategy.experiment.duration: 0s leaves no time for a verdict; use a value such"
            " as 7d"
        )


def _experiment_has_a_span(spec: Spec) -> Iterator[str]:
    experiment = spec.strategy.experiment
    if experiment is not None and experiment.min_duration > experiment.duration:
        yield "spec.strategy.experiment: minDuration is longer than duration; shorten minDuration"


STEP = (
    Rule(
        name="one-kind-per-step",
        at=_STEP,
        cel="[has(self.setWeight), has(self.mirror), has(self.pause), has(self.analysis),"
        " has(self.approval), has(self.preview), has(self.backtest)].exists_one(set, set)",
        message=f"a step must set exactly one of {_KINDS}; use a separate step for each",
        check=_each_step(_one_kind_per_step),
    ),
    Rule(
        name="pause-takes-time",
        at=f"{_STEP}.pause",
        cel="!has(self.duration) || duration(self.duration) > duration('0s')",
        message="duration: a pause of 0s has no effect; use a value such as 10m, or remove the"
        " step",
        check=_each_step(_pause_takes_time),
    ),
    Rule(
        name="approval-takes-time",
        at=f"{_STEP}.approval",
        cel="!has(self.timeout) || duration(self.timeout) > duration('0s')",
        message="timeout: 0s leaves no time to approve; use a value such as 24h",
        check=_each_step(_approval_takes_time),
    ),
    Rule(
        name="rollback-needs-a-timeout",
        at=f"{_STEP}.approval",
        cel="self.onTimeout != 'Rollback' || has(self.timeout)",
        message="timeout: missing; onTimeout: Rollback requires it, for example 24h",
        check=_each_step(_rollback_needs_a_timeout),
    ),
    Rule(
        name="analysis-takes-time",
        at=f"{_STEP}.analysis",
        cel="duration(self.maxDuration) > duration('0s')",
        message="maxDuration: 0s leaves no time for a verdict; use a value such as 1h",
        check=_each_step(_analysis_takes_time),
    ),
    Rule(
        name="analysis-has-a-span",
        at=f"{_STEP}.analysis",
        cel="duration(self.minDuration) <= duration(self.maxDuration)",
        message="minDuration is longer than maxDuration; shorten minDuration",
        check=_each_step(_analysis_has_a_span),
    ),
    Rule(
        name="experiment-takes-time",
        at="spec.strategy.experiment",
        cel="duration(self.duration) > duration('0s')",
        message="duration: 0s leaves no time for a verdict; use a value such as 7d",
        check=_experiment_takes_time,
    ),
    Rule(
        name="experiment-has-a-span",
        at="spec.strategy.experiment",
        cel="duration(self.minDuration) <= duration(self.duration)",
        message="minDuration is longer than duration; shorten minDuration",
        check=_experiment_has_a_span,
    ),
)
