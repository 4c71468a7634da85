"""The quality gate that `rollout init` derives from a package, and how `plan` describes it."""

from types import SimpleNamespace

import numpy as np
import pytest
import yaml
from sluice.services.policy.default_policy import (
    add_segments,
    build_prediction_gate,
    build_quality_gate,
)
from sluice.services.policy.deployment_file import build_default_gate, build_spec
from sluice.services.policy.label_options import parse_label_options
from sluice.services.rollouts.hypotheses import describe_harm, describe_safety
from sluice_components.evaluate.performance import measure_performance
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_core.api.load import parse_documents, parse_template
from sluice_core.api.metric import COMPARISONS
from sluice_core.api.v1alpha1 import Gate
from sluice_core.errors import SpecError
from sluice_core.types import Pairs, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses
from sluice_judge.update import update_all
from sluice_operator.simulation.labels_needed import DISAGREEMENTS, estimate_labels
from sluice_package.segments import SegmentColumn, SegmentPerformance
from sluice_package.sketch import CategorySketch
from support.admission.objects import template
from support.messages import assert_message


def package(classes=(500, 500), objective=None, **metrics):
    counts = {str(name): count for name, count in enumerate(classes)}
    usual = {"goal": "classify"} if classes else {"goal": "amount", "loss": "absolute"}
    return SimpleNamespace(
        manifest=SimpleNamespace(files=["sluice/objective.json"]),
        lineage={},
        parse=lambda _file, kind: kind(**(objective or usual)),
        contract=SimpleNamespace(classes=tuple(counts), target="y"),
        profile=SimpleNamespace(columns={"y": CategorySketch.from_counts(counts, 0)}),
        metrics={"rows": 1000, "metrics": metrics},
    )


def parse(written):
    gate = yaml.safe_load(f"{{name: {written.name}, {written.fields}}}")
    return parse_template(template(gate)).spec.gates[0]


@pytest.mark.parametrize(
    ("model", "metric", "margin"),
    [
        (package(accuracy=0.84), "Accuracy", 0.02),
        (package(accuracy=1.0), "Accuracy", 0.005),
        (package((820, 180), accuracy=0.84), "Accuracy", 0.01),
        (package(), "Accuracy", 0.02),
        (package((), mean_absolute_error=8, root_mean_squared_error=10), "MeanAbsoluteError", 0.05),
        (package((), mean_absolute_error=8, root_mean_squared_error=80), "MeanAbsoluteError", 0.1),
        (package((), mean_absolute_error=0), "MeanAbsoluteError", 0.05),
    ],
    ids=["usual", "perfect", "imbalanced", "imported", "regression", "heavy tail", "no error"],
)
def test_the_margin_follows_from_the_holdout(model, metric, margin):
    gate = parse(build_quality_gate(model))
    assert (gate.metric, gate.margin, gate.tolerance) == (metric, margin, margin / 2)
    assert all(one.labels for one in estimate_labels(gate))
    assert parse(build_prediction_gate(model)).metric == "PredictionShift"


def draft(model, maturity=None, default=None):
    labels = parse_label_options(maturity, default, has_labels=True)
    spec = build_spec(build_default_gate(model, has_labels=True, labels=labels))
    kind = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
    return parse_documents([kind | {"metadata": {"name": "m"}, "spec": spec}]).deployments[0].spec


DETECT = {"goal": "detect", "positive": "1"}
COSTS = {"false_positive": 1e-9, "false_negative": 2.5e7}


@pytest.mark.parametrize(
    ("classes", "objective", "metrics", "days"),
    [
        ((98, 2), DETECT, ["Detection"], 30),
        ((98, 2), DETECT | {"costs": COSTS}, ["Cost"], 30),
        (
            (5, 5),
            DETECT | {"goal": "score", "has_probabilities": True},
            ["BrierScore", "Ranking"],
            7,
        ),
        ((5, 5), None, ["Accuracy"], 7),
        ((5, 5, 1), None, ["Accuracy", "ClassRecall"], 7),
        ((), {"goal": "amount", "loss": "squared"}, ["MeanSquaredError"], 7),
    ],
)
def test_the_shadow_awaits_the_metrics_of_the_objective(classes, objective, metrics, days):
    spec = draft(package(classes, objective))
    analysis = spec.strategy.steps[2].analysis
    assert [gate.metric for gate in spec.gates if gate.name in analysis.gates][:-2] == metrics
    assert analysis.max_duration.days == days


def test_the_label_options_are_written_to_the_quality_gate():
    labels = draft(package(), "60d", 0.0).gates[0].labels
    assert (labels.maturity.days, labels.default) == (60, "0")


@pytest.mark.parametrize(
    ("classes", "maturity", "default", "code"),
    [
        ((5, 5), None, "0", "MissingArgument"),
        ((5, 5), "0d", None, "InvalidDuration"),
        ((5, 5), "400d", None, "InvalidDuration"),
        ((5, 5), 60, None, "InvalidDuration"),
        ((5, 5), "1h", "no", "InvalidDefaultLabel"),
        ((), "1h", "inf", "InvalidDefaultLabel"),
    ],
)
def test_invalid_label_options_are_rejected(classes, maturity, default, code):
    with pytest.raises(SpecError) as error:
        draft(package(classes), maturity, default)
    assert error.value.code == code


@pytest.mark.parametrize("maturity", ["90d", "2d12h", "36h"])
def test_a_draft_writes_a_long_maturity_in_days(maturity):
    labels = parse_label_options(maturity, None, has_labels=True)
    gate = build_default_gate(package(accuracy=0.84), has_labels=True, labels=labels)
    assert f"maturity: {maturity}}}" in gate.fields


def test_segment_columns_are_written_as_text_with_what_clients_must_know():
    rare = {"(other)": SegmentPerformance(rows=100, loss=0, capped_loss=0, variance=0)}
    columns = [
        SegmentColumn(column="plan", type="string"),
        SegmentColumn(column="no", type="string", holdout=rare),
        SegmentColumn(column="a, b: #\n{c}", type="string", is_input=False, protected=True),
    ]
    plain = build_quality_gate(package(accuracy=0.84))
    written = add_segments(plain, columns)
    assert parse(written).by == (columns[2].column, "plan", "no")
    assert_message(written.comment, "Clients must send")
    assert_message("\n".join(written.warnings), "a, b", '"no"', "`by`")
    assert add_segments(plain, columns[:1]).warnings == ()
    assert add_segments(plain, []) == plain
    many = [SegmentColumn(column=f"c{number}", type="string") for number in range(9)]
    assert len(parse(add_segments(plain, many)).by) == 8


@pytest.mark.parametrize("classes", [(500, 500), ()])
def test_the_estimate_of_labels_grows_with_the_segments(classes):
    gate = parse(build_quality_gate(package(classes)))
    none, many = (
        estimate_labels(gate.model_copy(update={"by": tuple(by)}))[1].labels for by in ("", "abcd")
    )
    assert none < many < 2 * none


def test_the_estimated_labels_prove_about_half_of_equal_models_safe():
    gate = parse(build_quality_gate(package(accuracy=0.84)))
    test, rng, evidence = build_hypotheses(gate), np.random.default_rng(2), [Evidence()] * 200
    labels, each = estimate_labels(gate)[1].labels, DISAGREEMENTS[1] / 2
    for _ in range(10):
        draws = rng.multinomial(labels // 10, [each, 1 - 2 * each, each], len(evidence)).tolist()
        windows = [Window(gate="", pairs=Pairs(worse=w, same=s, better=b)) for w, s, b in draws]
        evidence = update_all([(test, *pair) for pair in zip(evidence, windows, strict=True)])
    assert 0.45 < np.mean([one.verdict is Verdict.SAFE for one in evidence]) < 0.8


def test_both_hypotheses_of_every_kind_of_gate_are_stated():
    costs = {"Cost": {"falsePositive": "1", "falseNegative": "9"}}
    gates = [
        Gate(name="g", metric=metric, comparison=comparison, costs=costs.get(metric), **given)
        for metric, comparisons in COMPARISONS.items()
        for comparison in comparisons
        for given in [
            {} if Gate(name="g", metric=metric, comparison=comparison).margin else {"margin": 0.02}
        ]
    ]
    gates.append(Gate(name="g", metric="Accuracy", comparison="Paired", tolerance=0.01))
    lines = (f"{g.metric} {g.comparison}: {describe_harm(g)} | {describe_safety(g)}" for g in gates)
    assert_message("\n".join(lines))


@pytest.mark.parametrize(("spread", "least", "longest"), [(0, None, 7), (0.3, 7, 35)])
def test_errors_that_depend_on_the_day_make_the_shadow_last_a_week(spread, least, longest):
    random, days, model = np.random.default_rng(0), np.arange(3000) // 100, package(())
    errors = random.normal(size=3000) * random.lognormal(0, spread, 30)[days]
    said = RegressionPredictions(truth=errors, predicted=np.zeros(3000))
    model.metrics["performance"] = measure_performance(said, days * 86_400.0).model_dump()

    spec = draft(model)

    assert spec.gates[0].min_days == least
    assert spec.strategy.steps[2].analysis.max_duration.days == longest
    assert bool(build_default_gate(model, has_labels=True).warnings) == bool(least)
    assert parse(build_default_gate(model, has_labels=True, may_take_days=False)).min_days is None
