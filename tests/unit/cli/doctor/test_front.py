"""Certificates served by a real TLS server, and the status of cert-manager and a Gateway."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from sluice.services.doctor.result import CheckResult, CheckStatus
from support.gateway.front_site import build_certificate, resolving
from support.gateway.identity_provider import IdentityProvider
from support.kube.canned_api import APPS, refused, results_of, site_of
from support.messages import assert_message
from support.serving.process import free_ports

HOSTS = "sluice.dev/hosts"
CERTIFICATE = "/apis/cert-manager.io/v1/namespaces/sluice/certificates/sluice-front"
ROUTE = "/apis/gateway.networking.k8s.io/v1/namespaces/sluice/httproutes/sluice-front"
HOST = "mlflow.example.com"
LONG_AGO = "2020-01-01T00:00:00Z"
READY = {"type": "Ready", "status": "True"}


def examine(hosts: str = "", others: dict[str, Any] | None = None) -> CheckResult:
    labels = {"app.kubernetes.io/name": "front"}
    proxy = {"metadata": {"name": "sluice-front", "labels": labels, "annotations": {HOSTS: hosts}}}
    with site_of({f"{APPS}/deployments": {"items": [proxy]}, **(others or {})}) as installation:
        (found,) = results_of("front", installation)
    return found


def build_object(created: str = LONG_AGO, **status: Any) -> dict[str, Any]:
    return {"metadata": {"name": "sluice-front", "creationTimestamp": created}, "status": status}


def test_a_release_without_hosts_has_nothing_to_check() -> None:
    with site_of({}) as installation:
        assert [one.status for one in results_of("front", installation)] == [
            CheckStatus.NOT_INSTALLED
        ]


@pytest.mark.parametrize(
    ("served", "status", "names"),
    [
        ((HOST, 60, 90), CheckStatus.OK, []),
        (("*.example.com", 3, 6), CheckStatus.OK, []),
        ((HOST, 13, 90), CheckStatus.WARNING, []),
        ((HOST, -1, 90), CheckStatus.FAILURE, []),
        ((HOST, 91, 90), CheckStatus.FAILURE, []),
        (("*.com", 60, 90), CheckStatus.FAILURE, ["*.com"]),
    ],
)
def test_the_certificate_that_a_host_serves_is_checked(
    served: tuple[str, int, int], status: CheckStatus, names: list[str], tmp_path: Path
) -> None:
    files = build_certificate(*served).write(tmp_path, "tls")
    with IdentityProvider().serve(*files) as url:
        port = int(url.rpartition(":")[2].removesuffix("/keys"))
        with resolving({443: port}):
            found = examine(HOST)
    assert (found.object, found.status) == (f"host {HOST}", status)
    assert_message(found.message, *names, mask=[r"\d{4}-\d\d-\d\d([ T]\d\d:\d\d\S*)?"])


def test_an_unreachable_host_is_not_a_failure() -> None:
    with resolving({443: free_ports(1)[0]}):
        assert examine(HOST).status is CheckStatus.NOT_ASKED


@pytest.mark.parametrize(
    ("conditions", "status", "names"),
    [
        ([READY], CheckStatus.OK, []),
        ([], CheckStatus.FAILURE, ["cert-manager"]),
        ([READY | {"status": "False", "message": "expired"}], CheckStatus.FAILURE, ["expired"]),
        (
            [READY, {"type": "Issuing", "status": "False", "message": "order failed"}],
            CheckStatus.WARNING,
            ["order failed"],
        ),
    ],
)
def test_the_status_from_cert_manager_is_reported(
    conditions: list[dict[str, str]], status: CheckStatus, names: list[str]
) -> None:
    found = examine(others={CERTIFICATE: build_object(conditions=conditions)})
    assert found.status is status
    assert_message(found.message, *names)


@pytest.mark.parametrize("path", [CERTIFICATE, ROUTE])
def test_a_new_object_that_is_not_ready_is_only_a_warning(path: str) -> None:
    new = build_object(datetime.now(UTC).isoformat())
    assert examine(others={path: new}).status is CheckStatus.WARNING


def test_a_route_that_the_gateway_refuses_is_a_failure() -> None:
    why = {"type": "Accepted", "status": "False", "reason": "NotAllowedByListeners", "message": ""}
    found = examine(others={ROUTE: build_object(parents=[{"conditions": [why]}])})
    assert found.status is CheckStatus.FAILURE
    assert "NotAllowedByListeners" in found.message


def test_an_unreadable_certificate_neither_passes_nor_fails() -> None:
    found = examine(others={CERTIFICATE: (403, refused("forbidden", 403))})
    assert found.status is CheckStatus.NOT_ASKED
