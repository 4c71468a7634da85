"""For each alert, what one Pod exports when it is healthy and when the alert should fire."""

from dataclasses import dataclass, field

STEP_SECONDS = 15
"""The scrape and evaluation interval."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Series:
    """One series of a Pod. None means that the Pod does not export it."""

    selector: str
    """Without the labels that a scrape adds; `NAMESPACE` is a placeholder for the namespace."""
    healthy: float | None
    troubled: float | None
    is_counter: bool = False
    """Whether the values are increases per second, from 0 in each process."""
    is_replaced: bool = True
    """False for the series of another Pod, which stays."""
    meanwhile: float | None = None
    """What that other Pod exports instead of `healthy` while the first is down."""
    at_start: tuple[float | None, ...] = ()
    """The first samples of a new process."""
    needs_success: bool = False
    """Whether a new process that is failing never exports it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """What makes an alert fire."""

    series: tuple[Series, ...]
    minutes: float
    """Minutes from the start of the problem to the alert. It may take one more."""
    labels: dict[str, str] = field(default_factory=dict)
    """The alert's labels, apart from its name, its severity and `scope`."""
    scope: str = "namespace"
    """The label that distinguishes installations."""
    job: str = "sluice"


def gauge(selector: str, healthy: float | None, troubled: float | None, **more) -> Series:
    return Series(selector=selector, healthy=healthy, troubled=troubled, **more)


def counter(selector: str, healthy: float | None, troubled: float | None, **more) -> Series:
    return gauge(selector, healthy, troubled, is_counter=True, **more)


DEPLOYMENT = {"deployment": "churn"}
REVISION = DEPLOYMENT | {"revision": "churn-4f2a91c3"}
OF_DEPLOYMENT = 'deployment="churn"'
OF_REVISION = 'deployment="churn",revision="churn-4f2a91c3"'
OF_MONITOR = 'installation="NAMESPACE"'
ELECTION = (None, None)
"""A new replica exports no deployment metrics until it is the leader."""
BUSY = 'seldon_model_infer_seconds_total{model_internal="churn-4f2a91c3_1"}'
LAST_PASS = f"sluice_monitor_last_pass_seconds{{{OF_MONITOR}}}"
PASSES = counter(LAST_PASS, 1, 1, at_start=ELECTION)


def of_leader(selector: str, healthy: float | None, troubled: float | None) -> Series:
    return gauge(selector, healthy, troubled, at_start=ELECTION)


def build_setting(name: str, value: float) -> Series:
    selector = f'sluice_autoscaling_setting{{{OF_DEPLOYMENT},field="{name}"}}'
    return of_leader(selector, value, value)


def build_refusals(label: str, minutes: int = 10) -> Case:
    series = (
        counter(f'envoy_sluice_responses{{{OF_DEPLOYMENT},code="200"}}', 10, 1),
        counter(f"envoy_sluice_responses{{{OF_DEPLOYMENT},{label}}}", 0.5, 20),
    )
    return Case(series=series, minutes=minutes, labels=DEPLOYMENT)


def build_rows(outcome: str, healthy: float, troubled: float) -> Series:
    selector = f'sluice_output_rows_total{{{OF_REVISION},outcome="{outcome}"}}'
    return counter(selector, healthy, troubled)


CASES = {
    "SluiceOperatorUnseen": Case(series=(gauge("sluice_leading{}", 1, None),), minutes=5),
    "SluiceNobodyLeads": Case(
        series=(gauge("sluice_leading{}", 1, 0, at_start=(0, 0)),), minutes=2
    ),
    "SluiceTwoLead": Case(
        series=(
            gauge("sluice_leading{}", 1, 1, at_start=(0, 0)),
            gauge("sluice_leading{}", 0, 1, is_replaced=False),
        ),
        minutes=2,
    ),
    "SluiceWorkersLate": Case(
        series=(gauge("sluice_queue_oldest_seconds{}", 0, 90, at_start=(0, 0, 15, 30, 45, 60)),),
        minutes=5,
    ),
    "SluiceNotificationsUndelivered": Case(
        series=(gauge('sluice_notifications_pending{receiver="audit"}', 0, 2, at_start=(0, 0)),),
        minutes=10,
        labels={"receiver": "audit"},
    ),
    "SluiceFirstModelFails": Case(
        series=(
            of_leader(f'sluice_deployment_phase{{{OF_DEPLOYMENT},phase="Healthy"}}', 1, None),
            of_leader(f'sluice_deployment_phase{{{OF_DEPLOYMENT},phase="Failed"}}', None, 1),
        ),
        minutes=5,
        labels=DEPLOYMENT,
    ),
    "SluiceStableDegraded": Case(
        series=(
            of_leader(f'sluice_deployment_phase{{{OF_DEPLOYMENT},phase="Healthy"}}', 1, None),
            of_leader(f'sluice_deployment_phase{{{OF_DEPLOYMENT},phase="Degraded"}}', None, 1),
        ),
        minutes=5,
        labels=DEPLOYMENT,
    ),
    "SluiceRequestsFailing": build_refusals('code="503"', minutes=5),
    "SluicePackageReplaced": Case(
        series=(of_leader(f"sluice_deployment_package_replaced{{{OF_DEPLOYMENT}}}", None, 1),),
        minutes=5,
        labels=DEPLOYMENT,
    ),
    "SluiceLabelsLate": Case(
        series=(
            of_leader(
                f'sluice_deployment_labels_late{{{OF_DEPLOYMENT},reason="LabelsTooLate"}}', None, 1
            ),
        ),
        minutes=15,
        labels=DEPLOYMENT,
    ),
    "SluiceStreamLagging": Case(
        series=tuple(
            of_leader(
                f'sluice_deployment_stream_lagging{{{OF_DEPLOYMENT},reason="{why}"}}', *values
            )
            for why, values in {"UpToDate": (0, None), "NotRunning": (None, 1)}.items()
        ),
        minutes=5,
        labels=DEPLOYMENT,
    ),
    "SluiceClearanceWaiting": Case(
        series=(
            of_leader(
                "sluice_deployment_clearance_waiting_since_seconds"
                f'{{{OF_DEPLOYMENT},reason="RequirementsUnmet"}}',
                0,
                -3 * 86400,
            ),
        ),
        minutes=5,
        labels=DEPLOYMENT,
    ),
    "SluiceStableUnapproved": Case(
        series=tuple(
            of_leader(
                f'sluice_deployment_stable_clearance{{{OF_DEPLOYMENT},state="{state}"}}', *values
            )
            for state, values in {"Approved": (1, None), "Lapsed": (None, 1)}.items()
        ),
        minutes=5,
        labels=DEPLOYMENT,
    ),
    "SluiceRolledBack": Case(
        series=tuple(
            of_leader(
                f'sluice_deployment_attempt_ended_seconds{{{OF_DEPLOYMENT},outcome="{outcome}"}}',
                *values,
            )
            for outcome, values in {"Promoted": (0, None), "RolledBack": (None, 60)}.items()
        ),
        minutes=0,
        labels=DEPLOYMENT,
    ),
    "SluiceTrafficDiffers": Case(
        series=(
            of_leader(f"sluice_deployment_weight_wanted{{{OF_DEPLOYMENT}}}", 10, 10),
            gauge(
                f"sluice_deployment_weight_observed{{{OF_DEPLOYMENT}}}",
                10,
                50,
                at_start=(*ELECTION, None),
            ),
        ),
        minutes=5,
        labels=DEPLOYMENT,
    ),
    "SluicePredictionsLost": Case(
        series=(counter(f"sluice_ledger_dropped_total{{{OF_REVISION}}}", 0, 1),),
        minutes=0,
        labels=REVISION,
    ),
    "SluiceLedgerAway": Case(
        series=(counter(f"sluice_ledger_ship_errors{{{OF_REVISION}}}", 0, 0.2),),
        minutes=5,
        labels=REVISION | {"job": "sluice"},
    ),
    "SluiceModelServerUnseen": Case(
        series=(gauge("up{}", 1, 0, at_start=(0,) * 6), gauge("up{}", 1, 1, is_replaced=False)),
        minutes=5,
        labels={"job": "platform/sluice-seldon"},
        job="platform/sluice-seldon",  # as a PodMonitor names it
    ),
    "SluiceReplicasExhausted": Case(
        series=(
            counter(BUSY, 4, 20),
            build_setting("targetInFlight", 2),
            build_setting("maxReplicas", 4),
        ),
        minutes=10,
        labels=DEPLOYMENT,
    ),
    "SluiceModelSaturated": Case(
        series=(counter(BUSY, 6, 12), counter(BUSY, 6, 6, is_replaced=False, meanwhile=12)),
        minutes=10,
        labels=DEPLOYMENT,
    ),
    "SluiceFallbackAnswers": Case(
        series=(
            counter(f"envoy_http_lua_sluice_fallbacks{{{OF_DEPLOYMENT}}}", 0, 1),
            counter(
                f"envoy_http_lua_sluice_fallbacks{{{OF_DEPLOYMENT}}}",
                0,
                0,
                is_replaced=False,
                meanwhile=5,
            ),
            counter(f'envoy_sluice_responses{{{OF_DEPLOYMENT},code="200"}}', 10, 10),
        ),
        minutes=10,
        labels=DEPLOYMENT,
    ),
    "SluiceOutputsRefused": Case(
        series=(
            build_rows("ok", 10, 5),
            build_rows("flagged", 0.1, 5),
            gauge(f"sluice_output_max_refused_share{{{OF_REVISION}}}", 0.02, 0.02),
        ),
        minutes=5,
        labels=REVISION,
    ),
    "SluiceOutputsUnchecked": Case(
        series=(build_rows("ok", 10, 0), build_rows("unchecked", 0, 10)), minutes=0, labels=REVISION
    ),
    "SluiceClientsUnauthorized": build_refusals('code="401"'),
    "SluiceClientsRateLimited": build_refusals('code="200",grpc_status="8"'),
    "SluiceIssuerUnreachable": Case(
        series=(counter("envoy_http_jwt_authn_jwks_fetch_failed{}", 0, 1),), minutes=10
    ),
    "SluiceLedgerStoreFails": Case(
        # the second is a ledger whose database is being replaced
        series=(
            counter("sluice_ledger_store_errors_total{}", 0, 1),
            counter("sluice_ledger_store_errors_total{}", 0, 0, is_replaced=False, meanwhile=1),
        ),
        minutes=5,
    ),
    "SluiceLedgerArchiveFails": Case(
        series=(gauge("sluice_ledger_archive_failing{}", 0, 1, at_start=(0,) * 4),), minutes=15
    ),
    "SluiceAuditCheckpointsStopped": Case(
        series=(gauge("sluice_ledger_checkpoints_failing{}", 0, 1, at_start=(0,) * 4),), minutes=15
    ),
    "SluiceIncident": Case(
        series=(
            PASSES,
            of_leader(
                f'sluice_monitor_incident{{{OF_MONITOR},{OF_DEPLOYMENT},incident="churn-1"}}',
                None,
                1,
            ),
        ),
        minutes=0,
        labels=DEPLOYMENT | {"incident": "churn-1", "installation": "NAMESPACE"},
    ),
    "SluiceDecayJoined": Case(
        series=(
            PASSES,
            of_leader(
                f'sluice_monitor_incident{{{OF_MONITOR},{OF_DEPLOYMENT},incident="churn-1",'
                'decay_joined="2026-03-01T09:17:00Z"}',
                None,
                1,
            ),
        ),
        minutes=0,
        labels=DEPLOYMENT | {"incident": "churn-1", "installation": "NAMESPACE"},
    ),
    "SluiceRetrainingExhausted": Case(
        series=(
            PASSES,
            of_leader(
                f"sluice_monitor_retraining_exhausted{{{OF_MONITOR},{OF_DEPLOYMENT}}}", None, 1
            ),
        ),
        minutes=0,
        labels=DEPLOYMENT | {"installation": "NAMESPACE"},
    ),
    "SluiceSkewUnchecked": Case(
        series=(
            PASSES,
            of_leader(f"sluice_monitor_skew_unchecked{{{OF_MONITOR},{OF_DEPLOYMENT}}}", None, 1),
        ),
        minutes=10,
        labels=DEPLOYMENT | {"installation": "NAMESPACE"},
    ),
    "SluiceMonitorAbsent": Case(
        series=(counter(LAST_PASS, 1, None, at_start=ELECTION),), minutes=10, scope="installation"
    ),
    "SluiceMonitorStalled": Case(
        series=(counter(LAST_PASS, 1, 0, at_start=ELECTION, needs_success=True),),
        minutes=19.5,
        scope="installation",
    ),
    "SluiceMonitorBlind": Case(
        series=(of_leader(f'sluice_monitor_deployments{{{OF_MONITOR},state="Unknown"}}', 0, 3),),
        minutes=10,
        scope="installation",
    ),
    "SluiceRowsUnwatched": Case(
        series=(counter(f"sluice_summary_dropped_total{{{OF_REVISION}}}", 0, 1),),
        minutes=0,
        labels=DEPLOYMENT,
    ),
}
