"""Which permissions are checked, and how a missing one is reported."""

from sluice.services.doctor.installation import read_operator_settings
from sluice.services.doctor.permissions import (
    check,
    check_account,
    list_operator_permissions,
    list_runner_permissions,
)
from sluice.services.doctor.reader import Unknown
from sluice.services.doctor.result import CheckStatus
from sluice_components.rbac import PERMISSIONS as RUNNER_PERMISSIONS
from sluice_operator.kube.rbac import PERMISSIONS
from support.cli.printed import find_numbers
from support.kube.canned_api import operator_deployment, site_at, site_of
from support.messages import assert_message

SITE = site_at("http://127.0.0.1:9")
SITE.__dict__["workloads"] = [operator_deployment()]


def rights(**settings: str):
    return list_operator_permissions(read_operator_settings(operator_deployment(**settings)))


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
    asked = {(r.group, r.resource, r.verb) for r in list_runner_permissions("ml")}
    table = {(g.partition("/")[0], p, v) for g, p, verbs in RUNNER_PERMISSIONS for v in verbs}
    assert asked == table


def test_a_missing_permission_is_reported_with_the_upgrade_command():
    given = rights()
    asked: dict = dict.fromkeys(given, True)
    lost = next(r for r in given if (r.resource, r.verb) == ("experiments", "patch"))
    found = check_account("sluice-operator", asked | {lost: False}, SITE)
    assert (found.status, found.object) == (CheckStatus.FAILURE, "serviceaccount sluice-operator")
    assert_message(found.message, "patch experiments.mlops.seldon.io")
    assert found.next_command.startswith("helm upgrade --install sluice helm/operator")


def test_many_missing_permissions_are_grouped_by_resource_and_counted():
    asked: dict = dict.fromkeys(rights(), False)
    resources = {(r.resource, r.subresource) for r in asked}
    said = check_account("sluice-operator", asked, SITE).message
    assert find_numbers(said) == [len(resources) - 4]
    assert_message(said, "get, list, watch, patch modeldeployments.sluice.dev")


def test_a_forbidden_access_review_skips_the_check():
    asked: dict = dict.fromkeys(rights(), Unknown(why="forbidden", code=403))
    assert check_account("sluice-operator", asked, SITE).status is CheckStatus.NOT_ASKED


def test_missing_deploy_permissions_for_pipelines_are_not_a_failure():
    with site_of({}) as site:
        verdicts = {one.object: one.status for one in check(site)}
    assert set(verdicts.values()) == {CheckStatus.NOT_INSTALLED}
