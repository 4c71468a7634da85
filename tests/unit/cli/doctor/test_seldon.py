"""Checks of Seldon's own objects, the objects that Sluice manages, and Seldon's Envoy."""

from datetime import UTC, datetime, timedelta
from typing import Any

from sluice.services.doctor.result import CheckResult, CheckStatus
from support.kube.canned_api import (
    APPS,
    NAMESPACED,
    examine,
    listing,
    operator_deployment,
    results_of,
    site_of,
)
from support.messages import assert_message
from support.seldon.states import condition

SELDON = "/apis/mlops.seldon.io/v1alpha1"


def ago(**time: float) -> str:
    return (datetime.now(UTC) - timedelta(**time)).isoformat()


def model(state: str, since: str = "", **metadata: Any) -> dict[str, Any]:
    """Build a Model as Seldon reports it, with reason and message swapped."""
    since = since or ago(seconds=1)
    happy = state == "ModelAvailable"
    said = condition("ModelReady", happy, state, "rclone: not found") | {
        "lastTransitionTime": since
    }
    named = {"name": "churn-1", "namespace": "shop", "creationTimestamp": since, **metadata}
    return {"metadata": named, "status": {"conditions": [said]}}


def runtime(*conditions: dict[str, Any]) -> dict[str, Any]:
    return {"metadata": {"name": "seldon"}, "status": {"conditions": list(conditions)}}


def present(*found: dict[str, Any]) -> CheckResult:
    return examine("seldon", {f"{SELDON}/namespaces/sluice/seldonruntimes": listing(*found)})[0]


def managed(body: dict[str, Any]) -> CheckResult:
    _, found = examine("seldon", {f"{SELDON}/models": listing(body)})
    return found


def test_a_ready_runtime_is_ok():
    assert present(runtime(condition("Ready", happy=True))).status is CheckStatus.OK


def test_a_runtime_is_judged_by_the_components_that_are_enabled():
    summary = condition("Ready", happy=False) | {"status": "Unknown"}
    scheduler = condition("SchedulerReady", happy=True)
    for happy, status in ((True, CheckStatus.OK), (False, CheckStatus.FAILURE)):
        envoy = condition("EnvoyReady", happy=happy)
        assert present(runtime(summary, scheduler, envoy)).status is status


def test_a_runtime_that_is_not_ready_is_a_failure():
    found = present(runtime(condition("Ready", happy=False, message="no scheduler")))
    assert (found.status, found.object) == (CheckStatus.FAILURE, "seldonruntime seldon")
    assert "no scheduler" in found.message
    assert found.next_command == (
        "kubectl describe seldonruntimes.mlops.seldon.io seldon --namespace sluice"
    )


def test_a_runtime_without_a_status_neither_passes_nor_fails():
    assert present(runtime()).status is CheckStatus.NOT_ASKED


def test_a_missing_runtime_is_a_failure():
    found = present()
    assert found.status is CheckStatus.FAILURE
    assert "--set seldon.enabled=true" in found.next_command


def test_a_loading_model_has_a_grace_period():
    assert managed(model("ModelProgressing", ago(minutes=4))).status is CheckStatus.OK


def test_a_model_that_loads_for_too_long_is_stuck():
    assert "rclone" in managed(model("ModelProgressing", ago(minutes=6))).message


def test_a_failed_model_is_stuck_immediately():
    assert "ModelFailed" in managed(model("ModelFailed")).message


def test_a_stuck_deletion_names_its_finalizer():
    going = {"deletionTimestamp": ago(hours=1), "finalizers": ["seldon.model.finalizer"]}
    assert "seldon.model.finalizer" in managed(model("ModelAvailable", **going)).message
    recent = model("ModelAvailable", deletionTimestamp=ago(minutes=1))
    assert managed(recent).status is CheckStatus.OK


def test_a_stuck_model_is_reported_with_its_namespace():
    found = managed(model("ModelFailed"))
    assert (found.status, found.object) == (CheckStatus.FAILURE, "model shop/churn-1")
    assert found.next_command == "kubectl describe models.mlops.seldon.io churn-1 --namespace shop"


def test_healthy_models_are_counted():
    found = managed(model("ModelAvailable"))
    assert found.status is CheckStatus.OK
    assert_message(found.message, 1)


def envoy(body: Any) -> CheckResult:
    ready = condition("Ready", happy=True)
    answers = {
        f"{APPS}/deployments": {"items": [operator_deployment()]},
        f"{SELDON}/namespaces/sluice/seldonruntimes": {"items": [runtime(ready)]},
        f"{SELDON}/namespaces/sluice/servers": {"items": [runtime(ready)]},
        f"{NAMESPACED}/services/seldon-mesh:9003/proxy/config_dump": body,
    }
    with site_of(answers) as site:
        return next(
            one for one in results_of("seldon", site) if one.object == "service seldon-mesh"
        )


def test_an_envoy_that_returns_its_routes_is_ok():
    assert envoy({"configs": []}).status is CheckStatus.OK


def test_an_envoy_that_returns_an_error_is_a_failure():
    found = envoy((500, "out of memory"))
    assert found.status is CheckStatus.FAILURE
    assert found.next_command == "kubectl logs service/seldon-mesh --tail 50 --namespace sluice"


def test_a_relay_whose_host_was_removed_from_the_list_is_a_warning():
    def list_annotated(key, values):
        items = ({"name": name, "annotations": {f"sluice.dev/{key}": one}} for name, one in values)
        return {"items": [{"metadata": one} for one in items]}

    servers = f"{APPS}/deployments?labelSelector=app.kubernetes.io/name=sluice-model-server"
    templates = [("sluice-model-server", ""), ("sluice-model-url", "new.shop")]
    workloads = [("old", "http://old.shop"), ("new", "http://new.shop"), ("package", "")]
    answers = {
        f"{NAMESPACED}/podtemplates": list_annotated("allowed", templates),
        f"{NAMESPACED}/pods": {"items": []},
        f"{APPS}/deployments": listing(operator_deployment(backend="Kubernetes")),
        servers: list_annotated("location", workloads),
    }
    (found,) = (one for one in examine("seldon", answers) if one.status is not CheckStatus.OK)
    assert (found.status, found.object) == (CheckStatus.WARNING, "deployment old")


def test_checks_are_skipped_without_the_seldon_crds():
    with site_of({}) as site:
        assert {one.status for one in results_of("seldon", site)} == {CheckStatus.NOT_INSTALLED}


def test_a_server_that_waits_for_a_secret_is_reported_with_its_name():
    """Seldon only reports that the server is not ready."""
    words = 'secret "ledger-tokens" not found'
    waiting = {"waiting": {"reason": "CreateContainerConfigError", "message": words}}
    pod = {
        "metadata": {"name": "sluice-0", "labels": {"seldon-server-name": "sluice"}},
        "status": {"containerStatuses": [{"name": "mlserver", "state": waiting}]},
    }
    server = {
        "metadata": {"name": "sluice"},
        "status": {"conditions": [condition("Ready", happy=False, message="StatefulSet")]},
    }
    answers = {
        f"{NAMESPACED}/pods": listing(pod),
        f"{SELDON}/namespaces/sluice/seldonruntimes": listing(),
        f"{SELDON}/namespaces/sluice/servers": listing(server | {"spec": {}}),
    }
    found = examine("seldon", answers)[1]
    assert (found.status, found.object) == (CheckStatus.FAILURE, "server sluice")
    assert words in found.message
    assert found.next_command == "kubectl describe pod sluice-0 --namespace sluice"
