"""Operator settings from environment variables. Unknown or invalid variables are rejected."""

import os
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Literal, Self
from urllib.parse import urlsplit

from pydantic import Field, model_validator
from sluice_base.masking import HIDDEN, hide_passwords
from sluice_core.api.backends import BackendType
from sluice_core.controller.settings import (
    FILE,
    MAY_HOLD_PASSWORDS,
    PREFIX,
    InvalidSettingError,
    Port,
    StringList,
    read_settings,
)

from sluice_operator.controller.namesakes import Sharing
from sluice_operator.evidence.prometheus.settings import PrometheusSettings, Url

NAMESPACE = "{namespace}"
"""A URL placeholder that is replaced with the namespace of each deployment."""
NO_LABEL = "-"


class Settings(PrometheusSettings):
    """The operator's settings. Each field is read from the variable `SLUICE_<FIELD>`."""

    namespaces: StringList = ()
    """Namespaces to watch, separated by commas. If empty, all are watched.

    With a list, `{namespace}` in the Prometheus, ledger or MLflow URL selects a separate service
    for each namespace.
    """
    lease_namespace: str = "sluice"
    """Namespace of the Lease used for leader election."""
    lease_name: str = "sluice-operator"
    """Name of the Lease used for leader election."""
    identity: str = Field(default_factory=lambda: f"{socket.gethostname()}-{os.getpid()}")
    """Name of this replica in the Lease."""
    prometheus_namespace_label: Annotated[str, Field(pattern=r"^(-|[a-zA-Z_]\w*)$")] = "namespace"
    """Prometheus label that holds the namespace of the exporting server, or `-` for none."""
    prometheus_series: Literal["Seldon", "OwnServers", "Runtime"] = "Seldon"
    """Metrics source for Seldon Core 2.

    `Seldon` reads requests and latency from the Sluice runtime, and the requests of other runtimes
    from Seldon's agents. `OwnServers` reads both from the agents, and requires a Server named after
    each revision. `Runtime` reads only the Sluice runtime, as the Kubernetes backend does. Seldon
    Core 1 uses its executor's metrics.
    """
    ledger: str = ""
    """Ledger that provides data for accuracy gates. Without it, those gates have no data.

    Model servers also write to an `http` URL, so use a host name that they can resolve.
    """
    ledger_token_file: Path | None = None
    """File with the token for an `http` ledger. The ledger client reads it."""
    ledger_token_secret: str = ""
    """Secret with the ledger token in each watched namespace, if the URL has `{namespace}`."""
    ledger_token_key: str = "operator-token"  # noqa: S105 - the name of a key
    """Key of the ledger token in its Secret."""
    serving_token_secret: str = ""
    """Secret with the token that Seldon Core 1 model servers use to write to the ledger.

    It must be in the namespace of each ModelDeployment. Leave it empty if the ledger requires no
    token.
    """
    serving_token_key: str = "serving-token"  # noqa: S105 - the name of a key
    """Key of the serving token in its Secret."""
    mlflow_url: Url = ""
    """MLflow server that resolves `models:/…` URIs. Without it, such models are rejected."""
    mlflow_tracking_url: Url = ""
    """MLflow server with the runs and logged models, if it is separate from the registry."""
    mlflow_token_file: Path | None = None
    """File with a bearer token for MLflow. Without it, `MLFLOW_TRACKING_TOKEN` is used."""
    mlflow_poll_seconds: Annotated[float, Field(ge=0.2, le=3600)] = 15.0
    """Interval between lookups of the aliases that deployments follow."""
    mlflow_access: Literal["ReadWrite", "ReadOnly"] = "ReadWrite"
    """`ReadOnly` writes no rollout outcomes to MLflow: no `champion` alias and no tags."""
    envoy_admin_urls: StringList = ("http://seldon-mesh:9003",)
    """Admin URLs of Seldon's Envoy replicas, separated by commas.

    Their reports are the source of truth for traffic.
    """
    backend: Literal["SeldonV2", "Kubernetes", "Both"] = "SeldonV2"
    """The installed backends. With `Both`, each deployment's `spec.backend.type` chooses one."""
    gateway_namespaces: StringList = ()
    """Watched namespaces whose gateway the operator configures, separated by commas."""
    gateway_ipv6: bool = False
    """Make gateways listen on IPv6 as well as IPv4."""
    require_access: bool = False
    """Make gateways reject requests for any model whose deployment has no `spec.access`."""
    require_unique_names: bool = False
    """Block a new deployment if another namespace uses its name or its model's `champion` alias.

    This applies to namespaces that share a ledger or registry.
    """
    receivers_file: Path | None = None
    """YAML file that defines the receivers of notifications. Changes apply without a restart."""
    stage_key_file: Path | None = None
    """Private key that signs the results of rollouts in a stage. Changes need no restart."""
    workers: Annotated[int, Field(ge=1, le=64)] = 8
    """Number of deployments reconciled in parallel."""
    poll_seconds: Annotated[float, Field(ge=0.2, le=300)] = 5.0
    """Interval between polls of a rollout's evidence."""
    checkpoint_seconds: Annotated[float, Field(ge=1, le=600)] = 30.0
    """Interval between routine writes of evidence and counts.

    It grows automatically with many active rollouts, so that each kind of record costs at most 15
    writes per second.
    """
    verdict_namespaces: StringList = ()
    """Watched namespaces whose verdicts Argo Rollouts and Flagger can read, separated by commas."""
    verdict_port: Port = 8082
    """Port for those verdicts (`/v1/verdicts`); 0 selects a free port."""
    health_port: Port = 8081
    """Port for liveness and readiness probes (`/healthz`, `/readyz`); 0 selects a free port."""
    metrics_port: Port = 8080
    """Port for the operator's own metrics (`/metrics`); 0 selects a free port."""
    bind: str = "::"
    """Address that the health, metrics and verdict ports bind to. `::` includes IPv4."""
    log_format: Literal["json", "text"] = "json"
    """Format of log lines."""
    log_level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = "INFO"
    """Minimum level to log."""
    kubeconfig: Path | None = None
    """Kubeconfig file to use instead of the Pod's ServiceAccount."""

    @model_validator(mode="after")
    def _check_watched(self) -> Self:
        """Reject unwatched namespaces, whose gateways and verdicts would not be updated."""
        for field in ("gateway_namespaces", "verdict_namespaces"):
            if self.namespaces and (unwatched := set(getattr(self, field)) - set(self.namespaces)):
                raise InvalidSettingError(
                    f"{PREFIX}{field.upper()}: {min(unwatched)} is not watched; add it to"
                    f" {PREFIX}NAMESPACES",
                    code="UnwatchedNamespace",
                )
        return self

    @model_validator(mode="after")
    def _check_namespaced_urls(self) -> Self:
        """Validate `{namespace}` URLs. One namespace's server must not get shared credentials."""
        logins = {
            "prometheus_url": self.prometheus_token_file or self.prometheus_password_file,
            "ledger": self.ledger_token_file,
        }
        for field in MAY_HOLD_PASSWORDS:
            url, name = getattr(self, field), PREFIX + field.upper()
            if NAMESPACE not in url:
                continue
            if not self.namespaces:
                raise InvalidSettingError(
                    f"{name} contains {NAMESPACE}; list the namespaces in {PREFIX}NAMESPACES",
                    code="MissingNamespaces",
                )
            host = urlsplit(url).netloc
            if NAMESPACE in host and ("@" in host or logins.get(field)):
                raise InvalidSettingError(
                    f"{name} points to a different server for each namespace, and all would receive"
                    " the same credentials; remove the credentials (for ledgers, set"
                    f" {PREFIX}LEDGER_TOKEN_SECRET)",
                    code="SharedLogin",
                )
        if self.ledger_token_secret and NAMESPACE not in self.ledger:
            raise InvalidSettingError(
                f"{PREFIX}LEDGER_TOKEN_SECRET requires {NAMESPACE} in {PREFIX}LEDGER; for a single"
                f" ledger, set {PREFIX}LEDGER_TOKEN_FILE instead",
                code="UnusedTokenSecret",
            )
        return self

    @property
    def has_seldon(self) -> bool:
        """Whether Seldon Core 2 serves the deployments that choose no other backend."""
        return self.backend != BackendType.KUBERNETES.value

    @property
    def server_namespaces(self) -> tuple[str, ...]:
        """The namespaces with the Kubernetes backend."""
        return () if self.backend == BackendType.SELDON_V2.value else self.gateway_namespaces

    @property
    def sharing(self) -> Sharing:
        """The services that the watched namespaces share."""

        def is_shared(url: str) -> bool:
            return bool(url) and NAMESPACE not in url

        is_unlabelled = self.prometheus_namespace_label == NO_LABEL
        services = {
            "ledger clients without a namespace": is_shared(self.ledger),
            "Prometheus": is_shared(self.prometheus_url) and is_unlabelled,
        }
        return Sharing(
            by_name=tuple(name for name, shared in services.items() if shared),
            champion=is_shared(self.mlflow_url) and self.mlflow_access == "ReadWrite",
            refuse=self.require_unique_names,
        )


def settings_of(environment: Mapping[str, str]) -> Settings:
    """Read the operator's settings. See `read_settings`."""
    return read_settings(Settings, environment)


def prometheus_settings(environment: Mapping[str, str], url: str = "") -> Settings:
    """Read only the Prometheus settings, for programs other than the operator.

    Args:
        environment: The environment variables. Unrelated ones are ignored.
        url: A Prometheus URL that overrides the one in the environment.

    Raises:
        SpecError: A variable is invalid.
    """
    prefix = f"{PREFIX}PROMETHEUS_"
    given = {name: value for name, value in environment.items() if name.startswith(prefix)}
    if url:
        given.pop(f"{prefix}URL{FILE}", None)
        given[f"{prefix}URL"] = url
    return settings_of(given)


def settings_shown(settings: Settings) -> dict[str, str]:
    """Return all settings except the replica's name, with passwords and header values hidden."""
    shown = settings.model_dump(mode="json", exclude={"identity"})
    shown["prometheus_headers"] = [
        f"{header.partition(':')[0]}: {HIDDEN}" for header in settings.prometheus_headers
    ]
    return {name: hide_passwords(str(value)) for name, value in shown.items()}
