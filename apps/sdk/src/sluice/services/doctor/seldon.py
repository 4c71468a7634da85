"""Checks that Seldon Core runs, its Envoy reports routes, and no Model or Experiment is stuck."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from sluice_core.api.backends import BackendType
from sluice_kube.resources import (
    MANAGED_BY,
    SELDON_DEPLOYMENT,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    Kind,
)
from sluice_operator.backend.seldon.v2_status import FAILED_STATE

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import SERVER_NAME, Installation, Listed, OperatorSettings
from sluice.services.doctor.model_servers import check_model_servers
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory
from sluice.services.doctor.service import Server, ServiceMissing, parse_address, report_missing
from sluice.services.doctor.workloads import PodProblem, find_pod_problem

RESULT = ResultFactory(Group.SELDON)
RUNTIME = Kind(
    group="mlops.seldon.io", version="v1alpha1", kind="SeldonRuntime", plural="seldonruntimes"
)
READY = {SELDON_MODEL: "ModelReady", SELDON_SERVER: "Ready", RUNTIME: "Ready"}
"""The summary condition of each kind. An Experiment's conditions are unreliable."""
STUCK_AFTER = timedelta(minutes=5)
"""How long Seldon may take to load a Model, or to remove its finalizers."""
DUMP = "/config_dump"
ROUTES = {"resource": "dynamic_route_configs", "mask": "version_info,last_updated"}


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the servers of each installed backend, and Sluice's objects in either Seldon."""
    if installation.backend != BackendType.SELDON_V2:
        yield from check_model_servers(installation)
    if installation.backend == BackendType.KUBERNETES:
        return
    runtimes = installation.listed(RUNTIME.api_version, RUNTIME.plural)
    if isinstance(runtimes, Unknown) and runtimes.no_kind:
        yield RESULT.not_installed("Seldon Core 2", "its CRDs are not installed")
    else:
        servers = installation.listed(SELDON_SERVER.api_version, SELDON_SERVER.plural)
        yield from check_presence(RUNTIME, runtimes, installation)
        yield from check_presence(SELDON_SERVER, servers, installation)
        yield from check_envoy(installation)
    labels = ",".join(f"{key}={value}" for key, value in MANAGED_BY.items())
    for kind in (SELDON_MODEL, SELDON_EXPERIMENT, SELDON_DEPLOYMENT):
        yield from check_managed_objects(
            kind, installation.list_watched(kind, labels), installation
        )


def check_presence(kind: Kind, found: Listed, installation: Installation) -> Iterator[CheckResult]:
    """Check that at least one object of this kind exists and that all are ready."""
    if isinstance(found, Unknown):
        yield RESULT.unknown(kind.plural, found, installation.commands)
        return
    if not found:
        message = f"none in namespace {installation.namespace}, so no model can be served there"
        step = installation.upgrade("--set", "seldon.enabled=true", chart="sluice")
        yield RESULT.failure(kind.plural, message, step)
    for one in found:
        name = one["metadata"]["name"]
        subject, state = f"{kind.kind.lower()} {name}", _ready_condition(kind, one)
        step = installation.commands.describe(_full_name(kind), name)
        problem = _find_server_problem(name, installation) if kind == SELDON_SERVER else None
        if state is None:
            yield RESULT.not_asked(
                subject,
                "Seldon has not reported its readiness; check that Seldon's controller is running",
                step,
            )
        elif state["status"] == "True":
            yield RESULT.ok(subject, "ready")
        elif problem:
            message = f"pod {problem.pod}: {problem.message}"
            yield RESULT.failure(
                subject, message, installation.commands.describe("pod", problem.pod)
            )
        elif installation.is_new(state.get("lastTransitionTime")):
            yield RESULT.warning(subject, f"not ready yet: {_format_condition(state)}", step)
        else:
            yield RESULT.failure(subject, _format_condition(state), step)


def _find_server_problem(server: str, installation: Installation) -> PodProblem | None:
    """Return a persistent Pod problem that blocks a Server, which Seldon does not report."""
    pods = (
        p for p in installation.server_pods if p["metadata"]["labels"].get(SERVER_NAME) == server
    )
    found = (problem for pod in pods if (problem := find_pod_problem(pod)))
    return next((one for one in found if not installation.is_new(one.since)), None)


def check_managed_objects(
    kind: Kind, found: Listed, installation: Installation
) -> Iterator[CheckResult]:
    """Yield a result for each stuck object that the operator created, or one OK result."""
    if isinstance(found, Unknown):
        if not found.no_kind:
            yield RESULT.unknown(kind.plural, found, installation.commands)
        return
    now, stuck = installation.version_response.at, 0
    for one in found:
        problem = stuck_reason(one, now) or not_ready_reason(kind, one, now)
        if problem:
            stuck += 1
            metadata = one["metadata"]
            step = installation.commands.describe(
                _full_name(kind), metadata["name"], metadata["namespace"]
            )
            yield RESULT.failure(
                f"{kind.kind.lower()} {installation.qualified_name(one)}", problem, step
            )
    if not stuck:
        yield RESULT.ok(kind.plural, f"{len(found)} managed by Sluice, none stuck")


def not_ready_reason(kind: Kind, body: Plain, now: datetime) -> str:
    """Return why an object will not become ready, or an empty string if it is or still may."""
    state = _ready_condition(kind, body)
    if state is None or state["status"] != "False":
        return ""
    since = state.get("lastTransitionTime") or body["metadata"]["creationTimestamp"]
    # Seldon swaps the two fields
    given_up = FAILED_STATE in {state.get("reason"), state.get("message")}
    late = now - datetime.fromisoformat(since) >= STUCK_AFTER
    return _format_condition(state) if late or given_up else ""


def stuck_reason(body: Plain, now: datetime) -> str:
    """Return why finalizers are blocking an object's deletion, or an empty string."""
    deleted_at = body["metadata"].get("deletionTimestamp")
    if not deleted_at or now - datetime.fromisoformat(deleted_at) < STUCK_AFTER:
        return ""
    names = ", ".join(body["metadata"].get("finalizers") or ())
    return (
        f"deletion has been stuck since {deleted_at}, because no controller has removed these"
        f" finalizers: {names}"
    )


def check_envoy(installation: Installation) -> Iterator[CheckResult]:
    """Check each Envoy that the operator uses to verify traffic."""
    if not isinstance(installation.operator, OperatorSettings):
        yield RESULT.not_asked(
            "envoy", "its address is unknown, because no operator settings were found"
        )
        return
    for url in installation.operator.setting("envoy_admin_urls").split(","):
        there = url.strip().replace(
            "{namespace}", (*installation.operator.namespaces, installation.namespace)[0]
        )
        address = parse_address(there, installation.namespace)
        if isinstance(address, ServiceMissing):
            yield report_missing(RESULT, "envoy", address)
            continue
        server = Server(result=RESULT, installation=installation, address=address)
        answer = server.get(DUMP, ROUTES)
        fine = answer.fine and "configs" in answer.plain
        message = "its admin port reports route versions"
        yield RESULT.ok(server.subject, message) if fine else server.report_failure(DUMP, answer)


def _ready_condition(kind: Kind, body: Plain) -> Plain | None:
    """Return an object's summary condition, or None if Seldon has not set it yet."""
    conditions = (body.get("status") or {}).get("conditions") or ()
    parts = [one for one in conditions if one["type"] != "Ready"]
    if kind == RUNTIME and parts:  # its `Ready` stays Unknown if any component is disabled
        return dict(next((one for one in parts if one["status"] != "True"), parts[0]))
    return next((one for one in conditions if one["type"] == READY.get(kind)), None)


def _format_condition(state: Plain) -> str:
    message = " ".join(filter(None, (state.get("reason"), state.get("message"))))
    return f"{state['type']} is {state['status']}: {message or 'no reason given'}"


def _full_name(kind: Kind) -> str:
    return f"{kind.plural}.{kind.group}"
