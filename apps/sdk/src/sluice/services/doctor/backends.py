"""Checks the model servers: Seldon Core with its Envoy, and the Kubernetes backend."""

from collections.abc import Mapping
from datetime import timedelta

from sluice_core.api.backends import BackendType
from sluice_kube.resources import (
    MANAGED_BY,
    SELDON_DEPLOYMENT,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    Kind,
    format_selector,
)
from sluice_operator.backend.kubernetes.render import (
    ALLOWED_ANNOTATION,
    IMAGE_TEMPLATE,
    LOCATION_ANNOTATION,
    URL_TEMPLATE,
    describe_unlisted,
    name_template,
)
from sluice_operator.backend.objects import annotation
from sluice_operator.backend.seldon.v2_status import FAILED_STATE
from sluice_operator.kube.rbac import SERVER_TEMPLATE

from sluice.services.doctor.installation import CHART_NAME, SERVER_NAME, Doctor
from sluice.services.doctor.reader import Body, NotFoundError, Plain
from sluice.services.doctor.services import resolve_url
from sluice.services.doctor.workloads import find_pod_problem

RUNTIME = Kind(
    group="mlops.seldon.io", version="v1alpha1", kind="SeldonRuntime", plural="seldonruntimes"
)
READY = {SELDON_MODEL: "ModelReady", SELDON_SERVER: "Ready", RUNTIME: "Ready"}
"""The summary condition of each kind. An Experiment's conditions are unreliable."""
STUCK_AFTER = timedelta(minutes=5)
"""How long Seldon may take to load a Model, or to remove its finalizers."""
DUMP = "/config_dump"
ROUTES = {"resource": "dynamic_route_configs", "mask": "version_info,last_updated"}
SELECTOR = f"{CHART_NAME}={SERVER_TEMPLATE}"


def check_backends(doctor: Doctor) -> None:
    """Check the servers of each installed backend, and Sluice's objects in either Seldon."""
    if doctor.backend != BackendType.SELDON_V2:
        check_model_servers(doctor)
    if doctor.backend == BackendType.KUBERNETES:
        return
    if doctor.is_served(RUNTIME):
        _check_presence(doctor, RUNTIME)
        _check_presence(doctor, SELDON_SERVER)
        check_envoy(doctor)
    else:
        doctor.about("Seldon Core 2").absent("its CRDs are not installed")
    for kind in (SELDON_MODEL, SELDON_EXPERIMENT, SELDON_DEPLOYMENT):
        with doctor.check(kind.plural):
            _check_managed_objects(doctor, kind)


def _suggest_enabling(doctor: Doctor) -> str:
    return doctor.upgrade("--set", "seldon.enabled=true", chart="sluice")


def check_model_servers(doctor: Doctor) -> None:
    """Check that revisions can be started, and that none of their Pods is stuck."""
    with doctor.check(f"podtemplate {SERVER_TEMPLATE}") as it:
        templates = {one.name: one for one in doctor.list_all("v1/podtemplates", SELECTOR)}
        if SERVER_TEMPLATE in templates:
            it.ok("the Kubernetes backend is installed")
            _check_allowlists(doctor, templates)
        else:
            message = f"not in namespace {doctor.namespace}, so no model can be started there"
            it.fail(message, _suggest_enabling(doctor))
    with doctor.check("model servers"):
        for problem in filter(None, map(find_pod_problem, doctor.list_all("v1/pods", SELECTOR))):
            it = doctor.about(f"pod {problem.pod}", doctor.commands.describe("pod", problem.pod))
            it.fail(problem.message, is_minor=doctor.is_new(problem.since))


def _check_allowlists(doctor: Doctor, templates: Mapping[str, Body]) -> None:
    for name in (URL_TEMPLATE, IMAGE_TEMPLATE):
        if name in templates and (entries := annotation(templates[name], ALLOWED_ANNOTATION)):
            doctor.about(f"podtemplate {name}").ok(f"allows {', '.join(entries.split())}")
    with doctor.check("relays"):
        for one in doctor.list_all("apps/v1/deployments", SELECTOR):
            location = annotation(one, LOCATION_ANNOTATION)
            template = templates.get(name_template(location))
            if problem := location and describe_unlisted(location, template):
                it = doctor.about(f"deployment {one.name}", doctor.commands.values())
                it.warn(f"still runs, but {problem}")


def _check_presence(doctor: Doctor, kind: Kind) -> None:
    """Check that at least one object of this kind exists and that all are ready."""
    with doctor.check(kind.plural) as it:
        if not (found := doctor.list_all(kind)):
            message = f"none in namespace {doctor.namespace}, so no model can be served there"
            it.fail(message, _suggest_enabling(doctor))
        for one in found:
            _check_readiness(doctor, kind, one)


def _check_readiness(doctor: Doctor, kind: Kind, body: Body) -> None:
    it = doctor.about(f"{kind.kind.lower()} {body.name}", doctor.describe(kind, body))
    if not (state := _find_summary(kind, body)):
        return it.skip(
            "Seldon has not reported its readiness; check that Seldon's controller is running",
            it.step,
        )
    if state["status"] == "True":
        return it.ok("ready")
    # Seldon does not report the persistent Pod problems that block a Server.
    for pod in doctor.list_known("v1/pods", SERVER_NAME) if kind == SELDON_SERVER else ():
        problem = pod.labels.get(SERVER_NAME) == body.name and find_pod_problem(pod)
        if problem and not doctor.is_new(problem.since):
            step = doctor.commands.describe("pod", pod.name)
            return it.fail(f"pod {pod.name}: {problem.message}", step)
    if doctor.is_new(state.get("lastTransitionTime")):
        return it.warn(f"not ready yet: {_format_condition(state)}")
    return it.fail(_format_condition(state))


def _check_managed_objects(doctor: Doctor, kind: Kind) -> None:
    """Record each stuck object that the operator created, or one OK result."""
    try:
        found = doctor.list_watched(kind, format_selector(MANAGED_BY))
    except NotFoundError:
        return
    stuck = [(one, why) for one in found if (why := _find_stuck_reason(doctor, kind, one))]
    for one, why in stuck:
        subject = f"{kind.kind.lower()} {doctor.qualify(one)}"
        doctor.about(subject).fail(why, doctor.describe(kind, one))
    if not stuck:
        doctor.about(kind.plural).ok(f"{len(found)} managed by Sluice, none stuck")


def _find_stuck_reason(doctor: Doctor, kind: Kind, body: Body) -> str:
    """Return why an object is not deleted or will not become ready, or "" if it still may."""
    deleted_at = body.find("metadata.deletionTimestamp")
    if deleted_at and doctor.measure_age(deleted_at) >= STUCK_AFTER:
        return (
            f"deletion has been stuck since {deleted_at}, because no controller has removed these"
            f" finalizers: {', '.join(body.find('metadata.finalizers', ()))}"
        )
    state = _find_summary(kind, body)
    if state.get("status") != "False":
        return ""
    since = state.get("lastTransitionTime") or body.created
    # Seldon swaps the two fields
    given_up = FAILED_STATE in {state.get("reason"), state.get("message")}
    return _format_condition(state) if given_up or doctor.measure_age(since) >= STUCK_AFTER else ""


def check_envoy(doctor: Doctor) -> None:
    """Check each Envoy that the operator uses to verify traffic."""
    it = doctor.about("envoy")
    if doctor.operator is None:
        it.skip("its address is unknown, because no operator settings were found")
        return
    namespace = (*doctor.watched, doctor.namespace)[0]
    for url in doctor.operator.setting("envoy_admin_urls").split(","):
        if service := resolve_url(it, url.strip().replace("{namespace}", namespace)):
            answer = service.get(DUMP, ROUTES)
            if answer.fine and "configs" in answer.plain:
                doctor.about(service.subject).ok("its admin port reports route versions")
            else:
                service.report_failure(DUMP, answer)


def _find_summary(kind: Kind, body: Body) -> Plain:
    """Return an object's summary condition, which is empty if Seldon has not set it yet."""
    parts = [one for one in body.conditions if one["type"] != "Ready"]
    if kind == RUNTIME and parts:  # its `Ready` stays Unknown if any component is disabled
        return next((one for one in parts if one["status"] != "True"), parts[0])
    return body.condition(READY.get(kind, ""))


def _format_condition(state: Plain) -> str:
    message = " ".join(filter(None, (state.get("reason"), state.get("message"))))
    return f"{state['type']} is {state['status']}: {message or 'no reason given'}"
