"""For each admission rule, a valid object and a nearly identical one that violates it."""

from dataclasses import dataclass

from support.admission.objects import (
    BEST,
    CHECK,
    COUNTERS,
    COVERED,
    DRIFT,
    ERRORS,
    EXPERIMENT,
    FAST,
    FIGURE,
    IMAGE,
    LABELS,
    MIRROR,
    MISSED,
    MISSED_PAIRS,
    OWN,
    PAIRS,
    PUBLIC_KEY,
    RIGHT,
    SALES,
    SAMPLE,
    SHIFT,
    SLO,
    SPLIT,
    Document,
    action,
    approval,
    attestation,
    deployment,
    gates,
    incident,
    named,
    policy,
    run,
    server,
    steps,
    training_run,
    trial,
    without,
)

DETECTION = {"name": "found", "metric": "Detection"}
COSTS = {"falsePositive": "1", "falseNegative": "20"}
CUSTOM = DETECTION | {"metric": "CustomLoss", "loss": "abs(prediction - label) > 0.1 * label"}
COST = {"name": "cost", "metric": "Cost", "costs": COSTS}
PREVIEWED = {"type": "Canary", "steps": [{"preview": {"testers": ["qa"]}}, {"setWeight": 10}]}


@dataclass(frozen=True, kw_only=True)
class Case:
    """A rule, with its valid and invalid objects."""

    rule: str
    accepted: Document
    refused: Document
    before: Document | None = None
    """For transition rules: the existing object when one of the two is applied."""


def _pair(rule: str, accepted: Document, refused: Document) -> Case:
    return Case(rule=rule, accepted=accepted, refused=refused)


def _backend(**backend: str) -> Document:
    return deployment(backend=backend)


def _logged(strategy: str = "Shadow", *own: Document, **spec: object) -> Document:
    base = {
        "backend": {"type": "External", "randomAssignment": True},
        "model": _LOGGED,
        "strategy": {"type": strategy, "steps": list(own)},
    }
    return deployment() | {"spec": base | spec}


_LOGGED = {"version": "2", "response": {"classes": ["0", "1"]}}
_SLO_STEP = {"analysis": {"gates": [SLO["name"]]}}


def _called(name: str, **backend: str) -> Document:
    return _backend(**backend) | {"metadata": {"name": name}}


def _scaled(backend: str = "SeldonV2", **autoscaling: object) -> Document:
    return deployment(backend={"type": backend}, autoscaling={"maxReplicas": 3, **autoscaling})


def _stream(backend: str = "SeldonV2", **stream: str) -> Document:
    return deployment(
        backend={"type": backend}, stream={"brokers": "kafka://a.invalid:9092", **stream}
    )


def _scores(*classes: str, **response: str) -> Document:
    return {"response": {"score": "p", "classes": list(classes), **response}}


def _goal(goal: str, **more: str) -> Document:
    return server({"objective": {"goal": goal, **more}})


_SHADOW, _BRIER = {"type": "Shadow"}, {"name": "brier", "metric": "BrierScore"}
_BACKTESTED = {"type": "Shadow", "steps": [{"backtest": {}}, MIRROR, CHECK]}
_COPIES, _ZEROS = {"allowMirroring": True}, {"digest": f"sha256:{'0' * 64}"}
_DETECTS = {"objective": {"goal": "detect"}}
_LABEL_TOPIC = {"brokers": "kafka://a.invalid:9092", "labels": "labels", "rejected": "bad"}


def _key(**key: str) -> Document:
    return policy(keys=[{"name": "ci", "use": "Package", "publicKey": PUBLIC_KEY, **key}])


def _freeze(until: str) -> Document:
    return policy(freezes=[{"from": "2020-01-01T00:00:00Z", "until": until}])


_PAST = "2020-01-02T00:00:00Z"


def _monitor(**monitor: object) -> Document:
    return deployment(monitor=monitor)


def _kpi(**kpi: str) -> Document:
    return _monitor(kpis=[FIGURE | kpi])


def _retraining(alias: str = "challenger", **retraining: str) -> Document:
    return deployment(model={"uri": f"models:/churn@{alias}"}, retraining=retraining)


def _access(**access: object) -> Document:
    return deployment(access=access)


_ISSUER = {"issuer": "https://login.example.com", "audiences": ["churn"]}
_NEXT = {"uri": "models:/churn/4"}
_GUARDED = (ERRORS | {"alpha": "0.02"}, SLO | {"alpha": "0.02"})
_WATCHED = {"role": "Observe"}
_DRIFTS = tuple(DRIFT | {"name": f"drift-{n}"} for n in range(3))
_SHIFTS = tuple(SHIFT | _WATCHED | {"name": f"shift-{n}"} for n in range(5))
_DIFFERENT = tuple(
    shift | {"name": f"pairs-{n}", "comparison": "Paired"} for n, shift in enumerate(_SHIFTS)
)
CASES: tuple[Case, ...] = (
    _pair("name-is-short", named("a" * 45), named("a" * 46)),
    _pair("model-is-a-package-or-a-server", server(), server({"uri": "models:/churn/3"})),
    _pair("server-has-one-address", server(IMAGE), server(IMAGE | {"port": None})),
    _pair(
        "baseline-is-like-the-model",
        server({"baseline": {"version": "0", "url": "http://old.invalid"}}),
        server({"baseline": {"version": "0"}}),
    ),
    _pair("server-digest-is-verifiable", server(IMAGE | _ZEROS), server(_ZEROS)),
    _pair("only-an-image-has-a-command", server(IMAGE | {"args": ["a"]}), server({"args": ["a"]})),
    _pair("image-gets-no-secret", server({"secretName": "a"}), server(IMAGE | {"secretName": "a"})),
    _pair(
        "paths-are-normalized",
        server({"request": {"path": "/.a/"}}),
        server({"request": {"path": "/a/.."}}),
    ),
    _pair("responses-stay-unchanged", server(fallback={}, gates=[SLO]), server(outputs={})),
    _pair(
        "threshold-is-below-the-timeout",
        server({"request": {"timeoutSeconds": 2}}, gates=[FAST | {"threshold": "1s"}]),
        server({"request": {"timeoutSeconds": 1}}, gates=[FAST | {"threshold": "1s"}]),
    ),
    _pair("goal-fits-the-classes", _goal("amount"), _goal("detect")),
    _pair(
        "feedback-reads-no-predictions",
        server({"objective": {"goal": "feedback"}, "response": None, "request": {"method": "GET"}}),
        _goal("feedback"),
    ),
    _pair("error-cap-is-positive", _goal("amount", errorCap="9"), _goal("amount", errorCap="0")),
    _pair("classifier-lists-its-classes", server(_scores("a", "b")), server(_scores("a"))),
    _pair(
        "positive-is-one-of-two-classes",
        server(_scores("a", "b", positive="a")),
        server(_scores("a", "b", positive="c")),
    ),
    _pair(
        "threshold-replaces-the-prediction",
        server(_scores("a", "b", threshold="0.2")),
        server(_scores("a", "b", threshold="0.2", prediction="q")),
    ),
    _pair("response-has-a-prediction", server(), server({"response": {}})),
    _pair("sample-has-a-scheme", server(SAMPLE), server(SAMPLE | {"sample": "sample.csv"})),
    _pair("sample-needs-rows", server(SAMPLE), server(SAMPLE | {"request": {}})),
    _pair("mirroring-is-explicit", server(_COPIES, strategy=_SHADOW), server(strategy=_SHADOW)),
    _pair("server-needs-the-gateway", server(), server(backend={"type": "SeldonV1"})),
    _pair(
        "server-has-no-backtest",
        deployment(strategy=_BACKTESTED, gates=[ERRORS, PAIRS]),
        server(_COPIES, strategy=_BACKTESTED, gates=[ERRORS, PAIRS]),
    ),
    _pair(
        "server-scores-no-stream",
        server(stream=_LABEL_TOPIC),
        server(stream=_LABEL_TOPIC | {"input": "in", "output": "out"}),
    ),
    _pair(
        "server-has-no-feature-views",
        server(),
        server(gates=[{"name": "skew", "metric": "FeatureSkew"}]),
    ),
    _pair("inputs-need-a-sample", server(SAMPLE, recording={}), server(recording={})),
    _pair(
        "score-gates-need-a-score",
        server(_COPIES | _scores("a", "b"), strategy=_SHADOW, gates=[_BRIER]),
        server(_COPIES, strategy=_SHADOW, gates=[_BRIER]),
    ),
    Case(
        rule="detector-names-its-class",
        before=server(_scores("a", "b")),
        accepted=server(_DETECTS | _scores("a", "b", positive="b")),
        refused=server(_DETECTS | _scores("a", "b")),
    ),
    _pair("name-is-plain", named("churn-eu"), named("churn.eu")),
    Case(
        rule="name-fits-a-service",
        before=_called("4u-loans", isolation="Shared"),
        accepted=_called("4u-loans", type="SeldonV2"),
        refused=_called("4u-loans", isolation="Server"),
    ),
    Case(
        rule="name-fits-a-server",
        before=_called("a" * 44, isolation="Shared"),
        accepted=_called("a" * 44, type="SeldonV2"),
        refused=_called("a" * 44, isolation="Server"),
    ),
    Case(
        rule="backend-never-changes",
        before=_backend(type="SeldonV2"),
        accepted=_backend(type="SeldonV2", isolation="Server"),
        refused=_backend(type="SeldonV1"),
    ),
    _pair("stream-has-a-topic", _stream(log="log"), _stream()),
    _pair(
        "scoring-has-three-topics",
        _stream(input="in", output="out", rejected="bad"),
        _stream(input="in", output="out"),
    ),
    _pair("stream-topics-differ", _stream(labels="a", log="b"), _stream(labels="a", log="a")),
    _pair("max-lag-is-long-enough", _stream(log="a", maxLag="1s"), _stream(log="a", maxLag="0.9s")),
    _pair("stream-needs-v2", _stream(log="a"), _stream("SeldonV1", log="a")),
    _pair("replica-bounds-are-ordered", _scaled(minReplicas=3), _scaled(minReplicas=4)),
    _pair(
        "target-in-flight-is-positive", _scaled(targetInFlight="0.1"), _scaled(targetInFlight="0.0")
    ),
    _pair("target-latency-is-positive", _scaled(targetLatency="1ms"), _scaled(targetLatency="0s")),
    _pair("scale-down-delay-is-short", _scaled(scaleDownDelay="1h"), _scaled(scaleDownDelay="61m")),
    _pair(
        "scale-down-delay-needs-v2", _scaled("SeldonV1"), _scaled("SeldonV1", scaleDownDelay="1m")
    ),
    _pair(
        "replicas-or-autoscaling",
        _scaled(),
        deployment(model={"uri": "s3://models/a", "replicas": 1}, autoscaling={"maxReplicas": 3}),
    ),
    _pair(
        "isolation-needs-v2",
        _backend(isolation="Server"),
        _backend(isolation="Server", type="SeldonV1"),
    ),
    _pair(
        "server-needs-v2", _backend(server="mlserver"), _backend(server="mlserver", type="SeldonV1")
    ),
    _pair(
        "server-or-isolation",
        _backend(server="mlserver", isolation="Shared"),
        _backend(server="mlserver", isolation="Server"),
    ),
    _pair(
        "ambassador-needs-v1",
        _backend(ingress="Ambassador", type="SeldonV1"),
        _backend(ingress="Ambassador"),
    ),
    Case(
        rule="ambassador-tries-nothing",
        before=_backend(type="SeldonV1", ingress="Ambassador"),
        accepted=deployment(model=_NEXT, backend={"type": "SeldonV1", "ingress": "Istio"}),
        refused=deployment(model=_NEXT, backend={"type": "SeldonV1", "ingress": "Ambassador"}),
    ),
    _pair(
        "uri-has-a-scheme",
        deployment(model={"uri": "s3://churn/3"}),
        deployment(model={"uri": "churn/3"}),
    ),
    _pair(
        "steps-are-not-needed",
        deployment(strategy={"type": "Immediate"}),
        steps({"setWeight": 10}, kind="Immediate"),
    ),
    _pair(
        "weights-rise",
        steps({"setWeight": 10}, {"setWeight": 10}),
        steps({"setWeight": 10}, {"setWeight": 9}),
    ),
    _pair("canary-sets-a-weight", steps(MIRROR, {"setWeight": 1}), steps(MIRROR)),
    _pair(
        "shadow-sets-no-weight",
        steps(MIRROR, kind="Shadow"),
        steps(MIRROR, {"setWeight": 10}, kind="Shadow"),
    ),
    _pair(
        "shadow-mirrors",
        steps(MIRROR, kind="Shadow"),
        steps({"mirror": {"percent": 0}}, kind="Shadow"),
    ),
    _pair(
        "mirror-comes-first",
        steps(MIRROR, {"setWeight": 10}),
        steps({"setWeight": 10}, MIRROR),
    ),
    _pair(
        "preview-comes-first",
        steps({"preview": {"testers": ["qa"]}}, MIRROR, {"setWeight": 10}),
        steps(MIRROR, {"preview": {"testers": ["qa"]}}, {"setWeight": 10}),
    ),
    _pair(
        "backtest-precedes-a-shadow",
        steps({"backtest": {}}, MIRROR, {"setWeight": 10}),
        steps(MIRROR, {"backtest": {}}, {"setWeight": 10}),
    ),
    _pair(
        "preview-needs-the-gateway",
        deployment(strategy=PREVIEWED, backend={"type": "SeldonV2"}),
        deployment(strategy=PREVIEWED, backend={"type": "SeldonV1"}),
    ),
    _pair(
        "blue-green-switches-at-once",
        steps(MIRROR, CHECK, {"setWeight": 100}, kind="BlueGreen"),
        steps(MIRROR, CHECK, {"setWeight": 50}, kind="BlueGreen"),
    ),
    _pair(
        "blue-green-switches-last",
        steps({"pause": {"duration": "1m"}}, {"setWeight": 100}, kind="BlueGreen"),
        steps({"setWeight": 100}, {"pause": {"duration": "1m"}}, kind="BlueGreen"),
    ),
    _pair(
        "analysis-needs-traffic",
        steps({"pause": {}}, {"setWeight": 10}, CHECK),
        steps({"mirror": {"percent": 0}}, CHECK, {"setWeight": 10}),
    ),
    _pair(
        "experiment-is-needed",
        trial(),
        deployment(strategy={"type": "ABTest"}, gates=[SLO]),
    ),
    _pair(
        "experiment-is-not-needed",
        trial(),
        deployment(
            strategy={"type": "Shadow", "steps": [MIRROR], "experiment": EXPERIMENT}, gates=[BEST]
        ),
    ),
    _pair("experiment-may-have-its-weight", trial(weight=50), trial(weight=51)),
    _pair(
        "one-kind-per-step",
        steps({"setWeight": 10}, {"pause": {}}),
        steps({"setWeight": 10, "pause": {}}),
    ),
    _pair(
        "pause-takes-time",
        steps({"setWeight": 10}, {"pause": {"duration": "1ms"}}),
        steps({"setWeight": 10}, {"pause": {"duration": "0m"}}),
    ),
    _pair(
        "approval-takes-time",
        steps({"setWeight": 10}, {"approval": {"timeout": "1ms"}}),
        steps({"setWeight": 10}, {"approval": {"timeout": "0h"}}),
    ),
    _pair(
        "rollback-needs-a-timeout",
        steps({"setWeight": 10}, {"approval": {"timeout": "24h", "onTimeout": "Rollback"}}),
        steps({"setWeight": 10}, {"approval": {"onTimeout": "Rollback"}}),
    ),
    _pair(
        "analysis-takes-time",
        steps({"setWeight": 10}, {"analysis": {"gates": ["errors"], "maxDuration": "1ms"}}),
        steps({"setWeight": 10}, {"analysis": {"gates": ["errors"], "maxDuration": "0s"}}),
    ),
    _pair(
        "analysis-has-a-span",
        steps({"setWeight": 10}, {"analysis": {"gates": ["errors"], "minDuration": "60m"}}),
        steps({"setWeight": 10}, {"analysis": {"gates": ["errors"], "minDuration": "1h1ms"}}),
    ),
    _pair("experiment-takes-time", trial(duration="1s"), trial(duration="0s")),
    _pair(
        "experiment-has-a-span",
        trial(minDuration="2h", duration="2h"),
        trial(minDuration="2h1s", duration="2h"),
    ),
    _pair(
        "metric-knows-the-comparison",
        gates(ERRORS, DRIFT, SPLIT, SHIFT | {"comparison": "Paired"}),
        gates(ERRORS, SHIFT | {"comparison": "Absolute", "margin": "0.5"}),
    ),
    _pair(
        "rate-needs-a-margin",
        gates(without(ERRORS, "margin"), SHIFT | {"comparison": "Paired"}),
        gates(without(SLO, "margin")),
    ),
    _pair(
        "margin-is-a-ratio",
        gates(ERRORS | {"margin": "1.01"}, DRIFT | {"margin": "2"}),
        gates(SPLIT | {"margin": "1"}),
    ),
    _pair(
        "margin-is-a-rate",
        gates(SLO | {"margin": "0.99"}),
        gates(SHIFT | {"comparison": "Paired", "margin": "1"}),
    ),
    _pair("margin-is-a-loss", gates(PAIRS | {"margin": "0"}), gates(PAIRS | {"margin": "1"})),
    _pair(
        "error-needs-a-margin",
        gates(MISSED_PAIRS | {"error": {"highest": "1"}}),
        gates(MISSED_PAIRS | {"error": {"marginUnit": "Target"}}),
    ),
    _pair(
        "max-burst-is-supported",
        gates(SLO | {"maxBurst": 50}),
        gates(PAIRS | {"maxBurst": 50}),
    ),
    _pair(
        "days-are-supported",
        gates(PAIRS | {"minDays": 7}),
        gates({"name": "errors", "metric": "ErrorRate", "minDays": 7}),
    ),
    _pair(
        "late-harm-is-supported",
        gates(PAIRS | {"detectLateHarm": False}),
        gates({"name": "split", "metric": "SampleRatio", "detectLateHarm": False}),
    ),
    _pair(
        "tolerance-is-supported",
        gates(PAIRS | {"margin": "0.02", "tolerance": "0.01"}),
        gates(SLO | {"margin": "0.02", "tolerance": "0.01"}),
    ),
    _pair(
        "tolerance-is-within-the-margin",
        gates(ERRORS | {"margin": "2", "tolerance": "2"}),
        gates(ERRORS | {"margin": "2", "tolerance": "0.5"}),
    ),
    _pair("segments-are-supported", gates(MISSED | {"by": ["region"]}), gates(ERRORS | {"by": []})),
    _pair("error-is-not-needed", gates(MISSED | {"error": {}}), gates(ERRORS | {"error": {}})),
    _pair(
        "highest-error-is-over-the-margin",
        gates(MISSED | {"margin": "5", "error": {"highest": "4"}}),
        gates(
            MISSED | {"comparison": "Absolute", "margin": "5", "error": {"highest": "4"}},
        ),
    ),
    _pair(
        "target-unit-needs-pairs",
        gates(MISSED_PAIRS | {"margin": "2.5", "error": {"marginUnit": "Target"}}),
        gates(MISSED | {"margin": "2.5", "error": {"marginUnit": "Target"}}),
    ),
    _pair("labels-are-needed", gates(RIGHT, MISSED), gates(without(COVERED, "labels"))),
    _pair(
        "labels-are-not-needed",
        gates(PAIRS | {"labels": LABELS}),
        gates(ERRORS | {"labels": LABELS}),
    ),
    _pair(
        "label-options-need-pairs",
        gates(DETECTION | {"labels": LABELS | {"default": "0"}}),
        gates(RIGHT | {"labels": LABELS | {"default": "0"}}),
    ),
    _pair(
        "positive-is-supported", gates(RIGHT | {"positive": "1"}), gates(PAIRS | {"positive": "1"})
    ),
    _pair("loss-is-needed", gates(CUSTOM), gates(without(CUSTOM, "loss"))),
    _pair("loss-is-not-needed", gates(DETECTION), gates(DETECTION | {"loss": CUSTOM["loss"]})),
    _pair("loss-is-valid", gates(CUSTOM), gates(CUSTOM | {"loss": "abs(prediction)"})),
    _pair("costs-are-needed", gates(COST), gates(without(COST, "costs"))),
    _pair("costs-are-not-needed", gates(DETECTION), gates(DETECTION | {"costs": COSTS})),
    _pair(
        "costs-are-positive", gates(COST), gates(COST | {"costs": COSTS | {"falsePositive": "0"}})
    ),
    _pair(
        "margin-is-a-share", gates(DETECTION | {"margin": "0"}), gates(DETECTION | {"margin": "1"})
    ),
    _pair(
        "confirm-bursts-is-supported",
        gates(SLO | {"confirmBursts": False}),
        gates(PAIRS | {"confirmBursts": False}),
    ),
    _pair("kpi-is-needed", gates(SALES), gates(without(SALES, "kpi"))),
    _pair("kpi-is-not-needed", gates(ERRORS), gates(ERRORS | {"kpi": FIGURE})),
    _pair(
        "kpi-has-a-span",
        gates(SALES | {"kpi": FIGURE | {"lowest": "-5", "highest": "100000.5"}}),
        gates(SALES | {"kpi": FIGURE | {"lowest": "10", "highest": "9"}}),
    ),
    _pair(
        "per-user-fits-the-kpi",
        gates(SALES | {"perUser": "Mean", "kpi": FIGURE | {"lowest": "1", "highest": "5"}}),
        gates(SALES | {"perUser": "Mean", "kpi": FIGURE}),
    ),
    _pair(
        "figure-takes-time",
        gates(SALES | {"kpi": FIGURE | {"maturity": "1ms"}}),
        gates(SALES | {"kpi": FIGURE | {"maturity": "0s"}}),
    ),
    _pair("counters-are-needed", gates(OWN), gates(without(OWN, "counters"))),
    _pair("counters-are-not-needed", gates(ERRORS), gates(ERRORS | {"counters": COUNTERS})),
    _pair(
        "answer-is-not-needed",
        gates(ERRORS, SHIFT | {"answer": "Confidence"}),
        gates(ERRORS, SHIFT | {"answer": "Class", "comparison": "Paired"}),
    ),
    _pair(
        "coverage-is-a-share",
        gates(RIGHT | {"labels": LABELS | {"minCoverage": "1"}}),
        gates(RIGHT | {"labels": LABELS | {"minCoverage": "1.01"}}),
    ),
    _pair(
        "maturity-takes-time",
        gates(COVERED | {"labels": {"maturity": "1ms"}}),
        gates(COVERED | {"labels": {"maturity": "0h"}}),
    ),
    _pair(
        "constant-latency-needs-a-threshold",
        gates(FAST, {"name": "slow", "metric": "LatencyExceedance"}),
        gates(without(FAST, "threshold")),
    ),
    _pair("threshold-is-not-needed", gates(SLO), gates(SLO | {"threshold": "250ms"})),
    _pair(
        "threshold-is-an-edge",
        gates(FAST | {"threshold": "0.25s"}),
        gates(FAST | {"threshold": "251ms"}),
    ),
    _pair(
        "alpha-is-a-small-chance",
        gates(BEST | {"alpha": "0.05"}),
        gates(BEST | {"alpha": "0.051"}),
    ),
    _pair(
        "alpha-safe-is-a-small-chance",
        gates(SLO | {"alphaSafe": "0.1"}),
        gates(SLO | {"alphaSafe": "0"}),
    ),
    _pair(
        "analysis-names-known-gates",
        steps({"setWeight": 10}, CHECK),
        steps({"setWeight": 10}, {"analysis": {"gates": ["errors", "eror"]}}),
    ),
    _pair(
        "experiment-names-a-known-gate",
        trial(BEST, ERRORS),
        trial(ERRORS, primaryGate="fastest"),
    ),
    _pair("primary-gate-is-the-objective", trial(BEST, SLO), trial(FAST, SLO)),
    _pair(
        "pairs-need-a-mirror",
        deployment(
            strategy={"type": "Canary", "steps": [MIRROR, {"setWeight": 10}]}, gates=[PAIRS]
        ),
        deployment(gates=[PAIRS]),
    ),
    _pair(
        "shares-need-a-weight",
        deployment(strategy={"type": "Canary"}, gates=[SPLIT]),
        deployment(strategy={"type": "Shadow", "steps": [MIRROR]}, gates=[ERRORS, SPLIT]),
    ),
    _pair(
        "guardrails-share-one-alpha",
        gates(*_GUARDED, PAIRS, DRIFT | {"alpha": "0.05"}),
        gates(*_GUARDED, PAIRS, SPLIT),
    ),
    _pair(
        "few-segment-columns",
        gates(MISSED | {"by": list("abcdef")}, MISSED | {"name": "more", "by": list("abcd")}),
        gates(MISSED | {"by": list("abcdef")}, MISSED | {"name": "more", "by": list("abcde")}),
    ),
    _pair("few-gates-count-bins", gates(ERRORS, *_DRIFTS[:2]), gates(ERRORS, *_DRIFTS)),
    _pair(
        "few-gates-count-classes",
        gates(ERRORS, *_SHIFTS[:4], *_DIFFERENT),
        gates(ERRORS, *_SHIFTS),
    ),
    _pair(
        "some-gate-is-enforced",
        steps({"setWeight": 10}, ungated=True),
        gates(ERRORS | {"role": "Observe"}),
    ),
    _pair(
        "sample-rate-is-a-share",
        deployment(recording={"sampleRate": "1"}),
        deployment(recording={"sampleRate": "0"}),
    ),
    _pair(
        "progress-deadline-is-long-enough",
        deployment(progressDeadline="30s"),
        deployment(progressDeadline="29s"),
    ),
    _pair(
        "no-data-limit-is-long-enough",
        deployment(noDataLimit="10s"),
        deployment(noDataLimit="9999ms"),
    ),
    _pair(
        "durations-end",
        deployment(rollback={"bake": "8760h"}),
        deployment(rollback={"bake": "8760h1ms"}),
    ),
    Case(
        rule="run-never-changes",
        before=run("churn-1a2b3c4d"),
        accepted=run("churn-1a2b3c4d"),
        refused=run("churn-99999999"),
    ),
    Case(
        rule="action-never-changes",
        before=action("Promote"),
        accepted=action("Promote"),
        refused=action("PromoteFull"),
    ),
    _pair(
        "false-alarms-are-allowed",
        _monitor(falseAlarmsPerMonth="0.01"),
        _monitor(falseAlarmsPerMonth="0.0"),
    ),
    _pair(
        "answers-pass-the-gateway",
        deployment(gates=[SLO], fallback={}, outputs={}),
        deployment(gates=[SLO], fallback={}, backend={"type": "SeldonV1"}),
    ),
    _pair(
        "output-range-is-in-order",
        deployment(outputs={"minimum": "-2", "maximum": "-2"}),
        deployment(outputs={"minimum": "10", "maximum": "9"}),
    ),
    _pair(
        "outputs-are-numbers-or-classes",
        deployment(outputs={"classes": ["a"], "minConfidence": "0.6"}),
        deployment(outputs={"classes": ["a"], "minimum": "0"}),
    ),
    _pair(
        "outputs-take-shares",
        deployment(outputs={"maxRefusedShare": "1"}),
        deployment(outputs={"maxRefusedShare": "5"}),
    ),
    _pair(
        "replacement-is-used",
        deployment(outputs={"replacement": "0", "action": "Replace"}),
        deployment(outputs={"replacement": "0"}),
    ),
    _pair(
        "fallback-has-an-answer",
        deployment(fallback={"previous": False, "default": {"value": "a", "datatype": "BYTES"}}),
        deployment(fallback={"previous": False}),
    ),
    _pair(
        "fallback-timeout-is-in-range",
        deployment(gates=[SLO], fallback={"timeout": "10ms"}),
        deployment(gates=[SLO], fallback={"timeout": "0s"}),
    ),
    _pair(
        "thresholds-are-below-the-timeout",
        deployment(gates=[SLO, FAST], fallback={"timeout": "251ms"}),
        deployment(gates=[SLO, FAST], fallback={"timeout": "250ms"}),
    ),
    _pair(
        "fallback-has-an-absolute-gate",
        deployment(gates=[ERRORS, SLO], fallback={}),
        deployment(gates=[ERRORS], fallback={}),
    ),
    _pair(
        "default-fits-its-datatype",
        deployment(gates=[SLO], fallback={"default": {"value": "0.5", "datatype": "FP64"}}),
        deployment(gates=[SLO], fallback={"default": {"value": "0.5", "datatype": "INT64"}}),
    ),
    _pair("min-drift-is-a-share", _monitor(minDrift="0.99"), _monitor(minDrift="1")),
    _pair("checks-are-apart", _monitor(interval="1s"), _monitor(interval="999ms")),
    _pair(
        "review-takes-shares", _monitor(review={"random": "1"}), _monitor(review={"unsure": "2"})
    ),
    _pair("monitored-kpi-has-a-span", _kpi(lowest="0", highest="9"), _kpi(highest="9")),
    _pair("monitored-kpi-can-decline", _kpi(minChange="1", better="Lower"), _kpi(minChange="1")),
    _pair("monitored-kpi-matures", _kpi(maturity="1s"), _kpi(maturity="0s")),
    Case(
        rule="incident-keeps-its-subject",
        before=incident(),
        accepted=incident("admin"),
        refused=incident(number=2),
    ),
    Case(
        rule="incident-actions-only-grow",
        before=incident("ann", "bob"),
        accepted=incident("ann", "bob", "admin"),
        refused=incident("ann", "admin", "admin"),
    ),
    _pair("access-says-who-may-ask", _access(tokens={}), _access(tokens={}, anonymous=True)),
    _pair(
        "allowed-clients-need-tokens",
        _access(tokens={}, allowedClients=["shop"]),
        _access(anonymous=True, allowedClients=["shop"]),
    ),
    _pair(
        "oidc-has-one-source-of-keys",
        _access(oidc=_ISSUER | {"jwksUri": "https://login.example.com/keys"}),
        _access(oidc=_ISSUER),
    ),
    _pair(
        "limit-periods-are-long-enough",
        _access(anonymous=True, limits={"total": {"requests": 5}}),
        _access(anonymous=True, limits={"clients": [{"name": "a", "requests": 5, "per": "0s"}]}),
    ),
    _pair(
        "retraining-needs-an-alias",
        _retraining(cronJob="train"),
        _retraining("champion", cronJob="train"),
    ),
    _pair("retraining-names-what-to-run", _retraining(project="sluice.yaml"), _retraining()),
    _pair(
        "retraining-schedule-is-cron",
        _retraining(cronJob="train", schedule="*/30 4 1-7 Jan,jul mon"),
        _retraining(cronJob="train", schedule="61 * * * *"),
    ),
    _pair(
        "retraining-times-are-long-enough",
        _retraining(cronJob="train", minInterval="1s"),
        _retraining(cronJob="train", minInterval="0s"),
    ),
    Case(
        rule="training-run-never-changes",
        before=training_run(by="admin"),
        accepted=training_run(by="admin"),
        refused=training_run(by="admin", force=True),
    ),
    _pair("external-has-only-a-version", _logged(), _logged(backend={})),
    _pair(
        "random-assignment-is-external", _logged(), deployment(backend={"randomAssignment": True})
    ),
    _pair("external-names-its-task", _logged(), _logged(model={"version": "2"})),
    _pair("external-serves-nothing", _logged(), _logged(model=_LOGGED | {"replicas": 2})),
    _pair("external-has-no-inputs", _logged(monitor={}), _logged(monitor={"review": {}})),
    _pair("external-reads-no-bodies", _logged(), _logged(model=_LOGGED | {"request": {}})),
    _pair(
        "external-moves-no-traffic",
        _logged("Shadow", _SLO_STEP, gates=[SLO, PAIRS]),
        _logged("Shadow", MIRROR, _SLO_STEP, gates=[SLO]),
    ),
    _pair(
        "external-steps-have-an-analysis", _logged(), _logged("Shadow", {"pause": {}}, gates=[SLO])
    ),
    _pair("external-gates-read-logs", _logged(gates=[ERRORS]), _logged(gates=[FAST])),
    _pair("external-shadow-is-paired", _logged(gates=[PAIRS]), _logged(gates=[RIGHT])),
    _pair(
        "external-split-is-random",
        _logged("Canary"),
        _logged("Canary", backend={"type": "External"}),
    ),
    _pair(
        "external-split-is-unpaired",
        _logged("Canary", gates=[RIGHT]),
        _logged("Canary", gates=[PAIRS]),
    ),
    _pair(
        "external-split-judges-quality",
        _logged("Canary", _SLO_STEP, gates=[SLO, RIGHT]),
        _logged("Canary", _SLO_STEP, gates=[SLO]),
    ),
    _pair("stage-key-names-its-stage", _key(use="Stage", stage="staging"), _key(use="Stage")),
    _pair("key-is-public", _key(), _key(publicKey=PUBLIC_KEY.replace("PUBLIC", "PRIVATE"))),
    _pair("freeze-ends-after-it-starts", _freeze(_PAST), _freeze("2020-01-01T01:00:00+02:00")),
    _pair("decision-has-a-role", approval(decision="Revoke", role=None), approval(role=None)),
    _pair(
        "override-expires",
        approval(decision="Override", role=None, expires=_PAST),
        approval(decision="Override", role=None),
    ),
    _pair(
        "refusal-never-expires", approval(expires=_PAST), approval(decision="Reject", expires=_PAST)
    ),
    _pair("decision-has-a-reason", approval(reason=" ok"), approval(reason=" \n")),
    Case(
        rule="approval-never-changes",
        before=approval(decision="Reject"),
        accepted=approval(decision="Reject"),
        refused=approval(),
    ),
    Case(
        rule="attestation-never-changes",
        before=attestation(),
        accepted=attestation(),
        refused=attestation(content="[]"),
    ),
)
