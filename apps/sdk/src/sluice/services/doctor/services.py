"""Checks in-cluster services through the API server's proxy: the ledger, MLflow and Kubeflow."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from importlib.metadata import version
from urllib.parse import urlsplit

from sluice_base.masking import hide_passwords
from sluice_core.controller.settings import FILE
from sluice_kube.resources import format_selector
from sluice_operator.controller.settings import NAMESPACE

from sluice.services.doctor.images import parse_image_tag
from sluice.services.doctor.installation import (
    CHART_NAME,
    INSTANCE,
    POD,
    Check,
    Doctor,
    list_containers,
)
from sluice.services.doctor.reader import Answer, Body, UnknownError

PORTS = {"http": 80, "https": 443}
_API_SERVERS = "kubernetes.io/service-name=kubernetes"
KFP = "ml-pipeline"
"""The name of the Service and its Deployment, which is hard-coded in Kubeflow."""


@dataclass(frozen=True, slots=True)
class Service:
    """A port of a Service."""

    doctor: Doctor
    name: str
    namespace: str
    port: str
    """The port number or name."""
    secure: bool = False
    prefix: str = ""
    """The path prefix of the service's endpoints."""
    headers: Mapping[str, str] = field(default_factory=dict)
    """Headers to send with each request. They are visible to the API server."""

    @property
    def subject(self) -> str:
        """The service's name in results."""
        is_here = self.namespace == self.doctor.namespace
        return f"service {self.name}" if is_here else f"service {self.namespace}/{self.name}"

    def get(self, where: str, query: Mapping[str, str] | None = None) -> Answer:
        """Send a GET request through the API server's proxy."""
        name = f"{'https:' if self.secure else ''}{self.name}:{self.port}"
        path = f"{self.doctor.path('v1/services', self.namespace)}/{name}/proxy{self.prefix}{where}"
        return self.doctor.reader.ask(path, query, headers=self.headers)

    def check_health(self, *paths: str) -> bool:
        """Record a failure for the first unhealthy path, or OK. Return whether all are healthy."""
        for path in paths:
            if not (answer := self.get(path)).fine:
                self.report_failure(path, answer)
                return False
        self.doctor.about(self.subject).ok(f"{' and '.join(paths)} responded")
        return True

    def report_failure(self, where: str, answer: Answer) -> None:
        """Record the result for an unsuccessful response."""
        commands = self.doctor.commands
        with self.doctor.check(self.subject) as it:
            if not answer.by_api_server:
                logs = commands.logs(f"service/{self.name}")
                it.fail(f"{where} returned HTTP {answer.code}: {answer.said[:200]}", logs)
            elif answer.code == HTTPStatus.FORBIDDEN:
                it.skip(answer.said, commands.can_i("get", "services/proxy"))
            elif (service := self.doctor.get("v1/services", self.name, self.namespace)) is None:
                it.fail("the Service does not exist", commands.get("services", "", self.namespace))
            elif answer.code == HTTPStatus.NOT_FOUND or "no endpoints available" in answer.said:
                self._report_unready(it, service.find("spec.selector", {}))
            elif "no service port" in answer.said:
                it.fail(answer.said, commands.describe("service", self.name, self.namespace))
            else:
                it.skip(
                    f"the API server's proxy cannot reach it ({answer.said[:200]}); try port"
                    " forwarding",
                    commands.port_forward(self.name, self.port, self.namespace),
                )

    def _report_unready(self, it: Check, labels: Mapping[str, str]) -> None:
        """Diagnose a Service without endpoints. The release checks report broken Pods."""
        doctor, selector = self.doctor, format_selector(labels)
        step = doctor.commands.get("pods", selector, self.namespace)
        pods = doctor.list_known("v1/pods", selector, self.namespace)
        if pods and all(doctor.is_new(pod.created) for pod in pods):
            return it.warn("its Pods are starting", step)
        for kind in ("deployment", "statefulset"):
            for one in doctor.list_known(f"apps/v1/{kind}s", "", self.namespace):
                own = one.find("spec.template.metadata.labels", {})
                if one.find("spec.replicas") == 0 and labels and labels.items() <= own.items():
                    scale = doctor.commands.scale_up(kind, one.name, self.namespace)
                    return it.fail(f"{kind} {one.name} is scaled to 0", scale)
        return it.fail("none of its Pods is ready", step)


def resolve_url(it: Check, url: str) -> Service | None:
    """Return the Service that a URL resolves to from the release's Pods, or record why not."""
    parts = urlsplit(url)
    name, *domain = (parts.hostname or "").split(".")  # NAME.NAMESPACE.svc
    if parts.scheme not in PORTS or not parts.hostname:
        it.skip(f"{hide_passwords(url)} is not an HTTP or HTTPS URL")
    elif name.isdecimal() or domain[1:2] not in ([], ["svc"]):
        it.skip(f"{hide_passwords(url)} is outside the cluster")
    else:
        return Service(
            it.doctor,
            name,
            domain[0] if domain else it.doctor.namespace,
            str(parts.port or PORTS[parts.scheme]),
            secure=parts.scheme == "https",
            prefix=parts.path.rstrip("/"),
        )
    return None


def find_service(doctor: Doctor, setting: str, chart: str) -> Service | None:
    """Return the Service that the operator uses or else the chart's, or record why not."""
    it = doctor.about(chart)
    if (operator := doctor.operator) is None:
        return _find_chart_service(doctor, chart)
    if operator.values.get(f"{setting}{FILE}".lower()):
        it.skip("its URL is in a Secret, which `sluice doctor` does not read")
    elif NAMESPACE in (url := operator.setting(setting)):
        it.skip("each watched namespace has its own instance; check each with --namespace")
    elif not url:
        it.absent(f"the operator has no {setting} in its settings")
    else:
        return resolve_url(it, url)
    return None


def _find_chart_service(doctor: Doctor, chart: str) -> Service | None:
    it, selector = doctor.about(chart), f"{INSTANCE}={doctor.release},{CHART_NAME}={chart}"
    try:
        for service in doctor.list_all("v1/services", selector):
            for port in service.find("spec.ports", ()):
                return Service(doctor, service.name, doctor.namespace, str(port["port"]))
        it.absent(
            f"release {doctor.release} includes neither this service nor an operator that is"
            " configured with one"
        )
    except UnknownError as error:
        it.skip(str(error))
    return None


def check_ledger(doctor: Doctor) -> None:
    """Check that the ledger responds and can reach its database."""
    _check_part(find_service(doctor, "ledger", "ledger"), "/healthz", "/readyz")


def check_mlflow(doctor: Doctor) -> None:
    """Check that MLflow responds."""
    _check_part(find_service(doctor, "mlflow_url", "mlflow"), "/health")


def _check_part(service: Service | None, *paths: str) -> None:
    if service and service.check_health(*paths):
        with suppress(UnknownError):
            _check_enforcement(service.doctor, service.name, service.namespace)


def _check_enforcement(doctor: Doctor, service: str, namespace: str) -> None:
    """Warn if a Service that the API server's proxy has reached admits only Pods of its namespace.

    Every plugin lets a node reach its own Pods, so a Pod beside an API server proves nothing.

    Source: https://kubernetes.io/docs/concepts/services-networking/network-policies/
    """
    found = doctor.get("v1/services", service, namespace)
    if not (labels := found and found.find("spec.selector")):
        return
    pods = doctor.list_all("v1/pods", format_selector(labels), namespace)
    policies = doctor.list_all("networking.k8s.io/v1/networkpolicies", "", namespace)
    servers = doctor.list_all("discovery.k8s.io/v1/endpointslices", _API_SERVERS, "default")
    addresses = {
        ip for one in servers for it in one.find("endpoints", ()) for ip in it["addresses"]
    }
    nodes = {one.find("status.hostIP") for one in pods}
    matching = [one for one in policies if pods and _may_select(one, pods[0])]
    if matching and nodes.isdisjoint(addresses) and all(map(_admits_only_neighbours, matching)):
        doctor.about(f"networkpolicy {matching[0].name}").warn(
            f"admits only Pods of its namespace, but the API server reached the service {service}."
            " Unless its proxy runs on the same node, the network plugin ignores NetworkPolicies,"
            " and every Pod can reach MLflow, Kubeflow and the model servers; turn on enforcement"
            " in the plugin",
            doctor.commands.get("daemonsets", namespace="kube-system"),
        )


def _may_select(policy: Body, pod: Body) -> bool:
    wanted: Mapping[str, str] = policy.find("spec.podSelector.matchLabels", {})
    return "Ingress" in policy["spec"]["policyTypes"] and wanted.items() <= pod.labels.items()


def _admits_only_neighbours(policy: Body) -> bool:
    """Return whether a policy excludes the API server and its agents in `kube-system`."""
    peers = (peer for one in policy.find("spec.ingress", ()) for peer in one.get("from") or [{}])
    return not policy.find("spec.podSelector.matchExpressions") and all(
        one.keys() == {"podSelector"} for one in peers
    )


def check_kubeflow(doctor: Doctor) -> None:
    """Check that the Kubeflow Pipelines API responds, if the namespace has one."""
    with doctor.check("kfp") as it:
        if doctor.get("v1/services", KFP) is None:
            it.absent(f"no Service {KFP} in namespace {doctor.namespace}")
        else:
            Service(doctor, KFP, doctor.namespace, "8888").check_health("/apis/v2beta1/healthz")
            _check_kubeflow_version(doctor)


def _check_kubeflow_version(doctor: Doctor) -> None:
    """Check that the server and client have the same minor version."""
    it = doctor.about(f"deployment {KFP}", doctor.commands.describe("deployment", KFP))
    try:
        deployment = doctor.get("apps/v1/deployments", KFP)
    except UnknownError as error:
        return it.skip(str(error))
    if deployment is None:
        return it.skip("not found, so the Kubeflow Pipelines version is unknown")
    image = list_containers(deployment.find(POD))[0]["image"]
    theirs, mine = parse_image_tag(image).removeprefix("v"), version("kfp")
    if theirs.split(".")[:2] == mine.split(".")[:2]:
        return it.ok(f"version {theirs}, client {mine}")
    return it.warn(
        f"the server runs {image}, but pipelines are compiled with kfp {mine}; an older server may"
        " reject them"
    )
