"""Writes a gateway's Secret and queries its Pods for the configuration they have loaded."""

import base64
import json
import re
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field

import httpx
from sluice_base.network import open_client
from sluice_kube.errors import ConflictError, ExternalError, NotFoundError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import MANAGED_BY, POD, SECRET, Object, has_condition, name_of

from sluice_operator.gateway.cluster_config import GatewayConfig
from sluice_operator.kube.rbac import GATEWAY_SECRET

SELECTOR = "app.kubernetes.io/part-of=sluice,app.kubernetes.io/component=gateway"
ARCHIVE_KEY, PROTECTED_KEY, SOURCES_KEY = "config.tgz", "protected", "sources"
REFRESH_ANNOTATION = "sluice.dev/refreshed-at"
TIMEOUT_SECONDS = 2.0
_DRAINING = "listener_manager.total_filter_chains_draining"
_NAMED = re.compile(r'^\w*sluice_users\{(?=.*count="named").*rollout="([^"]+)"', re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewayPod:
    """The state that one gateway Pod reports."""

    name: str
    uid: str
    is_ready: bool
    versions: frozenset[str] = frozenset()
    error: str = ""


@dataclass(frozen=True, slots=True)
class Delivery:
    """Delivers configuration to one namespace's gateway. Any method may raise `ClusterError`."""

    cluster: KubernetesApi
    namespace: str
    http: httpx.Client = field(
        default_factory=lambda: open_client(httpx.Client, timeout=TIMEOUT_SECONDS)
    )

    def read_protected(self) -> list[str]:
        """Return the deployments that were protected when the Secret was last written."""
        found = self.cluster.get(SECRET, self.namespace, GATEWAY_SECRET) or {}
        names = base64.b64decode(found.get("data", {}).get(PROTECTED_KEY, ""))
        return names.decode(errors="replace").split()

    def write(self, config: GatewayConfig, protected: Iterable[str]) -> None:
        """Create or update the Secret if its contents differ, unless it has newer routes."""
        contents = {ARCHIVE_KEY: config.archive, PROTECTED_KEY: " ".join(protected).encode()}
        if config.sources:
            contents[SOURCES_KEY] = json.dumps(config.sources, sort_keys=True).encode()
        data = {key: base64.b64encode(content).decode() for key, content in contents.items()}
        found = self.cluster.get(SECRET, self.namespace, GATEWAY_SECRET)
        if found is None:
            labels = {**MANAGED_BY, "app.kubernetes.io/part-of": "sluice"}
            metadata = {"name": GATEWAY_SECRET, "namespace": self.namespace, "labels": labels}
            self.cluster.create(SECRET, {"metadata": metadata, "data": data})
        elif found.get("data") != data:
            _reject_older_routes(config, found)
            self.cluster.replace(SECRET, {**found, "data": data})

    def list_pods(self) -> list[GatewayPod]:
        """Return the state of each running gateway Pod."""
        return [self._ask(pod) for pod in self._list_running()]

    def find_named_rollouts(self) -> frozenset[str]:
        """Read the metrics of the Pods. `list_pods` reports those that do not respond."""
        text = ""
        for pod in self._list_running():
            with suppress(ExternalError, httpx.HTTPError):
                text += self.http.get(_build_url(pod, "/metrics")).raise_for_status().text
        return parse_named_rollouts(text)

    def refresh(self, pod: GatewayPod) -> None:
        """Annotate the Pod so that the kubelet refreshes its volume now, not after 60 to 90 s."""
        metadata = {"name": pod.name, "namespace": self.namespace, "uid": pod.uid}
        annotations = {REFRESH_ANNOTATION: f"{time.time():.1f}"}
        try:
            self.cluster.apply(POD, {"metadata": {**metadata, "annotations": annotations}})
        except (ConflictError, NotFoundError):
            return  # the Pod is gone

    def _list_running(self) -> list[Object]:
        pods = self.cluster.list(POD, self.namespace, selector=SELECTOR)
        return [pod for pod in pods if pod["status"].get("phase") == "Running"]

    def _ask(self, pod: Object) -> GatewayPod:
        is_ready = has_condition(pod, "Ready")
        try:
            versions, error = self._fetch_versions(pod), ""
        except ExternalError as unknown:
            versions, error = frozenset(), str(unknown)
        name, uid = name_of(pod), pod["metadata"]["uid"]
        return GatewayPod(name=name, uid=uid, is_ready=is_ready, versions=versions, error=error)

    def _fetch_versions(self, pod: Object) -> frozenset[str]:
        url = _build_url(pod, "/versions")
        try:
            answer = self.http.get(url)
            listed = answer.raise_for_status().json()["stats"]
        except (httpx.HTTPError, ValueError, KeyError) as error:
            message = f"does not respond on port {url.port} ({error}); check the NetworkPolicies"
            raise ExternalError(message, code="GatewayUnreachable") from error
        stats = {one.get("name"): one.get("value") for one in listed}
        if stats.pop(_DRAINING, 0):
            raise ExternalError(
                "still has connections that use the previous configuration; wait a minute",
                code="GatewayDraining",
            )
        return frozenset(map(str, stats.values()))


def _reject_older_routes(config: GatewayConfig, secret: Object) -> None:
    """Keep a former leader, or a new one whose cache lags, from undoing a rollback."""
    with suppress(KeyError, TypeError, ValueError, AttributeError):  # damage is overwritten
        written = json.loads(base64.b64decode(secret["data"][SOURCES_KEY]))
        if any(version < written.get(uid, 0) for uid, version in config.sources.items()):
            raise ConflictError(
                "another operator replica has delivered newer routes", code="StaleTrafficUpdate"
            )


def parse_named_rollouts(metrics: str) -> frozenset[str]:
    """Return the attempts with named users in a page of Prometheus metrics."""
    return frozenset(_NAMED.findall(metrics))


def _build_url(pod: Object, path: str) -> httpx.URL:
    ports = (port for one in pod["spec"]["containers"] for port in one.get("ports", ()))
    port = next((one["containerPort"] for one in ports if one.get("name") == "status"), None)
    if port is None:
        raise ExternalError(
            "was installed by an older chart; upgrade its Helm release", code="OutdatedGateway"
        )
    return httpx.URL(scheme="http", host=pod["status"].get("podIP", ""), port=port, path=path)
