"""Checks that Prometheus responds, reaches its targets and has the series that gates need."""

from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from http import HTTPStatus

from sluice_core.controller.settings import PREFIX
from sluice_core.errors import SpecError
from sluice_operator.controller.settings import Settings, prometheus_settings
from sluice_operator.evidence.prometheus.queries import (
    AGENT_REQUESTS,
    EXECUTOR_REQUESTS,
    RUNTIME_REQUESTS,
    escape_string,
)
from sluice_operator.evidence.prometheus.settings import LOGIN_REFUSED

from sluice.services.doctor.installation import Check, Doctor
from sluice.services.doctor.reader import Plain, UnknownError
from sluice.services.doctor.services import Service, find_service

LOGIN_SETTINGS = ("prometheus_token_file", "prometheus_password_file")
"""The settings that hold the operator's credentials."""
TENANT_HEADERS = frozenset({"x-scope-orgid", "thanos-tenant"})
"""The operator's headers that select a tenant. Others are not forwarded, because they may be
passwords or be interpreted by the API server, which proxies the request."""
TARGETS, QUERY = "/api/v1/targets", "/api/v1/query"
OUR_JOBS = ("sluice", "seldon")
"""The name prefixes of the scrape jobs that Sluice's chart configures."""
FAMILIES = (AGENT_REQUESTS, RUNTIME_REQUESTS, EXECUTOR_REQUESTS)
NAMES = f'__name__=~"{"|".join(one.metric for one in FAMILIES)}"'


def check_prometheus(doctor: Doctor) -> None:
    """Check the Prometheus server that the operator queries."""
    if (server := find_service(doctor, "prometheus_url", "prometheus")) is None:
        return
    known = doctor.operator.values if doctor.operator else {}
    settings = _parse_settings(known)
    headers = settings.access(0).headers
    tenant = {name: text for name, text in headers.items() if name.lower() in TENANT_HEADERS}
    server = replace(server, headers=tenant)
    step = doctor.commands.port_forward(server.name, server.port, server.namespace)
    it, targets = doctor.about(server.subject, step), server.get(TARGETS, {"state": "active"})
    if targets.code in LOGIN_REFUSED and not targets.by_api_server:
        has_login = len(settings.prometheus_headers) > len(tenant)
        has_login |= any(name in known for name in LOGIN_SETTINGS)
        has_login |= "@" in known.get("prometheus_url", "")
        lacks_tenant = "org id" in targets.said.lower() and not tenant
        _report_login(it, lacks_tenant=lacks_tenant, has_login=has_login)
        return
    if targets.fine:
        it.ok(f"{TARGETS} responds")
        _check_targets(it, targets.require().find("data.activeTargets", ()))
    elif targets.code == HTTPStatus.NOT_FOUND and not targets.by_api_server:
        it.skip(
            "scrape targets were not checked: the server lists none, as is normal for a store such"
            " as Mimir"
        )
    else:
        server.report_failure(TARGETS, targets)
        return
    _check_series(server, settings.matchers)


def _report_login(it: Check, *, lacks_tenant: bool, has_login: bool) -> None:
    """Report whether the operator has credentials. The API server's proxy prevents testing them."""
    if lacks_tenant:
        it.fail(
            "Prometheus requires a tenant: set its header in `settings.prometheusHeaders` in the"
            " operator chart"
        )
    elif has_login:
        it.skip(
            "Prometheus requires credentials; the operator has some, but they cannot be tested"
            " through the API server's proxy",
            it.step,
        )
    else:
        it.fail(
            "Prometheus requires credentials, but the operator has none: set `prometheusLogin` in"
            " the operator chart"
        )


def _check_targets(it: Check, targets: list[Plain]) -> None:
    """Check that each Sluice Pod is scraped. Targets that are up get one result per job."""
    doctor, up = it.doctor, Counter[str]()
    ours = [one for one in targets if _is_ours(one["labels"], doctor.namespace)]
    for one in ours:
        if one["health"] == "up":
            up[one["labels"]["job"]] += 1
        else:
            _report_target(doctor, one, it.step)
    for job, count in sorted(up.items()):
        doctor.about(f"targets {job}").ok(f"{count} up")
    if not ours:
        place = doctor.namespace
        it.warn(f"Prometheus scrapes no Pods in {place}, so error and latency gates get no data")


def _check_series(server: Service, labels: Mapping[str, str]) -> None:
    """Check that request metrics exist. There are none before the first request to a model.

    `labels` are the labels that the operator requires on every series.
    """
    fixed = [f'{name}="{escape_string(value)}"' for name, value in labels.items()]
    query = f"count by (__name__) ({{{','.join([NAMES, *fixed])}}})"
    answer = server.get(QUERY, {"query": query})
    if not answer.fine:
        return server.report_failure(QUERY, answer)
    names = sorted(one["metric"]["__name__"] for one in answer.require().find("data.result", ()))
    it, with_labels = server.doctor.about("series"), f" with {', '.join(fixed)}" if fixed else ""
    if names:
        return it.ok(f"{', '.join(names)}{with_labels}")
    message = f"found none of {', '.join(one.metric for one in FAMILIES)}{with_labels}"
    return it.absent(f"{message}: no model has received a request yet")


def _parse_settings(known: Mapping[str, str]) -> Settings:
    """Return the operator's Prometheus settings, or the defaults if they are invalid."""
    given = ("prometheus_headers", "prometheus_labels")
    try:
        return prometheus_settings({f"{PREFIX}{n.upper()}": known[n] for n in given if n in known})
    except SpecError:
        return Settings()


def _is_ours(labels: Mapping[str, str], namespace: str) -> bool:
    return labels.get("namespace") == namespace or labels["job"].startswith(OUR_JOBS)


def _report_target(doctor: Doctor, target: Plain, step: str) -> None:
    """Report a target that is not up."""
    labels, is_minor = target["labels"], target["health"] == "unknown"
    if pod := labels.get("pod"):
        namespace = labels.get("namespace") or doctor.namespace
        step = doctor.commands.describe("pod", pod, namespace)
        with suppress(UnknownError):
            found = doctor.get("v1/pods", pod, namespace)
            is_minor |= found is not None and doctor.is_new(found.created)
    it = doctor.about(f"target {labels['job']} {pod or labels.get('instance', '')}".strip(), step)
    cause = target.get("lastError") or "not scraped yet"
    it.fail(f"{target['scrapeUrl']} is {target['health']}: {cause}", is_minor=is_minor)
