"""The API server and local mode reject the same input: every invalid field, and random values."""

from collections.abc import Iterator
from copy import deepcopy

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from sluice_core.api.crd import MODEL_DEPLOYMENT, build_schema
from sluice_core.api.load import parse
from sluice_core.errors import SpecError
from support.admission.corpus import CASES, COST, CUSTOM
from support.admission.objects import (
    BEST,
    COUNTERS,
    ERRORS,
    FAST,
    FIGURE,
    IMAGE,
    LABELS,
    MISSED_PAIRS,
    OWN,
    PAIRS,
    RIGHT,
    SALES,
    SAMPLE,
    SHIFT,
    SLO,
    Document,
    deployment,
    server,
)
from support.admission.schema_mutation import Mutation, fields, mutations, places, put, shape
from support.kube.control_plane import ControlPlane
from support.kube.sluice_kinds import Admission, install_kinds
from support.log_only import SPLIT, build_manifest

SCHEMA = build_schema(MODEL_DEPLOYMENT)["properties"]["spec"]
MODEL = {
    "uri": "s3://models/churn/3",
    "digest": f"sha256:{'0' * 64}",
    "requirements": ["mlflow"],
    "memory": "512Mi",
    "replicas": 2,
    "secretName": "s3.credentials",
}
GATE = {"alpha": "0.01", "alphaSafe": "0.05", "minSamples": 200, "onNoData": "Pause"}
BURSTS = {"maxBurst": 5, "detectLateHarm": True, "confirmBursts": True, "holdOnSuspicion": True}
CANARY = deployment(
    backend={"type": "SeldonV2", "isolation": "Shared", "server": "mlserver", "ingress": "Istio"},
    model=MODEL,
    strategy={
        "type": "Canary",
        "ungated": False,
        "waitForQuality": True,
        "maxWeightBeforeObjectives": 50,
        "steps": [
            {"preview": {"testers": ["qa"]}},
            {
                "backtest": {
                    "source": "s3://data/past.db",
                    "query": "outcomes",
                    "label": "left",
                    "group": "customer",
                    "time": "at",
                    "cronJob": "backtest",
                    "ownProof": True,
                    "maxDuration": "2h",
                    "onInconclusive": "Pause",
                }
            },
            {"name": "copy", "mirror": {"percent": 50}},
            {"setWeight": 10},
            {
                "analysis": {
                    "gates": ["errors"],
                    "minDuration": "1m",
                    "maxDuration": "1h",
                    "onInconclusive": "Rollback",
                }
            },
            {"pause": {"duration": "1m"}},
            {"approval": {"timeout": "24h", "onTimeout": "Rollback"}},
        ],
    },
    gates=[
        ERRORS | {"role": "Guardrail", "comparison": "Relative"} | GATE | BURSTS,
        FAST,
        PAIRS | {"margin": "0.02", "tolerance": "0.01", "by": ["region"]},
        RIGHT | {"labels": LABELS | {"minCoverage": "0.5"}},
        SALES | {"kpi": FIGURE | {"lowest": "0", "highest": "100"}, "perUser": "Sum"},
        OWN | {"role": "Observe", "counters": COUNTERS | {"label": "model"}},
        SHIFT | {"role": "Observe", "answer": "Confidence"},
        MISSED_PAIRS
        | {"role": "Observe", "margin": "2.5", "error": {"marginUnit": "Target", "highest": "60"}},
        CUSTOM | {"role": "Observe"},
        COST
        | {
            "positive": "1",
            "onHarm": "Pause",
            "labels": LABELS | {"default": "0", "assumeRandom": True},
            "minDays": 7,
        },
    ],
    gateTemplates=[{"name": "house", "kind": "GateTemplate"}],
    compatibility={"accept": ["input/visits"], "classes": [{"candidate": "yes", "stable": "1"}]},
    governance={
        "owner": "risk@example.com",
        "purpose": "Retention offers",
        "riskClass": "High",
        "featureSources": [{"view": "visits", "source": "s3://data/visits"}],
    },
    recording={"sampleRate": "0.5", "maxSize": "2Gi", "retention": "720h"},
    rollback={"bake": "30m", "onLateHarm": "Undo", "scoring": {"period": "720h", "percent": 10}},
    suspend=False,
    progressDeadline="10m",
    noDataLimit="5m",
    revisionHistoryLimit=10,
)
TRIAL = deployment(
    strategy={
        "type": "ABTest",
        "experiment": {
            "weight": 50,
            "primaryGate": "fast",
            "minDuration": "1h",
            "duration": "168h",
        },
    },
    gates=[BEST],
)
WATCHED = deployment(
    model={"uri": "models:/churn@challenger", "setChampion": False},
    monitor={
        "enabled": True,
        "owner": "growth",
        "runbook": "https://example.org/runbook",
        "falseAlarmsPerMonth": "0.5",
        "minDrift": "0.05",
        "minDecay": "0.2",
        "ignoreColumns": ["month"],
        "warmUp": "192h",
        "interval": "5m",
        "maxAge": "720h",
        "maxSilence": "2h",
        "kpis": [FIGURE | {"lowest": "0", "highest": "9", "better": "Lower", "minChange": "0.1"}],
        "review": {"unsure": "0.05", "unusual": False, "random": "0.01"},
    },
    retraining={
        "project": "sluice.yaml",
        "cronJob": "train-churn",
        "triggers": ["Drift"],
        "schedule": "30 4 * * 1",
        "minInterval": "12h",
        "checkInterval": "1h",
        "minNewRecords": 1000,
        "timeout": "2h",
        "maxRunsPerIncident": 2,
        "historyLimit": 10,
        "suspend": False,
    },
)
ISSUER = {"issuer": "https://login.example.org", "audiences": ["models"], "clientClaim": "azp"}
RATE = {"requests": 10, "per": "1m", "burst": 5}
GUARDED = deployment(
    gates=[SLO],
    access={
        "tokens": {"secretName": "tokens", "key": "churn"},
        "oidc": ISSUER | {"jwksUri": "https://login.example.org/keys", "caBundle": "PEM"},
        "allowedClients": ["shop"],
        "anonymous": False,
        "limits": {"perClient": {**RATE}, "total": {**RATE}, "clients": [RATE | {"name": "shop"}]},
    },
    fallback={"previous": True, "timeout": "250ms", "default": {"value": "0", "datatype": "INT64"}},
    outputs={
        "minimum": "0",
        "maximum": "9",
        "maxRefusedShare": "0.05",
        "action": "Replace",
        "replacement": "1",
    },
)
SCALED = deployment(
    access={"oidc": ISSUER | {"jwks": "{}"}},
    outputs={"classes": ["a"], "minConfidence": "0.6"},
    autoscaling={
        "minReplicas": 1,
        "maxReplicas": 4,
        "targetInFlight": "2",
        "targetLatency": "50ms",
        "scaleDownDelay": "5m",
    },
    notifications={"receivers": ["audit"]},
    stream={
        "brokers": "kafkas://a.invalid:9093,b.invalid:9093",
        "secretName": "kafka-login",
        **{topic: topic for topic in ("input", "output", "rejected", "labels", "events", "log")},
        "idField": "order_id",
        "userField": "customer",
        "subjectField": "applicant",
        "replicas": 2,
        "maxLag": "30s",
    },
)
RELAYED = server(
    SAMPLE
    | {
        "allowMirroring": True,
        "baseline": {"version": "0", "url": "http://old.invalid", "serverPath": "/v1/predict"},
        "request": {
            "path": "/predict",
            "method": "POST",
            "serverPath": "/v2/predict",
            "otherPaths": ["/feedback"],
            "credentials": "Caller",
            "example": "{}",
            "timeoutSeconds": 30,
            "id": "id",
            "rows": "rows",
        },
        "response": {"score": "p", "classes": ["a", "b"], "positive": "a", "threshold": "0.2"},
        "identity": {"header": "x-model", "field": "model", "probes": ["{}"]},
        "objective": {"goal": "detect", "errorCap": "9"},
    }
)
CONTAINED = server(
    IMAGE
    | {
        "baseline": {"version": "0", "image": IMAGE["image"]},
        "command": ["serve"],
        "args": ["-v"],
        "env": [{"name": "A", "value": "1"}],
        "response": {"prediction": "p", "confidence": "c", "classes": ["a", "b"]},
    }
)
GOOD = {
    "logged": deployment() | {"spec": build_manifest(**SPLIT)["spec"]},
    "relayed": RELAYED,
    "contained": CONTAINED,
    "canary": CANARY,
    "trial": TRIAL,
    "watched": WATCHED,
    "guarded": GUARDED,
    "scaled": SCALED,
}
AT_GATEWAY = {"access", "fallback", "outputs"}
ONLY_SCALED = {"jwks", "classes", "minConfidence", "autoscaling", "stream"}
AFTER_LAUNCH = {"monitor", "retraining", "setChampion"}
EXPERIMENT = ("strategy", "experiment")
WRONG = [
    *mutations(SCHEMA, CANARY, ("spec",)),
    *(m for m in mutations(SCHEMA, TRIAL, ("spec",)) if m.path[:2] == EXPERIMENT),
    *(m for m in mutations(SCHEMA, WATCHED, ("spec",)) if AFTER_LAUNCH.intersection(m.path)),
    *(m for m in mutations(SCHEMA, GUARDED, ("spec",)) if AT_GATEWAY.intersection(m.path)),
    *(m for m in mutations(SCHEMA, SCALED, ("spec",)) if ONLY_SCALED.intersection(m.path)),
    *(m for m in mutations(SCHEMA, RELAYED, ("spec",)) if "model" in m.path[:-1]),
    *(
        m
        for m in mutations(SCHEMA, CONTAINED, ("spec",))
        if {"image", "port", "command", "args", "env"}.intersection(m.path)
    ),
]


@pytest.fixture(scope="module")
def admission(control_plane: ControlPlane) -> Iterator[Admission]:
    install_kinds(control_plane)
    with control_plane.client() as client:
        yield Admission(client, "default")


def laptop_says(document: Document) -> str:
    try:
        parse(document)
    except SpecError as error:
        return str(error)
    return ""


def test_the_valid_documents_cover_every_field_of_the_schema() -> None:
    told = {
        shape(path) for document in GOOD.values() for path, _ in places(SCHEMA, document["spec"])
    }
    assert told == set(fields(SCHEMA))


@pytest.mark.parametrize("document", GOOD.values(), ids=GOOD)
def test_the_valid_documents_are_accepted(document: Document, admission: Admission) -> None:
    assert (laptop_says(document), admission.says(document)) == ("", "")


@pytest.mark.parametrize("wrong", WRONG, ids=lambda wrong: wrong.name)
def test_an_invalid_field_is_rejected_by_both(wrong: Mutation, admission: Admission) -> None:
    assert laptop_says(wrong.document)
    assert admission.says(wrong.document)


def test_the_largest_deployment_is_within_the_rule_cost_budget(admission: Admission) -> None:
    names = [f"{i:02d}{'a' * 61}" for i in range(32)]
    gate = {"metric": "LatencyExceedance", "threshold": "10s", "margin": "2", "alpha": "0.0015"}
    analysis = {"analysis": {"gates": names, "minDuration": "1h", "maxDuration": "8760h"}}
    document = deployment(
        model=MODEL | {"uri": f"s3://{'a' * 2043}", "requirements": ["a" * 63] * 16},
        strategy={"type": "Canary", "steps": [{"setWeight": 1}, *[analysis] * 31]},
        gates=[gate | {"name": name} for name in names],
    )
    assert (laptop_says(document), admission.says(document)) == ("", "")


def alike(document: Document, admission: Admission) -> None:
    """Assert that both reject the document or both accept it."""
    ours, theirs = laptop_says(document), admission.says(document)
    assert bool(ours) == bool(theirs), f"laptop: {ours or 'takes it'}; API: {theirs or 'takes it'}"


@pytest.mark.parametrize(
    ("least", "most", "is_valid"),
    [
        ("2160h", "90d", True),
        ("2160h1ms", "90d", False),
        ("1.5d", "1d12h", True),
        ("2w", "13d23h", False),
        ("0d", "52w1d", True),
        ("0d", "52w1d1ms", False),
        ("0d", "0w0.0d", False),
        ("0d", "999999w", False),
        ("", "1d", False),
    ],
)
def test_both_compare_days_and_weeks_with_other_units(least, most, is_valid, admission) -> None:
    document = deepcopy(CANARY)
    step = next(one for one in document["spec"]["strategy"]["steps"] if "analysis" in one)
    step["analysis"] |= {"minDuration": least, "maxDuration": most}
    assert (not laptop_says(document), not admission.says(document)) == (is_valid, is_valid)


LEAVES = [path for path, node in places(SCHEMA, CANARY["spec"]) if node["type"] == "string"]
NUMBERS = [path for path, node in places(SCHEMA, CANARY["spec"]) if node["type"] == "integer"]
TEXTS = st.one_of(
    st.text(max_size=24),
    st.text("0123456789.wdhms", max_size=22),
    st.text("abz09-.", max_size=70),
    st.from_regex(r"[0-9]{1,7}(\.[0-9]{1,7})?(w|d|h|m|s|ms|Mi|Gi|)", fullmatch=True),
    st.sampled_from(["1.5\n", "10m\n", "-1", "+1", "1e3", " 1", "01", "1h1h", "9999h", "٣", "ﬀ"]),
)
QUIET = settings(
    max_examples=300, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)


@QUIET
@given(path=st.sampled_from(LEAVES), text=TEXTS)
@example(path=("rollback", "bake"), text="999999h999999h99999h")
@example(path=("gates", 0, "margin"), text="99999.999999")
@example(path=("model", "uri"), text="models:/")
@example(path=("recording", "sampleRate"), text="0")
def test_both_agree_on_any_text_in_any_field(path, text, admission) -> None:
    alike(put(deepcopy(CANARY), ("spec", *path), lambda _: text), admission)


@QUIET
@given(path=st.sampled_from(NUMBERS), number=st.integers(-2, 120) | st.integers(-(2**62), 2**62))
def test_both_agree_on_any_number_in_any_field(path, number, admission) -> None:
    alike(put(deepcopy(CANARY), ("spec", *path), lambda _: number), admission)


STEP = st.one_of(
    st.fixed_dictionaries({"setWeight": st.sampled_from([1, 10, 50, 100])}),
    st.fixed_dictionaries({"mirror": st.fixed_dictionaries({"percent": st.sampled_from([0, 50])})}),
    st.fixed_dictionaries(
        {
            "analysis": st.fixed_dictionaries(
                {"gates": st.lists(st.sampled_from(["a", "b", "c"]), min_size=1, max_size=2)},
                optional={"minDuration": st.sampled_from(["0s", "2h"])},
            )
        }
    ),
    st.sampled_from([{}, {"pause": {}}, {"approval": {"onTimeout": "Rollback"}}, {"name": "x"}]),
)
GATES = st.lists(
    st.fixed_dictionaries(
        {
            "name": st.sampled_from(["a", "b", "c"]),
            "metric": st.sampled_from(["ErrorRate", "LatencyExceedance", "Accuracy"]),
            "comparison": st.sampled_from(["Relative", "Absolute", "Paired"]),
            "margin": st.sampled_from(["0", "0.5", "1", "2"]),
        },
        optional={
            "role": st.sampled_from(["Guardrail", "Objective", "Observe"]),
            "alpha": st.sampled_from(["0", "0.01", "0.05", "0.06"]),
            "threshold": st.sampled_from(["2s", "1s"]),
        },
    ),
    max_size=3,
)
STRATEGY = st.fixed_dictionaries(
    {"type": st.sampled_from(["Canary", "Shadow", "BlueGreen", "ABTest", "Immediate"])},
    optional={
        "steps": st.lists(STEP, max_size=4),
        "ungated": st.booleans(),
        "maxWeightBeforeObjectives": st.sampled_from([10, 50]),
        "experiment": st.fixed_dictionaries(
            {
                "weight": st.sampled_from([10, 50]),
                "primaryGate": st.sampled_from(["a", "b"]),
                "duration": st.sampled_from(["0s", "1h"]),
            },
            optional={"minDuration": st.sampled_from(["1m", "2h"])},
        ),
    },
)
BACKEND = st.fixed_dictionaries(
    {},
    optional={
        "type": st.sampled_from(["SeldonV1", "SeldonV2"]),
        "isolation": st.sampled_from(["Shared", "Server"]),
        "ingress": st.sampled_from(["Istio", "Ambassador"]),
        "server": st.just("mlserver"),
    },
)


@QUIET
@given(backend=BACKEND, strategy=STRATEGY, gates=GATES)
def test_both_agree_on_any_combination_of_strategy_and_gates(
    backend, strategy, gates, admission
) -> None:
    alike(deployment(backend=backend, strategy=strategy, gates=gates), admission)


DEPLOYMENTS = [
    document["spec"]
    for case in CASES
    for document in (case.accepted, case.accepted, case.refused)
    if document["kind"] == "ModelDeployment"
]
PARTS = st.fixed_dictionaries(
    {
        key: st.sampled_from([spec[key] for spec in DEPLOYMENTS if key in spec])
        for key in ("backend", "strategy", "gates")
    }
)


@QUIET
@given(parts=PARTS)
def test_both_agree_on_any_combination_of_known_deployments(parts, admission) -> None:
    alike(deployment(**parts), admission)


@pytest.mark.parametrize("path", LEAVES + NUMBERS, ids=lambda path: ".".join(map(str, path)))
def test_both_agree_on_a_key_without_a_value(path, admission) -> None:
    alike(put(deepcopy(CANARY), ("spec", *path), lambda _: None), admission)
