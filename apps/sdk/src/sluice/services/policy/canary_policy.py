"""The quality gate of a new policy that splits requests instead of mirroring them."""

import json
from dataclasses import replace
from datetime import timedelta
from typing import Final

from sluice_base.text import Text
from sluice_core.api.default_gates import MAX_DURATION_FOR_RARE_CLASS
from sluice_core.api.gate import Gate, Labels
from sluice_core.api.metric import METRICS
from sluice_core.api.scalars import LONGEST, format_with_days
from sluice_core.errors import SpecError
from sluice_core.tally import ModelObjective
from sluice_core.text import to_one_line
from sluice_judge.policy import build_canary_gates
from sluice_package.objective import Goal, read_objective
from sluice_package.package import ModelPackage
from sluice_package.segments import read_segments

from sluice.services.messages.notices import inform, warn
from sluice.services.policy.default_policy import (
    QualityGate,
    add_segments,
    build_prediction_gate,
)

DEFAULT_MATURITY: Final = timedelta(hours=24)
_CLASS_SHARES: Final = QualityGate(
    name="predictions",
    fields='metric: PredictionShift, margin: "1.5"',
    comment="Each class must be predicted at most 1.5 times as often, or as rarely, as by stable.",
)


def build_canary_gate(
    package: ModelPackage, *, has_labels: bool, labels: Labels | None = None
) -> QualityGate:
    """Return a gate with the limits of the built-in guardrails for split traffic.

    Raises:
        SpecError: The objective or the labels require both predictions for each row.
    """
    objective = read_objective(package)
    has_default = labels is not None and labels.default is not None
    if has_default or (has_labels and objective.goal is Goal.SCORE):
        option = Text("{--label-default}" if has_default else "{--objective score}")
        raise SpecError(
            option + " needs the predictions of both versions for each request",
            hint=Text("add {--allow-mirroring} if a repeated request has no side effects"),
            code="MissingArgument",
        )
    inform(
        Text(
            "a candidate serves 10% of the requests while it is judged; with {--allow-mirroring},"
            " it gets only copies and needs far fewer labels"
        )
    )
    if not has_labels:
        return _CLASS_SHARES if package.contract.classes else build_prediction_gate(package)
    if labels is None:
        warn(Text("predictions wait 24 hours for their labels; set this with {--label-maturity}"))
    maturity = labels.maturity if labels else DEFAULT_MATURITY
    known = ModelObjective(goal=objective.goal.value, positive=objective.positive)
    main, *others = (_describe(one, maturity) for one in build_canary_gates(known))
    others += [_CLASS_SHARES] if package.contract.classes[2:] else []  # accuracy hides a rare class
    limit = MAX_DURATION_FOR_RARE_CLASS if objective.goal is Goal.DETECT else main.max_duration
    main = replace(main, companions=tuple(others), max_duration=min(limit + maturity, LONGEST))
    return add_segments(main, read_segments(package))


def _describe(gate: Gate, maturity: timedelta) -> QualityGate:
    fields = (
        f'metric: {gate.metric}, margin: "{gate.margin:g}", tolerance: "{gate.tolerance:g}",'
        f" labels: {{maturity: {format_with_days(maturity)}}}"
    )
    noun, coverage = (
        METRICS[gate.metric].noun,
        " 80% of the predictions need a label by `maturity`.",
    )
    if gate.positive:
        fields += (
            f", positive: {to_one_line(json.dumps(gate.positive, ensure_ascii=False))}, by: []"
        )
        noun, coverage = "missed positives", ""
    return QualityGate(
        name="recall" if gate.positive else "quality",
        fields=fields,
        comment=f"A candidate passes once it is proven to have less than {gate.margin:g} times"
        f" stable's {noun}, and is rolled back above {gate.tolerance:g} times.{coverage}",
    )
