"""What each of Grafana's dashboards shows."""

from dataclasses import dataclass
from enum import Enum, auto


class Style(Enum):
    """How series are drawn."""

    LINES = auto()
    STEPS = auto()
    """For values that jump, such as weights and counts of things."""
    STACKED = auto()
    """For parts of a whole."""
    STATES = auto()
    """A band for each series, shown while the series exists."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Panel:
    """One picture."""

    title: str
    about: str
    """What it tells, and from which value on to act."""
    queries: dict[str, str]
    """PromQL by legend; `$namespace` and `$deployment` stand for what the viewer chose."""
    unit: str = "short"
    style: Style = Style.LINES
    if_empty: str = "No data"
    """Shown in place of a picture without series."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Board:
    """One dashboard."""

    name: str
    title: str
    panels: tuple[Panel, ...]
    namespaces_from: str = ""
    """For a board about a program: the series whose namespaces are offered.

    Without it the viewer chooses among namespaces with deployments, and then a deployment.
    """


_OF = 'namespace=~"$namespace",deployment=~"$deployment"'
_HERE = 'namespace=~"$release_namespace"'
_BY = "namespace, deployment"
_NAME = "{{namespace}}/{{deployment}}"
_REVISION = "{{namespace}}/{{revision}}"
_GATE = _NAME + " {{gate}}"
_GATE_SAMPLES = f"sluice_deployment_gate_samples{{{_OF}}}"
_MODEL = "{{namespace}}/{{model_internal}}"
_OF_MODEL = 'namespace=~"$namespace",model_internal=~"($deployment)-[0-9a-f]{8}_[0-9]+"'
_OF_PREDICTOR = (
    'namespace=~"$namespace",predictor_name=~"($deployment)-[0-9a-f]{8}",'
    'service=~"predictions|.*/ModelInfer"'
)
_FAILED = 'code=~"5..|Unknown|DeadlineExceeded|Unimplemented|Internal|Unavailable|DataLoss"'
_EXECUTOR = "seldon_api_executor_server_requests_seconds_count"


def _sum_rates(selector: str, labels: str) -> str:
    """Over the range that Grafana picks for the zoom, so that no short spike falls between."""
    return f"sum by ({labels}) (rate({selector}[$__rate_interval]))"


def _select_performance(figure: str) -> dict[str, str]:
    selector = f"sluice_monitor_performance{{{_OF},figure{figure}}}"
    return {_NAME + " {{kind}}": f"max by ({_BY}, kind) ({selector})"}


ALERTS = Panel(
    title="Alerts that fire",
    about="Those about the chosen deployments. Each has a section in the runbook.",
    queries={
        _NAME + " {{alertname}}": f"group by ({_BY}, alertname) "
        f'(ALERTS{{{_OF},deployment!="",alertname=~"Sluice.+",alertstate="firing"}})'
    },
    style=Style.STATES,
    if_empty="No alert",
)

ROLLOUTS = (
    Panel(
        title="Phase",
        about="`sluice rollout explain NAME` has the gates and counts behind each change.",
        queries={
            _NAME + " {{phase}}": f"group by ({_BY}, phase) (sluice_deployment_phase{{{_OF}}})"
        },
        style=Style.STATES,
    ),
    ALERTS,
    Panel(
        title="Weight of the candidate",
        about="The share of users that it should have, and the one that the router reports.",
        queries={
            f"{_NAME} wanted": f"max by ({_BY}) (sluice_deployment_weight_wanted{{{_OF}}})",
            f"{_NAME} observed": f"max by ({_BY}) (sluice_deployment_weight_observed{{{_OF}}})",
        },
        unit="percent",
        style=Style.STEPS,
    ),
    Panel(
        title="What the gates have proven",
        about="`Harm` takes a candidate back; a step waits while its gates are `Inconclusive`.",
        queries={_GATE + " {{verdict}}": f"group by ({_BY}, gate, verdict) ({_GATE_SAMPLES})"},
        style=Style.STATES,
        if_empty="No gate has counted",
    ),
    Panel(
        title="Samples that the gates have counted",
        about="Requests of the candidate, or labelled pairs. A flat line in a trial: no evidence.",
        queries={_GATE: f"max by ({_BY}, gate) ({_GATE_SAMPLES})"},
        if_empty="No gate has counted",
    ),
    Panel(
        title="Requests by revision",
        about="As model servers counted them: copies and retries too.",
        queries={_REVISION: f"sluice:requests:rate1m{{{_OF}}} > 0"},
        unit="reqps",
        style=Style.STACKED,
        if_empty="No requests",
    ),
    Panel(
        title="Share of requests that failed",
        about="Errors of the model, also those that a fallback hid from users.",
        queries={_REVISION: f"sluice:failures:ratio1m{{{_OF}}}"},
        unit="percentunit",
        if_empty="No requests",
    ),
    Panel(
        title="Latency, 99th percentile",
        about="The model server's own work, without queues before it.",
        queries={
            _REVISION: "histogram_quantile(0.99, "
            + _sum_rates(f"sluice_request_seconds_bucket{{{_OF}}}", "namespace, revision, le")
            + ") > 0"
        },
        unit="s",
        if_empty="No requests",
    ),
    Panel(
        title="Requests that break the contract",
        about="Answered with 422: a caller sends other inputs than the model takes.",
        queries={
            _NAME: _sum_rates(f'sluice_requests_total{{{_OF},outcome="rejected"}}', _BY),
        },
        unit="reqps",
    ),
    Panel(
        title="Predictions that wait for the spool",
        about="Grows while the spool takes nothing; beyond 50,000 they are lost.",
        queries={_NAME: f"sum by ({_BY}) (sluice_ledger_waiting{{{_OF}}})"},
    ),
    Panel(
        title="Failed attempts to reach the ledger",
        about="Predictions wait in the spool meanwhile, and gates on accuracy wait for them.",
        queries={_NAME: _sum_rates(f"sluice_ledger_ship_errors{{{_OF}}}", _BY)},
        unit="ops",
    ),
    Panel(
        title="Predictions lost",
        about="Anything but 0 is a loss: gates on accuracy know nothing of them.",
        queries={_NAME: _sum_rates(f"sluice_ledger_dropped_total{{{_OF}}}", _BY)},
        unit="rowsps",
    ),
)

SERVING = (
    Panel(
        title="Responses of the gateway",
        about="By HTTP status: 0 if the caller hung up, 200 also for errors of gRPC. The gateway "
        "tells only those deployments apart that have spec.access, spec.fallback or spec.outputs.",
        queries={
            _NAME + " {{code}}": _sum_rates(
                f'envoy_sluice_responses{{{_OF},deployment!=""}}', f"{_BY}, code"
            )
        },
        unit="reqps",
        style=Style.STACKED,
        if_empty="No requests, or no spec.access, spec.fallback or spec.outputs",
    ),
    ALERTS,
    Panel(
        title="Requests that the gateway refused",
        about="401 (gRPC 16): no valid token. 403 (7): not allowed. 429 (8): above a limit.",
        queries={
            _NAME + " {{code}}": _sum_rates(
                f'envoy_sluice_responses{{{_OF},code=~"401|403|429"}}', f"{_BY}, code"
            ),
            _NAME + " gRPC {{grpc_status}}": _sum_rates(
                f'envoy_sluice_responses{{{_OF},code="200",grpc_status=~"7|8|16"}}',
                f"{_BY}, grpc_status",
            ),
        },
        unit="reqps",
        if_empty="None refused",
    ),
    Panel(
        title="Fallbacks",
        about="Why the model gave no answer, and what users got in its place.",
        queries={
            _NAME + " {{reason}} → {{answer}}": _sum_rates(
                f"envoy_http_lua_sluice_fallbacks{{{_OF}}}", f"{_BY}, reason, answer"
            )
        },
        unit="reqps",
        if_empty="No fallbacks",
    ),
    Panel(
        title="Mean latency",
        about="Time in the model server's queue included.",
        queries={_NAME: f"sluice:latency_seconds:mean1m{{{_OF}}}"},
        unit="s",
        if_empty="No requests through Seldon",
    ),
    Panel(
        title="Requests in flight at the busiest replica",
        about="Running or waiting; well above the target, replicas are missing.",
        queries={
            _NAME: f"max by ({_BY}) (sluice:pod_in_flight:mean1m{{{_OF}}})",
            f"{_NAME} target": f'sluice:autoscaling:setting{{{_OF},field="targetInFlight"}}',
        },
        if_empty="No requests through Seldon",
    ),
    Panel(
        title="Replicas",
        about="Those of the largest revision that answered, and what spec.autoscaling makes of "
        "the load.",
        queries={
            f"{_NAME} answering": f"sluice:replicas:answering{{{_OF}}}",
            f"{_NAME} needed": f"ceil(max by ({_BY}) (sluice:replicas:desired{{{_OF}}}))",
            f"{_NAME} maximum": f'sluice:autoscaling:setting{{{_OF},field="maxReplicas"}}',
        },
        style=Style.STEPS,
        if_empty="No requests through Seldon",
    ),
    Panel(
        title="Implausible answers",
        about="Rows outside of spec.outputs. Unchecked: spec.outputs does not fit the model.",
        queries={
            _REVISION + " {{outcome}}": _sum_rates(
                f'sluice_output_rows_total{{{_OF},outcome!="ok"}}', "namespace, revision, outcome"
            )
            + " > 0"
        },
        unit="rowsps",
        if_empty="None, or no spec.outputs",
    ),
)

MONITOR = (
    Panel(
        title="Open incidents",
        about="Each is one alert; `sluice incidents get NAME` has the evidence.",
        queries={
            "{{namespace}}/{{incident}} {{signals}}": "group by (namespace, incident, signals) "
            f"(sluice_monitor_incident{{{_OF}}})"
        },
        style=Style.STATES,
        if_empty="No incident reported",
    ),
    Panel(
        title="Signals that raise an alarm or are suspected",
        about="A gap means that the monitor has too few rows, or cannot check the deployment.",
        queries={
            _NAME + " alarms": f"max by ({_BY}) (sluice_monitor_alarms{{{_OF}}})",
            _NAME + " suspected": f"max by ({_BY}) (sluice_monitor_suspected{{{_OF}}})",
        },
        style=Style.STEPS,
        if_empty="Not checked yet",
    ),
    Panel(
        title="Drift of the inputs",
        about="Change times importance, summed over the inputs; the 20 highest.",
        queries={_NAME: f"topk(20, max by ({_BY}) (sluice_monitor_drift_impact{{{_OF}}}))"},
        unit="percentunit",
        if_empty="Not checked yet",
    ),
    Panel(
        title="Rows that the stable revision has answered",
        about="As the monitor knows them. It starts from 0 with each promotion.",
        queries={_NAME: f"max by ({_BY}) (sluice_monitor_rows{{{_OF}}})"},
    ),
    Panel(
        title="Accuracy of classifiers",
        about="Expected on the hold-out, measured by late labels, estimated without them.",
        queries=_select_performance('="accuracy"'),
        unit="percentunit",
        if_empty="No classifier, or not checked yet",
    ),
    Panel(
        title="Mean absolute error of regressors",
        about="In the unit of the target: expected on the hold-out, and as it is now.",
        queries=_select_performance('!="accuracy"'),
        if_empty="No regressor, or not checked yet",
    ),
)

OPERATOR = (
    Panel(
        title="Deployments by phase",
        about="All that the operator manages, whatever their namespace.",
        queries={
            "{{namespace}} {{phase}}": "max by (namespace, phase) "
            f"(sluice_deployments{{{_HERE}}}) > 0"
        },
        style=Style.STACKED,
        if_empty="No deployments",
    ),
    Panel(
        title="Leader",
        about="Exactly one replica leads at any time.",
        queries={"{{namespace}}/{{pod}}": f"sluice_leading{{{_HERE}}} == 1"},
        style=Style.STATES,
        if_empty="No replica leads",
    ),
    Panel(
        title="Reconcile passes",
        about="Passes over a deployment, by their result.",
        queries={
            "{{namespace}} {{result}}": _sum_rates(
                f"sluice_turns_total{{{_HERE}}}", "namespace, result"
            )
        },
        unit="ops",
    ),
    Panel(
        title="Time of one pass, 95th percentile",
        about="Requests to the API server included.",
        queries={
            "{{namespace}}": "histogram_quantile(0.95, "
            + _sum_rates(f"sluice_turn_seconds_bucket{{{_HERE}}}", "namespace, le")
            + ")"
        },
        unit="s",
    ),
    Panel(
        title="The longest wait for a worker",
        about="If it grows, more workers or a longer poll are needed.",
        queries={"{{namespace}}": f"max by (namespace) (sluice_queue_oldest_seconds{{{_HERE}}})"},
        unit="s",
    ),
    Panel(
        title="Records written",
        about="RolloutRuns, events and results of actions, by the result of the write.",
        queries={
            "{{namespace}} {{result}}": _sum_rates(
                f"sluice_records_total{{{_HERE}}}", "namespace, result"
            )
        },
        unit="ops",
    ),
    Panel(
        title="Deployments by state in the monitor",
        about="Suspected is not yet proven. Waiting has too few rows. Unknown cannot be checked.",
        queries={
            "{{namespace}} {{state}}": "max by (namespace, state) "
            f"(sluice_monitor_deployments{{{_HERE}}}) > 0"
        },
        style=Style.STACKED,
        if_empty="No monitor, or no deployments",
    ),
)

LEDGER = (
    Panel(
        title="Records",
        about="What was handed in, and what became of it.",
        queries={
            "{{namespace}} {{kind}} {{fate}}": _sum_rates(
                f"sluice_ledger_records_total{{{_HERE}}}", "namespace, kind, fate"
            )
            + " > 0"
        },
        unit="ops",
        if_empty="No records",
    ),
    Panel(
        title="Waiting in memory",
        about="At its limit, requests are answered with 429 and come again.",
        queries={"{{namespace}}/{{pod}}": f"sluice_ledger_waiting_bytes{{{_HERE}}}"},
        unit="bytes",
    ),
    Panel(
        title="Time of one commit, 95th percentile",
        about="Grows when the database or its disk is slow.",
        queries={
            "{{namespace}}": "histogram_quantile(0.95, "
            + _sum_rates(f"sluice_ledger_commit_seconds_bucket{{{_HERE}}}", "namespace, le")
            + ")"
        },
        unit="s",
    ),
    Panel(
        title="Writes that the database refused",
        about="Anything but 0 asks for a look at the database.",
        queries={
            "{{namespace}}": _sum_rates(f"sluice_ledger_store_errors_total{{{_HERE}}}", "namespace")
        },
        unit="ops",
    ),
)

SELDON = (
    Panel(
        title="Attempts by revision",
        about="Seldon repeats failed requests, so these are attempts.",
        queries={
            _MODEL: _sum_rates(
                f"seldon_model_infer_total{{{_OF_MODEL}}}", "namespace, model_internal"
            ),
            "{{namespace}}/{{predictor_name}}": _sum_rates(
                f"{_EXECUTOR}{{{_OF_PREDICTOR}}}", "namespace, predictor_name"
            ),
        },
        unit="reqps",
        style=Style.STACKED,
        if_empty="No requests",
    ),
    Panel(
        title="Attempts that failed",
        about="Codes 5xx, and of gRPC those that HTTP maps to 5xx.",
        queries={
            _MODEL + " {{code}}": _sum_rates(
                f"seldon_model_infer_total{{{_OF_MODEL},{_FAILED}}}",
                "namespace, model_internal, code",
            ),
            "{{namespace}}/{{predictor_name}} {{code}}": _sum_rates(
                f"{_EXECUTOR}{{{_OF_PREDICTOR},{_FAILED}}}", "namespace, predictor_name, code"
            ),
        },
        unit="reqps",
        if_empty="None failed",
    ),
)

BOARDS = (
    Board(name="rollouts", title="Sluice: rollouts", panels=ROLLOUTS),
    Board(name="serving", title="Sluice: serving", panels=SERVING),
    Board(name="monitor", title="Sluice: drift and decay", panels=MONITOR),
    Board(name="seldon", title="Sluice: what Seldon counts", panels=SELDON),
    Board(
        name="operator",
        title="Sluice: the operator",
        panels=OPERATOR,
        namespaces_from="sluice_leading",
    ),
    Board(
        name="ledger",
        title="Sluice: the ledger",
        panels=LEDGER,
        namespaces_from="sluice_ledger_waiting_bytes",
    ),
)
