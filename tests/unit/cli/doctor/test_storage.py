"""Checks of storage classes, volume claims and Secrets."""

import re
from typing import Any

import pytest
from sluice.services.doctor.result import CheckResult, CheckStatus
from support.kube.canned_api import (
    APPS,
    FORBIDDEN,
    NAMESPACED,
    examine,
    listing,
    results_of,
    site_of,
)
from support.messages import assert_message

DEFAULT = {"storageclass.kubernetes.io/is-default-class": "true"}


def storage_class(name: str, **annotations: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "annotations": annotations}}


def claim(phase: str, name: str | None = "fast", **spec: str) -> dict[str, Any]:
    wanted = {"storageClassName": name, **spec} if name else dict(spec)
    status = {"phase": phase, "capacity": {"storage": "8Gi"}}
    return {"metadata": {"name": "data"}, "spec": wanted, "status": status}


def judged(classes: list[Any], claims: Any) -> list[CheckResult]:
    """Return the result for the default class, and those for the claims."""
    answers = {
        "/apis/storage.k8s.io/v1/storageclasses": listing(*classes),
        f"{NAMESPACED}/persistentvolumeclaims": claims,
    }
    return examine("storage", answers)


def list_missing_secrets(pod: dict[str, Any]) -> list[CheckResult]:
    workload = {"metadata": {"name": "one"}, "spec": {"template": {"spec": pod}}}
    return examine("storage", {f"{APPS}/deployments": listing(workload)})[2:]


def test_a_default_class_is_enough():
    (found,) = judged([storage_class("fast", **DEFAULT)], listing())
    assert (found.status, found.object) == (CheckStatus.OK, "storageclass fast")


def test_a_pending_claim_without_a_class_fails_if_there_is_no_default():
    found, _ = judged([storage_class("fast")], listing(claim("Pending", None)))
    assert (found.status, found.next_command) == (CheckStatus.FAILURE, "kubectl get storageclass")
    assert "data" in found.message


def test_a_missing_default_class_is_only_a_warning_if_all_claims_are_bound():
    found, _ = judged([], listing(claim("Bound", None)))
    assert found.status is CheckStatus.WARNING


def test_a_bound_claim_is_ok():
    _, found = judged([], listing(claim("Bound")))
    assert found.status is CheckStatus.OK
    assert_message(found.message, "8Gi")


@pytest.mark.parametrize(
    ("one", "name"),
    [
        (claim("Pending"), "fast"),
        (claim("Pending", "slow"), "slow"),
        (claim("Pending", None), "StorageClass"),
        (claim("Lost", volumeName="pv-7"), "pv-7"),
    ],
)
def test_an_unbound_claim_is_reported_with_the_reason(one, name):
    _, found = judged([storage_class("slow")], listing(one))
    assert (found.status, found.object) == (CheckStatus.FAILURE, "persistentvolumeclaim data")
    assert_message(found.message, name)
    assert found.next_command == "kubectl describe persistentvolumeclaim data --namespace sluice"


def test_unreadable_claims_neither_pass_nor_fail():
    _, found = judged([], FORBIDDEN)
    assert found.status is CheckStatus.NOT_ASKED


def test_all_secret_references_are_found_except_optional_ones():
    reference = {"name": "database", "key": "password"}
    optional = {"name": "extra", "key": "x", "optional": True}
    container = {
        "env": [
            {"name": "A", "valueFrom": {"secretKeyRef": reference}},
            {"name": "B", "valueFrom": {"secretKeyRef": optional}},
            {"name": "C", "value": "plain"},
        ],
        "envFrom": [{"secretRef": {"name": "all"}}, {"configMapRef": {"name": "map"}}],
    }
    mounted = {"secretName": "token", "items": [{"key": one, "path": one} for one in "ab"]}
    pod = {
        "initContainers": [container],
        "containers": [],
        "volumes": [
            {"name": "a", "secret": mounted},
            {"name": "b", "projected": {"sources": [{"secret": {"name": "part"}}]}},
            {"name": "c", "emptyDir": {}},
        ],
    }
    found = {
        one.object.split()[1]: re.findall(r"--from-file=(\w+)", one.next_command)
        for one in list_missing_secrets(pod)
    }
    assert found == {"database": ["password"], "all": ["KEY"], "token": ["a", "b"], "part": ["KEY"]}


def test_a_missing_secret_suggests_creating_it_with_the_required_key():
    mounted = {"secretName": "ledger-database", "items": [{"key": "password"}]}
    (found,) = list_missing_secrets({"volumes": [{"secret": mounted}]})
    assert (found.status, found.object) == (CheckStatus.FAILURE, "secret ledger-database")
    assert found.next_command == (
        "kubectl create secret generic ledger-database --from-file=password --namespace sluice"
    )


def test_secrets_of_model_servers_are_checked_too():
    token = {"name": "token", "secret": {"secretName": "ledger-tokens"}}
    server = {
        "metadata": {"name": "sluice"},
        "spec": {"podSpec": {"containers": [{"name": "agent"}], "volumes": [token]}},
    }
    servers = "/apis/mlops.seldon.io/v1alpha1/namespaces/sluice/servers"
    with site_of({servers: {"items": [server]}}) as site:
        found = {one.object: one for one in results_of("storage", site)}
    assert found["secret ledger-tokens"].status is CheckStatus.FAILURE


def test_unreadable_cronjobs_hide_no_other_missing_secret():
    pod = {"volumes": [{"name": "token", "secret": {"secretName": "ledger-tokens"}}]}
    ledger = {"metadata": {"name": "sluice-ledger"}, "spec": {"template": {"spec": pod}}}
    answers = {
        "/apis/apps/v1/namespaces/sluice/deployments": {"items": [ledger]},
        "/apis/batch/v1/namespaces/sluice/cronjobs": (403, {"message": "forbidden"}),
    }
    with site_of(answers) as site:
        found = {one.object: one.status for one in results_of("storage", site)}
    assert found["secrets of cronjobs"] is CheckStatus.NOT_ASKED
    assert found["secret ledger-tokens"] is CheckStatus.FAILURE
