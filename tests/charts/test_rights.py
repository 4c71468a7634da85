"""The chart grants the operator and the pipelines exactly the permissions that their code uses."""

import json
from collections.abc import Iterable

import pytest
from sluice_components.rbac import pipeline_runner_objects
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_operator.kube.rbac import PERMISSIONS, cluster_role, lease_role, missing_permissions
from sluice_pipelines.settings import ClusterSettings
from support.charts.helm import Object, alone, named, profile, rendered
from support.eventually import eventually
from support.kube.control_plane import ControlPlane

PLACES = ("shop", "bank")
GATEWAY_ROLE = "sluice-operator-gateway"
Right = tuple[str, str, str]


def rights(roles: Iterable[Object]) -> set[Right]:
    """Return the group, resource and verb of each permission."""
    return {
        (group, resource, verb)
        for role in roles
        for rule in role["rules"]
        for group in rule["apiGroups"]
        for resource in rule["resources"]
        for verb in rule["verbs"]
    }


def roles(objects: Iterable[Object], kind: str, *, namespace: str = "") -> list[Object]:
    return [
        one
        for one in objects
        if one["kind"] == kind
        and one["metadata"].get("namespace", "") == namespace
        and one["metadata"].get("labels", {}).get("app.kubernetes.io/name") == "operator"
        and one["metadata"]["name"] != GATEWAY_ROLE
        and not one["metadata"]["name"].endswith("-streams")
    ]


def test_a_cluster_wide_operator_has_exactly_the_permissions_in_its_table() -> None:
    objects = rendered(alone("operator"))
    assert rights(roles(objects, "ClusterRole")) == rights([cluster_role()])
    assert rights(roles(objects, "Role", namespace="sluice")) == rights([lease_role()])


def test_a_namespaced_operator_has_cluster_roles_only_for_cluster_scoped_kinds() -> None:
    objects = rendered(alone("operator", f"settings.namespaces={list(PLACES)}".replace("'", '"')))
    elsewhere = rights(roles(objects, "ClusterRole"))
    without_namespace = {p.resource for p in PERMISSIONS if not p.kind.namespaced}
    assert {resource for _, resource, _ in elsewhere} == without_namespace
    for place in PLACES:
        there = rights(roles(objects, "Role", namespace=place))
        assert there | elsewhere == rights([cluster_role()])


def test_the_gateway_role_covers_only_named_secrets_and_exists_only_with_a_gateway() -> None:
    objects = rendered(alone("operator", 'gateway.namespaces=["shop"]'))
    role = named(objects, "Role", GATEWAY_ROLE)
    assert role["metadata"]["namespace"] == "shop"
    assert [(r["resources"], r.get("resourceNames"), r["verbs"]) for r in role["rules"]] == [
        (["secrets"], ["sluice-gateway-config"], ["create", "get", "patch", "update"]),
        (["pods"], None, ["list", "patch"]),
        (["secrets"], ["sluice-tokens"], ["get"]),
    ]
    without = rendered(alone("operator", "gateway.enabled=false"))
    assert not [one for one in without if "gateway" in one["metadata"]["name"]]


def test_the_operator_can_create_deployments_only_where_streams_are_enabled() -> None:
    def find_places(*sets: str) -> set[str | None]:
        objects = rendered(alone("operator", *sets))
        every = (one for one in objects if one["kind"] in {"Role", "ClusterRole"})
        allowed = (one for one in every if ("apps", "deployments", "create") in rights([one]))
        return {one["metadata"].get("namespace") for one in allowed}

    assert find_places() == {"sluice"}
    assert find_places('streams.namespaces=["shop"]') == {"shop"}
    assert find_places("streams.enabled=false") == set()


@pytest.mark.parametrize("places", [(), PLACES], ids=["everywhere", "in-namespaces"])
def test_a_real_api_server_lets_the_operator_do_all_that_its_code_does(
    control_plane: ControlPlane, places: tuple[str, ...]
) -> None:
    home = f"operator-{len(places)}"
    for name in (home, *places):
        control_plane.kubectl("create", "namespace", name)
    values = alone("operator", f"settings.namespaces={list(places)}".replace("'", '"'))
    for one in rendered(values, home):
        if one["kind"] in {"ClusterRole", "Role", "ClusterRoleBinding", "RoleBinding"}:
            apply(control_plane, one)
    account = control_plane.kubeconfig_for_service_account(home, "sluice-operator")
    cluster = KubernetesClient(login(account))
    eventually(lambda: missing_permissions(cluster, places, home) == ())


def apply(plane: ControlPlane, one: Object) -> None:
    done = plane.kubectl("apply", "--server-side", "-f", "-", stdin=json.dumps(one))
    assert done.returncode == 0, done.stderr


def test_a_pipeline_may_deploy_and_notify_and_nothing_else_of_ours() -> None:
    role = named(rendered(alone("kfp")), "Role", "sluice-pipeline-runner")
    assert rights([role]) == rights([pipeline_runner_objects()[0]])


@pytest.mark.parametrize(
    ("values", "secrets"),
    [((), [["sluice-object-store-artifacts"]]), (('kfp.artifacts.credentials.name=""',), [])],
)
def test_a_step_reads_only_its_own_secret_and_changes_no_pod(values, secrets) -> None:
    rules = named(rendered(profile("kind", *values)), "Role", "pipeline-runner")["rules"]
    assert [one.get("resourceNames") for one in rules if "secrets" in one["resources"]] == secrets
    written = {name for one in rules if one["verbs"] != ["get"] for name in one["resources"]}
    assert written == {"workflowtaskresults"}


def test_steps_in_pods_get_their_account_without_kubeflow_too() -> None:
    objects = rendered(profile("kind", "kfp.enabled=false"))
    named(objects, "ServiceAccount", "pipeline-runner")
    role = named(objects, "Role", "sluice-pipeline-runner")
    assert rights([role]) == rights([pipeline_runner_objects()[0]])
    binding = named(objects, "RoleBinding", "sluice-pipeline-runner")
    assert (binding["roleRef"]["name"], binding["subjects"][0]["name"]) == (
        "sluice-pipeline-runner",
        "pipeline-runner",
    )
    for kind in ("ConfigMap", "Secret"):  # the store's address and its keys
        named(objects, kind, ClusterSettings().config_map)


def test_a_pipeline_that_may_not_deploy_has_no_permissions_on_our_kinds() -> None:
    objects = rendered(alone("kfp", "runner.mayDeploy=false"))
    given = rights(one for one in objects if one["kind"] in {"Role", "ClusterRole"})
    assert not [right for right in given if right[0] == "sluice.dev"]
