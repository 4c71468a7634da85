"""The graphs of the Grafana dashboards."""

from tools.chart import dashboard_summaries as summaries
from tools.chart.dashboard_layout import Board, Color, Panel, Style
from tools.chart.dashboard_queries import (
    BY,
    BY_REVISION,
    FAILED,
    FIRING,
    HERE,
    MONITOR_STATES,
    OF,
    PHASES,
    REJECTED,
    SEVERITIES,
    VERDICTS,
    add_model,
    divide,
    number_states,
    sum_attempts,
    sum_rates,
)

_NAME = "{{namespace}}/{{deployment}}"
_REVISION = "{{model}} ({{namespace}}/{{revision}})"
_GATE = _NAME + " {{gate}}"
_GATE_SAMPLES = f"sluice_deployment_gate_samples{{{OF}}}"
_REQUESTS = sum_rates(f"sluice_requests_total{{{OF}}}", BY_REVISION)
_REJECTED_REQUESTS = sum_rates(f'sluice_requests_total{{{OF},outcome="rejected"}}', BY_REVISION)


def _select_performance(figure: str) -> dict[str, str]:
    selector = f"sluice_monitor_performance{{{OF},figure{figure}}}"
    return {_NAME + " {{kind}}": f"max by ({BY}, kind) ({selector})"}


ALERTS = Panel(
    title="Alerts",
    about="Alerts for the selected deployments. Each has a section in the runbook.",
    queries={
        _NAME + " {{alertname}}": number_states(FIRING, "severity", SEVERITIES, f"{BY}, alertname")
    },
    style=Style.STATES,
    colors=SEVERITIES,
    if_empty="No alerts",
)
REJECTIONS = Panel(
    title="Rejected requests",
    about="Share of requests that got 422 because their inputs do not match the schema. "
    "They are not in the error rate.",
    queries={_REVISION: add_model(divide(_REJECTED_REQUESTS, _REQUESTS))},
    unit="percentunit",
    if_empty="No requests",
)

ROLLOUTS = (
    Panel(
        title="Phase",
        about="Run `sluice rollout explain NAME` to see the gates and counts behind each change.",
        queries={_NAME: number_states(f"sluice_deployment_phase{{{OF}}}", "phase", PHASES, BY)},
        style=Style.STATES,
        colors=PHASES,
    ),
    Panel(
        title="Gate verdicts",
        about="`Harm` rolls back the candidate. A step waits while its gates are `Inconclusive`.",
        queries={_GATE: number_states(_GATE_SAMPLES, "verdict", VERDICTS, f"{BY}, gate")},
        style=Style.STATES,
        colors=VERDICTS,
        if_empty="No gate samples yet",
    ),
    Panel(
        title="Error rate",
        about="Share of accepted requests that failed, including those served by a fallback.",
        queries={_REVISION: add_model(f"sluice:failures:ratio1m{{{OF}}}")},
        unit="percentunit",
        if_empty="No requests",
    ),
    REJECTIONS,
    Panel(
        title="Candidate weight",
        about="The candidate's desired share of traffic, and the share that the router reports.",
        queries={
            f"{_NAME} desired": f"max by ({BY}) (sluice_deployment_weight_wanted{{{OF}}})",
            f"{_NAME} observed": f"max by ({BY}) (sluice_deployment_weight_observed{{{OF}}})",
        },
        unit="percent",
        style=Style.STEPS,
    ),
    Panel(
        title="Requests by model",
        about="Counted by the model servers, including rejected and mirrored requests and retries.",
        queries={_REVISION: add_model(f"{_REQUESTS} > 0")},
        unit="reqps",
        style=Style.STACKED,
        if_empty="No requests",
    ),
    ALERTS,
    Panel(
        title="Gate samples",
        about="Candidate requests or labelled pairs. A flat line means that no new data arrives.",
        queries={_GATE: f"max by ({BY}, gate) ({_GATE_SAMPLES})"},
        if_empty="No gate samples yet",
    ),
    Panel(
        title="Latency, 99th percentile",
        about="Processing time in the model server, excluding time in queues.",
        queries={
            _REVISION: add_model(
                "histogram_quantile(0.99, "
                + sum_rates(f"sluice_request_seconds_bucket{{{OF}}}", "namespace, revision, le")
                + ") > 0"
            )
        },
        unit="s",
        if_empty="No requests",
    ),
    Panel(
        title="Predictions waiting in memory",
        about="Grows while the disk buffer (spool) is unwritable. Above 50,000, they are dropped.",
        queries={_NAME: f"sum by ({BY}) (sluice_ledger_waiting{{{OF}}})"},
    ),
    Panel(
        title="Failed uploads to the ledger",
        about="Predictions are buffered on disk until an upload succeeds. Accuracy gates wait.",
        queries={_NAME: sum_rates(f"sluice_ledger_ship_errors{{{OF}}}", BY)},
        unit="ops",
    ),
    Panel(
        title="Dropped predictions",
        about="Should be 0. Dropped predictions never reach the ledger or accuracy gates.",
        queries={_NAME: sum_rates(f"sluice_ledger_dropped_total{{{OF}}}", BY)},
        unit="rowsps",
    ),
)

SERVING = (
    Panel(
        title="Gateway responses",
        about="By HTTP status. 0 means that the client disconnected, and gRPC errors count as 200. "
        "Only deployments with spec.access, spec.fallback or spec.outputs are shown.",
        queries={
            _NAME + " {{code}}": sum_rates(
                f'envoy_sluice_responses{{{OF},deployment!=""}}', f"{BY}, code"
            )
        },
        unit="reqps",
        style=Style.STACKED,
        if_empty="No requests, or no spec.access, spec.fallback or spec.outputs",
    ),
    ALERTS,
    Panel(
        title="Requests rejected by the gateway",
        about="401 (gRPC 16): no valid token. 403 (7): forbidden. 429 (8): limit exceeded.",
        queries={
            _NAME + " {{code}}": sum_rates(
                f'envoy_sluice_responses{{{OF},code=~"401|403|429"}}', f"{BY}, code"
            ),
            _NAME + " gRPC {{grpc_status}}": sum_rates(
                f'envoy_sluice_responses{{{OF},code="200",grpc_status=~"7|8|16"}}',
                f"{BY}, grpc_status",
            ),
        },
        unit="reqps",
        if_empty="No rejected requests",
    ),
    REJECTIONS,
    Panel(
        title="Fallbacks",
        about="Why the model returned no prediction, and what clients received instead.",
        queries={
            _NAME + " {{reason}} → {{answer}}": sum_rates(
                f"envoy_http_lua_sluice_fallbacks{{{OF}}}", f"{BY}, reason, answer"
            )
        },
        unit="reqps",
        if_empty="No fallbacks",
    ),
    Panel(
        title="Mean latency",
        about="Includes time in the model server's queue.",
        queries={_NAME: f"sluice:latency_seconds:mean1m{{{OF}}}"},
        unit="s",
        if_empty="No requests through Seldon",
    ),
    Panel(
        title="Requests in flight at the busiest replica",
        about="Running and queued requests. Values well above the target call for more replicas.",
        queries={
            _NAME: f"max by ({BY}) (sluice:pod_in_flight:mean1m{{{OF}}})",
            f"{_NAME} target": f'sluice:autoscaling:setting{{{OF},field="targetInFlight"}}',
        },
        if_empty="No requests through Seldon",
    ),
    Panel(
        title="Replicas",
        about="Serving replicas of the largest revision, and the number that spec.autoscaling "
        "calculates from the load.",
        queries={
            f"{_NAME} serving": f"sluice:replicas:answering{{{OF}}}",
            f"{_NAME} needed": f"ceil(max by ({BY}) (sluice:replicas:desired{{{OF}}}))",
            f"{_NAME} maximum": f'sluice:autoscaling:setting{{{OF},field="maxReplicas"}}',
        },
        style=Style.STEPS,
        if_empty="No requests through Seldon",
    ),
    Panel(
        title="Output validation failures",
        about="Rows that violate spec.outputs. `unchecked` means that it does not match the model.",
        queries={
            _REVISION + " {{outcome}}": add_model(
                sum_rates(
                    f'sluice_output_rows_total{{{OF},outcome!="ok"}}',
                    "namespace, revision, outcome",
                )
                + " > 0"
            )
        },
        unit="rowsps",
        if_empty="None, or no spec.outputs",
    ),
)

MONITOR = (
    Panel(
        title="Incidents",
        about="Each incident raises one alert. Run `sluice incidents get NAME` for details.",
        queries={
            "{{namespace}}/{{incident}} {{model}} {{signals}}": number_states(
                f"sluice_monitor_incident{{{OF}}}",
                "severity",
                SEVERITIES,
                "namespace, incident, model, signals",
            )
        },
        style=Style.STATES,
        colors=SEVERITIES,
        if_empty="No incidents reported",
    ),
    Panel(
        title="Alarms and suspected signals",
        about="A gap means that the monitor has too few rows, or cannot check the deployment.",
        queries={
            _NAME + " alarms": f"max by ({BY}) (sluice_monitor_alarms{{{OF}}})",
            _NAME + " suspected": f"max by ({BY}) (sluice_monitor_suspected{{{OF}}})",
        },
        style=Style.STEPS,
        colors={"alarms": Color.BAD, "suspected": Color.WAITING},
        if_empty="Not checked yet",
    ),
    Panel(
        title="Input drift",
        about="Each input's drift times its importance, summed. Shows the top 20 deployments.",
        queries={_NAME: f"topk(20, max by ({BY}) (sluice_monitor_drift_impact{{{OF}}}))"},
        unit="percentunit",
        if_empty="Not checked yet",
    ),
    Panel(
        title="Rows served by the stable revision",
        about="As counted by the monitor. Resets to 0 on each promotion.",
        queries={_NAME: f"max by ({BY}) (sluice_monitor_rows{{{OF}}})"},
    ),
    Panel(
        title="Classifier accuracy",
        about="Expected (on the hold-out set), measured (with labels) and estimated (without).",
        queries=_select_performance('="accuracy"'),
        unit="percentunit",
        if_empty="No classifier, or not checked yet",
    ),
    Panel(
        title="Regressor mean absolute error",
        about="The error on the hold-out set and the current error, in the target's unit.",
        queries=_select_performance('!="accuracy"'),
        if_empty="No regressor, or not checked yet",
    ),
)

OPERATOR = (
    Panel(
        title="Deployments by phase",
        about="All deployments that the operator manages, in any namespace.",
        queries={
            "{{namespace}} {{phase}}": "max by (namespace, phase) "
            f"(sluice_deployments{{{HERE}}}) > 0"
        },
        style=Style.STACKED,
        colors=PHASES,
        if_empty="No deployments",
    ),
    Panel(
        title="Leader",
        about="Exactly one replica should be the leader at any time.",
        queries={"{{namespace}}/{{pod}}": f"sluice_leading{{{HERE}}} == 1"},
        style=Style.STATES,
        colors={"Leader": Color.GOOD},
        if_empty="No leader",
    ),
    Panel(
        title="Reconciliations",
        about="Reconciliations of a deployment, by result.",
        queries={
            "{{namespace}} {{result}}": sum_rates(
                f"sluice_turns_total{{{HERE}}}", "namespace, result"
            )
        },
        unit="ops",
    ),
    Panel(
        title="Reconcile duration, 95th percentile",
        about="Includes requests to the API server.",
        queries={
            "{{namespace}}": "histogram_quantile(0.95, "
            + sum_rates(f"sluice_turn_seconds_bucket{{{HERE}}}", "namespace, le")
            + ")"
        },
        unit="s",
    ),
    Panel(
        title="Longest wait in the work queue",
        about="If it grows, increase `settings.workers` or `settings.pollSeconds`.",
        queries={"{{namespace}}": f"max by (namespace) (sluice_queue_oldest_seconds{{{HERE}}})"},
        unit="s",
    ),
    Panel(
        title="Records written",
        about="Writes of RolloutRuns, events and action results, by outcome.",
        queries={
            "{{namespace}} {{result}}": sum_rates(
                f"sluice_records_total{{{HERE}}}", "namespace, result"
            )
        },
        unit="ops",
    ),
    Panel(
        title="Deployments by monitor state",
        about="Unverified: labels do not verify quality. Suspected: not yet confirmed. "
        "Waiting: too few rows. Unknown: cannot be checked.",
        queries={
            "{{namespace}} {{state}}": "max by (namespace, state) "
            f"(sluice_monitor_deployments{{{HERE}}}) > 0"
        },
        style=Style.STACKED,
        colors=MONITOR_STATES,
        if_empty="No monitor, or no deployments",
    ),
)

LEDGER = (
    Panel(
        title="Records",
        about="Records submitted to the ledger, by type and outcome.",
        queries={
            "{{namespace}} {{kind}} {{fate}}": sum_rates(
                f"sluice_ledger_records_total{{{HERE}}}", "namespace, kind, fate"
            )
            + " > 0"
        },
        unit="ops",
        if_empty="No records",
    ),
    Panel(
        title="Write buffer size",
        about="When the buffer is full, the ledger responds with 429 and clients retry.",
        queries={"{{namespace}}/{{pod}}": f"sluice_ledger_waiting_bytes{{{HERE}}}"},
        unit="bytes",
    ),
    Panel(
        title="Commit duration, 95th percentile",
        about="Grows when the database or its disk is slow.",
        queries={
            "{{namespace}}": "histogram_quantile(0.95, "
            + sum_rates(f"sluice_ledger_commit_seconds_bucket{{{HERE}}}", "namespace, le")
            + ")"
        },
        unit="s",
    ),
    Panel(
        title="Failed database writes",
        about="Should be 0. Otherwise, check the database.",
        queries={
            "{{namespace}}": sum_rates(f"sluice_ledger_store_errors_total{{{HERE}}}", "namespace")
        },
        unit="ops",
    ),
)

SELDON = (
    Panel(
        title="Attempts by model",
        about="Seldon retries failed requests, so one request can count several times.",
        queries={_REVISION: add_model(sum_attempts())},
        unit="reqps",
        style=Style.STACKED,
        if_empty="No requests",
    ),
    Panel(
        title="Failed attempts",
        about="HTTP 5xx responses and the equivalent gRPC errors.",
        queries={
            _REVISION + " {{code}}": add_model(sum_attempts(FAILED, labels=f"{BY_REVISION}, code"))
        },
        unit="reqps",
        if_empty="No failures",
    ),
    Panel(
        title="Rejected attempts",
        about="HTTP 4xx responses and gRPC's InvalidArgument.",
        queries={
            _REVISION + " {{code}}": add_model(
                sum_attempts(REJECTED, labels=f"{BY_REVISION}, code")
            )
        },
        unit="reqps",
        if_empty="No rejected requests",
    ),
)

BOARDS = (
    Board(
        name="rollouts",
        title="Sluice: rollouts",
        figures=summaries.ROLLOUTS,
        tables=(summaries.DEPLOYMENTS,),
        panels=ROLLOUTS,
    ),
    Board(
        name="serving",
        title="Sluice: serving",
        figures=summaries.SERVING,
        tables=(summaries.DEPLOYMENTS,),
        panels=SERVING,
    ),
    Board(
        name="monitor",
        title="Sluice: drift and decay",
        figures=summaries.MONITOR,
        tables=(summaries.INCIDENTS, summaries.MONITORED),
        panels=MONITOR,
    ),
    Board(name="seldon", title="Sluice: Seldon requests", figures=summaries.SELDON, panels=SELDON),
    Board(
        name="operator",
        title="Sluice: operator",
        figures=summaries.OPERATOR,
        panels=OPERATOR,
        namespaces_from="sluice_leading",
    ),
    Board(
        name="ledger",
        title="Sluice: ledger",
        figures=summaries.LEDGER,
        panels=LEDGER,
        namespaces_from="sluice_ledger_waiting_bytes",
    ),
)
