"""Sends requests to in-cluster services through the API server's proxy, and checks responses."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from urllib.parse import urlsplit

from sluice_base.masking import hide_passwords
from sluice_core.controller.settings import FILE
from sluice_operator.controller.settings import NAMESPACE

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import (
    CHART_NAME,
    INSTANCE,
    Installation,
    OperatorSettings,
    collection_path,
)
from sluice.services.doctor.network import check_enforcement
from sluice.services.doctor.reader import Answer, Plain, Unknown
from sluice.services.doctor.result import CheckResult, CheckStatus, ResultFactory

PORTS = {"http": 80, "https": 443}
SETTINGS = {"ledger": "ledger", "mlflow": "mlflow_url"}
"""Maps each chart to the operator setting that holds its URL."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Address:
    """A port of a Service."""

    service: str
    namespace: str
    port: str
    """The port number or name."""
    secure: bool = False
    prefix: str = ""
    """The path prefix of the service's endpoints."""

    def proxy_path(self, where: str) -> str:
        """Return the API server path that proxies to `where` on this Service."""
        name = f"https:{self.service}:{self.port}" if self.secure else f"{self.service}:{self.port}"
        return (
            f"{collection_path('v1', 'services', self.namespace)}/{name}/proxy{self.prefix}{where}"
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceMissing:
    """The reason why no Service can be queried."""

    message: str
    installed: bool = False
    """Whether the server may exist although the API server cannot reach it."""


def parse_address(url: str, namespace: str) -> Address | ServiceMissing:
    """Return the Service that a URL resolves to from a Pod in this namespace."""
    parts = urlsplit(url)
    if parts.scheme not in PORTS or not parts.hostname:
        return ServiceMissing(
            message=f"{hide_passwords(url)} is not an HTTP or HTTPS URL", installed=True
        )
    labels = parts.hostname.split(".")
    inside = len(labels) <= 2 or labels[2] == "svc"  # noqa: PLR2004 - NAME.NAMESPACE.svc
    if not inside or labels[0].isdecimal():
        return ServiceMissing(
            message=f"{hide_passwords(url)} is outside the cluster", installed=True
        )
    return Address(
        service=labels[0],
        namespace=labels[1] if len(labels) > 1 else namespace,
        port=str(parts.port or PORTS[parts.scheme]),
        secure=parts.scheme == "https",
        prefix=parts.path.rstrip("/"),
    )


def find_service(installation: Installation, setting: str, chart: str) -> Address | ServiceMissing:
    """Return the Service that the operator uses or, without an operator, the chart's Service."""
    if isinstance(installation.operator, OperatorSettings):
        if installation.operator.values.get(f"{setting}{FILE}".lower()):
            return ServiceMissing(
                message="its URL is in a Secret, which `sluice doctor` does not read",
                installed=True,
            )
        url = installation.operator.setting(setting)
        if NAMESPACE in url:
            message = "each watched namespace has its own instance; check each with --namespace"
            return ServiceMissing(message=message, installed=True)
        missing = ServiceMissing(message=f"the operator has no {setting} in its settings")
        return parse_address(url, installation.namespace) if url else missing
    selector = f"{INSTANCE}={installation.release},{CHART_NAME}={chart}"
    services = installation.listed("v1", "services", selector)
    if isinstance(services, Unknown):
        return ServiceMissing(message=services.why, installed=True)
    ports = ((one, port) for one in services for port in one["spec"].get("ports") or ())
    for service, port in ports:
        name = service["metadata"]["name"]
        return Address(service=name, namespace=installation.namespace, port=str(port["port"]))
    return ServiceMissing(
        message=(
            f"release {installation.release} includes neither this service nor an operator that is"
            " configured with one"
        )
    )


def report_missing(factory: ResultFactory, subject: str, missing: ServiceMissing) -> CheckResult:
    """Return the result for a server that cannot be queried."""
    if missing.installed:
        return factory.not_asked(subject, missing.message)
    return factory.not_installed(subject, missing.message)


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """A server to check, with the result factory of its group."""

    result: ResultFactory
    installation: Installation
    address: Address
    headers: Mapping[str, str] = field(default_factory=dict)
    """Headers to send with each request. They are visible to the API server."""

    @property
    def subject(self) -> str:
        """The server's name in results."""
        there = self.address.namespace == self.installation.namespace
        return f"service {'' if there else self.address.namespace + '/'}{self.address.service}"

    def get(self, where: str, query: Mapping[str, str] | None = None) -> Answer:
        """Send a GET request through the API server's proxy."""
        path = self.address.proxy_path(where)
        return self.installation.reader.ask(path, query, headers=self.headers)

    def report_failure(self, where: str, answer: Answer) -> CheckResult:
        """Return the result for an unsuccessful response."""
        if not answer.by_api_server:
            message = f"{where} returned HTTP {answer.code}: {answer.said[:200]}"
            return self.result.failure(self.subject, message, self._logs())
        if answer.code == HTTPStatus.FORBIDDEN:
            step = self.installation.commands.can_i("get", "services/proxy")
            return self.result.not_asked(self.subject, answer.said, step)
        return self._unreached(answer)

    def _unreached(self, answer: Answer) -> CheckResult:
        """Diagnose a request that the API server could not proxy to a Pod."""
        commands, address = self.installation.commands, self.address
        service = self.installation.one("v1", "services", address.service, address.namespace)
        if service is None:
            step = commands.get("services", namespace=address.namespace)
            return self.result.failure(self.subject, "the Service does not exist", step)
        if isinstance(service, Unknown):
            return self.result.unknown(self.subject, service, commands)
        if answer.code == HTTPStatus.NOT_FOUND or "no endpoints available" in answer.said:
            selector = ",".join(f"{k}={v}" for k, v in sorted(_selector(service).items()))
            step = commands.get("pods", selector, address.namespace)
            if self._is_starting(selector):
                return self.result.warning(self.subject, "its Pods are starting", step)
            message = "none of its Pods is ready"
            return self._find_scaled_down(service) or self.result.failure(
                self.subject, message, step
            )
        if "no service port" in answer.said:
            step = commands.describe("service", address.service, address.namespace)
            return self.result.failure(self.subject, answer.said, step)
        step = commands.port_forward(address.service, address.port, address.namespace)
        message = (
            f"the API server's proxy cannot reach it ({answer.said[:200]}); try port forwarding"
        )
        return self.result.not_asked(self.subject, message, step)

    def _find_scaled_down(self, service: Plain) -> CheckResult | None:
        """Return a failure if the workload behind a Service has zero replicas."""
        namespace, wanted = self.address.namespace, _selector(service).items()
        for kind in ("deployment", "statefulset"):
            listed = self.installation.listed("apps/v1", f"{kind}s", "", namespace)
            for one in [] if isinstance(listed, Unknown) else listed:
                name, spec = one["metadata"]["name"], one["spec"]
                labels = spec["template"].get("metadata", {}).get("labels", {})
                if spec.get("replicas") == 0 and wanted and wanted <= labels.items():
                    step = self.installation.commands.scale_up(kind, name, namespace)
                    return self.result.failure(self.subject, f"{kind} {name} is scaled to 0", step)
        return None

    def _is_starting(self, selector: str) -> bool:
        """Return whether Pods exist and all are new. The release checks report broken ones."""
        pods = self.installation.listed("v1", "pods", selector, self.address.namespace)
        made = (
            [] if isinstance(pods, Unknown) else [p["metadata"]["creationTimestamp"] for p in pods]
        )
        return bool(made) and all(map(self.installation.is_new, made))

    def _logs(self) -> str:
        return self.installation.commands.logs(f"service/{self.address.service}")


def check_health(server: Server, *paths: str) -> Iterator[CheckResult]:
    """Yield one result: a failure for the first unhealthy path, or OK."""
    for path in paths:
        answer = server.get(path)
        if not answer.fine:
            yield server.report_failure(path, answer)
            return
    yield server.result.ok(server.subject, f"{' and '.join(paths)} responded")


def check_ledger(installation: Installation) -> Iterator[CheckResult]:
    """Check that the ledger responds and can reach its database."""
    result = ResultFactory(Group.LEDGER)
    yield from _check_part(installation, result, "ledger", "/healthz", "/readyz")


def check_mlflow(installation: Installation) -> Iterator[CheckResult]:
    """Check that MLflow responds."""
    yield from _check_part(installation, ResultFactory(Group.MLFLOW), "mlflow", "/health")


def _check_part(
    installation: Installation, result: ResultFactory, chart: str, *paths: str
) -> Iterator[CheckResult]:
    address = find_service(installation, SETTINGS[chart], chart)
    if isinstance(address, ServiceMissing):
        yield report_missing(result, chart, address)
        return
    server = Server(result=result, installation=installation, address=address)
    for health in check_health(server, *paths):
        yield health
        if health.status is CheckStatus.OK:
            yield from check_enforcement(installation, result, address.service, address.namespace)


def _selector(service: Plain) -> dict[str, str]:
    return dict(service["spec"].get("selector") or {})
