"""Which permissions are checked, and how a missing one is reported."""

from types import SimpleNamespace

from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice_components.rbac import PERMISSIONS as RUNNER_PERMISSIONS
from sluice_components.rbac import ROLE_NAME, SERVICE_ACCOUNT
from sluice_operator.kube.rbac import PERMISSIONS
from support.cli.printed import find_numbers
from support.kube.canned_api import (
    APPS,
    FORBIDDEN,
    NAMESPACED,
    examine,
    listing,
    operator_deployment,
    results_of,
    site_of,
)
from support.messages import assert_message

REVIEWS = "/apis/authorization.k8s.io/v1/subjectaccessreviews"


def reviewed(may, **settings: str) -> tuple[CheckResult, dict[str, list[SimpleNamespace]]]:
    """Return the result for the operator, and the rights that were reviewed for each account."""
    asked: dict[str, list[SimpleNamespace]] = {"operator": [], "pipeline": []}

    def review(body):
        is_pipeline = body["spec"]["user"] == f"system:serviceaccount:sluice:{SERVICE_ACCOUNT}"
        right = SimpleNamespace(**body["spec"]["resourceAttributes"])
        asked["pipeline" if is_pipeline else "operator"].append(right)
        return {"status": {"allowed": may(right)}}

    answers = {
        f"{APPS}/deployments": listing(operator_deployment(**settings)),
        f"/apis/rbac.authorization.k8s.io/v1/namespaces/sluice/roles/{ROLE_NAME}": {},
        f"{NAMESPACED}/serviceaccounts/{SERVICE_ACCOUNT}": {"kind": "ServiceAccount"},
        REVIEWS: review,
    }
    return examine("rights", answers)[0], asked


def rights(**settings: str) -> list[SimpleNamespace]:
    return reviewed(lambda _: True, **settings)[1]["operator"]


def test_every_operator_permission_is_checked():
    asked = {(r.group, r.resource, r.subresource, r.verb) for r in rights()}
    table = {(p.kind.group, p.kind.plural, p.subresource, v) for p in PERMISSIONS for v in p.verbs}
    assert asked == table


def test_a_cluster_wide_operator_needs_cluster_permissions_except_for_the_lease():
    places = {r.resource: r.namespace for r in rights(lease_namespace="ml")}
    assert places.pop("leases") == "ml"
    assert set(places.values()) == {""}


def test_an_operator_of_two_namespaces_is_checked_in_both():
    found = rights(namespaces="shop,bank")
    assert {r.namespace for r in found if r.resource == "models"} == {"shop", "bank"}
    assert {r.namespace for r in found if r.resource == "namespaces"} == {""}


def test_every_pipeline_permission_is_checked():
    asked = {(r.group, r.resource, r.verb) for r in reviewed(lambda _: True)[1]["pipeline"]}
    table = {(g.partition("/")[0], p, v) for g, p, verbs in RUNNER_PERMISSIONS for v in verbs}
    assert asked == table


def test_a_missing_permission_is_reported_with_the_upgrade_command():
    found, _ = reviewed(lambda r: (r.resource, r.verb) != ("experiments", "patch"))
    assert (found.status, found.object) == (CheckStatus.FAILURE, "serviceaccount sluice-operator")
    assert_message(found.message, "patch experiments.mlops.seldon.io")
    assert found.next_command.startswith("helm upgrade --install sluice helm/operator")


def test_many_missing_permissions_are_grouped_by_resource_and_counted():
    resources = {(r.resource, r.subresource) for r in rights()}
    said = reviewed(lambda _: False)[0].message
    assert find_numbers(said) == [len(resources) - 4]
    assert_message(said, "get, list, watch, patch modeldeployments.sluice.dev")


def test_a_forbidden_access_review_skips_the_check():
    answers = {f"{APPS}/deployments": listing(operator_deployment()), REVIEWS: lambda _: FORBIDDEN}
    assert examine("rights", answers)[0].status is CheckStatus.NOT_ASKED


def test_missing_deploy_permissions_for_pipelines_are_not_a_failure():
    with site_of({}) as site:
        verdicts = {one.object: one.status for one in results_of("rights", site)}
    assert set(verdicts.values()) == {CheckStatus.NOT_INSTALLED}
