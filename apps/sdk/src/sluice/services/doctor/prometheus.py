"""Checks that Prometheus responds, reaches its targets and has the series that gates need."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from http import HTTPStatus
from typing import Any

from sluice_core.controller.settings import PREFIX
from sluice_core.errors import SpecError
from sluice_operator.controller.settings import Settings, prometheus_settings
from sluice_operator.evidence.prometheus.metric_names import (
    AGENT_REQUESTS,
    EXECUTOR_REQUESTS,
    RUNTIME_REQUESTS,
    escape_string,
)
from sluice_operator.evidence.prometheus.settings import LOGIN_REFUSED

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation, OperatorSettings
from sluice.services.doctor.reader import Plain
from sluice.services.doctor.result import CheckResult, ResultFactory
from sluice.services.doctor.service import Server, ServiceMissing, find_service, report_missing

RESULT = ResultFactory(Group.PROMETHEUS)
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


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the Prometheus server that the operator queries."""
    address = find_service(installation, "prometheus_url", "prometheus")
    if isinstance(address, ServiceMissing):
        yield report_missing(RESULT, "prometheus", address)
        return
    settings = _read_settings(installation)
    headers = settings.access(0).headers
    tenant = {name: text for name, text in headers.items() if name.lower() in TENANT_HEADERS}
    server = Server(result=RESULT, installation=installation, address=address, headers=tenant)
    targets = server.get(TARGETS, {"state": "active"})
    if targets.code in LOGIN_REFUSED and not targets.by_api_server:
        yield check_login(server, targets.said, settings)
        return
    if targets.fine:
        yield RESULT.ok(server.subject, f"{TARGETS} responds")
        found = (targets.plain.get("data") or {}).get("activeTargets") or []
        yield from check_targets(found, server)
    elif targets.code == HTTPStatus.NOT_FOUND and not targets.by_api_server:
        message = (
            "scrape targets were not checked: the server lists none, as is normal for a store such"
            " as Mimir"
        )
        yield RESULT.not_asked(server.subject, message)
    else:
        yield server.report_failure(TARGETS, targets)
        return
    yield check_series(server, settings.matchers)


def check_login(server: Server, said: str, settings: Settings) -> CheckResult:
    """Check that the operator has credentials. The API server's proxy prevents testing them."""
    if "org id" in said.lower() and not server.headers:
        message = (
            "Prometheus requires a tenant: set its header in `settings.prometheusHeaders` in the"
            " operator chart"
        )
        return RESULT.failure(server.subject, message, _port_forward(server))
    operator = server.installation.operator
    known = operator.values if isinstance(operator, OperatorSettings) else {}
    others = len(settings.prometheus_headers) > len(server.headers)
    has_login = others or any(name in known for name in LOGIN_SETTINGS)
    if has_login or "@" in known.get("prometheus_url", ""):
        message = (
            "Prometheus requires credentials; the operator has some, but they cannot be tested"
            " through the API server's proxy"
        )
        return RESULT.not_asked(server.subject, message, _port_forward(server))
    message = (
        "Prometheus requires credentials, but the operator has none: set `prometheusLogin` in the"
        " operator chart"
    )
    return RESULT.failure(server.subject, message, _port_forward(server))


def check_targets(targets: list[Plain], server: Server) -> Iterator[CheckResult]:
    """Check that each Sluice Pod is scraped. Targets that are up get one result per job."""
    ours = [one for one in targets if _is_ours(one, server.installation.namespace)]
    up: dict[str, int] = defaultdict(int)
    for one in ours:
        labels = one["labels"]
        if one["health"] == "up":
            up[labels["job"]] += 1
        else:
            yield _target_down(one, server)
    for job, count in sorted(up.items()):
        yield RESULT.ok(f"targets {job}", f"{count} up")
    if not ours:
        place = server.installation.namespace
        message = f"Prometheus scrapes no Pods in {place}, so error and latency gates get no data"
        yield RESULT.warning(server.subject, message, _port_forward(server))


def check_series(server: Server, labels: Mapping[str, str]) -> CheckResult:
    """Check that request metrics exist. There are none before the first request to a model.

    `labels` are the labels that the operator requires on every series.
    """
    fixed = [f'{name}="{escape_string(value)}"' for name, value in labels.items()]
    query = f"count by (__name__) ({{{','.join([NAMES, *fixed])}}})"
    answer = server.get(QUERY, {"query": query})
    if not answer.fine:
        return server.report_failure(QUERY, answer)
    result: list[Any] = (answer.plain.get("data") or {}).get("result") or []
    names = sorted(one["metric"]["__name__"] for one in result)
    with_labels = f" with {', '.join(fixed)}" if fixed else ""
    if names:
        return RESULT.ok("series", f"{', '.join(names)}{with_labels}")
    message = f"found none of {', '.join(one.metric for one in FAMILIES)}{with_labels}"
    return RESULT.not_installed("series", f"{message}: no model has received a request yet")


def _read_settings(installation: Installation) -> Settings:
    """Return the operator's Prometheus settings, or the defaults if they are invalid."""
    operator = installation.operator
    known = operator.values if isinstance(operator, OperatorSettings) else {}
    given = ("prometheus_headers", "prometheus_labels")
    try:
        return prometheus_settings({f"{PREFIX}{n.upper()}": known[n] for n in given if n in known})
    except SpecError:
        return Settings()


def _is_ours(target: Plain, namespace: str) -> bool:
    labels = target["labels"]
    return labels.get("namespace") == namespace or str(labels["job"]).startswith(OUR_JOBS)


def _target_down(target: Plain, server: Server) -> CheckResult:
    labels, pod = target["labels"], target["labels"].get("pod", "")
    message = (
        f"{target['scrapeUrl']} is {target['health']}:"
        f" {target.get('lastError') or 'not scraped yet'}"
    )
    subject = f"target {labels['job']} {pod or labels.get('instance', '')}".strip()
    step = _port_forward(server)
    if pod:
        step = server.installation.commands.describe("pod", pod, labels.get("namespace", ""))
    if target["health"] == "unknown" or (pod and _is_new(pod, labels, server.installation)):
        return RESULT.warning(subject, message, step)
    return RESULT.failure(subject, message, step)


def _is_new(pod: str, labels: Plain, installation: Installation) -> bool:
    found = installation.one("v1", "pods", pod, labels.get("namespace", ""))
    known = found if isinstance(found, dict) else {"metadata": {}}
    return installation.is_new(known["metadata"].get("creationTimestamp"))


def _port_forward(server: Server) -> str:
    address = server.address
    return server.installation.commands.port_forward(
        address.service, address.port, address.namespace
    )
