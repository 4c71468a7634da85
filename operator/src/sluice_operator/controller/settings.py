"""Settings of the operator's process, from the environment; anything unknown or odd is refused."""

import os
import socket
from collections.abc import Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Self, TypeVar
from urllib.parse import urlsplit

from pydantic import BaseModel, Field, ValidationError, model_validator

from sluice_operator.controller.namesakes import Sharing
from sluice_operator.errors import InvalidValueError, SpecError
from sluice_operator.evidence.prometheus.settings import PrometheusSettings, StringList, Url
from sluice_operator.text import HIDDEN, hide_passwords

PREFIX = "SLUICE_"
FILE = "_FILE"
SET_BY_IMAGE: Final = ("SLUICE_SERVING_PYTHON",)
"""For pipeline steps, in the image from which the monitor runs, too."""
_TOOL_VARIABLES: Final = (
    "SLUICE_NODE_HOME",
    "SLUICE_POSTGRES_BIN",
    "SLUICE_POSTGRES_HOME",
    "SLUICE_PROMETHEUS_HOME",
)
"""Read by the development tools, so they may be set where tests start the operator."""
MAY_HOLD_PASSWORDS: Final = ("prometheus_url", "mlflow_url", "ledger")
"""URLs with a login; each may come from a file, named by the variable with `_FILE` behind it."""
NAMESPACE = "{namespace}"
"""In a URL, it stands for the namespace of each deployment."""
NO_LABEL = "-"


Port = Annotated[int, Field(ge=0, le=65535)]
T = TypeVar("T", bound=BaseModel)


class InvalidSettingError(SpecError, ValueError):
    """Settings contradict each other. Pydantic collects it because it is a `ValueError`."""


class Settings(PrometheusSettings):
    """What a platform engineer may set; each field is the variable `SLUICE_<FIELD>`."""

    namespaces: StringList = ()
    """Namespaces to watch, separated by commas; all when empty. With a list, `{namespace}` in the
    URL of Prometheus, ledger or MLflow gives each its own."""
    lease_namespace: str = "sluice"
    """Namespace of the Lease that decides which replica acts."""
    lease_name: str = "sluice-operator"
    """Name of that Lease."""
    identity: str = Field(default_factory=lambda: f"{socket.gethostname()}-{os.getpid()}")
    """Name of this replica in the Lease."""
    prometheus_namespace_label: Annotated[str, Field(pattern=r"^(-|[a-zA-Z_]\w*)$")] = "namespace"
    """Label of series that has the namespace of the server that exports them; `-` for none."""
    prometheus_series: Literal["Seldon", "OwnServers", "Runtime"] = "Seldon"
    """Which series count for Seldon Core 2: `Seldon` for requests of its agents and seconds of our
    runtime; `OwnServers` for both of its agents, where each revision has a Server of its own name;
    `Runtime` for both of our runtime. Seldon Core 1 has those of its executor."""
    ledger: str = ""
    """Ledger that answers gates on accuracy; without it those gates have no data. Behind `http` it
    is also the one that model servers are told to write to: say a name that they can resolve."""
    ledger_token_file: Path | None = None
    """File with the token that a ledger behind `http` asks for; the ledger's client reads it."""
    ledger_token_secret: str = ""
    """Secret with that token in each watched namespace, for a ledger whose URL has
    `{namespace}`."""
    ledger_token_key: str = "operator-token"  # noqa: S105 - the name of a key
    """Which of its keys holds it."""
    serving_token_secret: str = ""
    """Secret with the token by which model servers of Seldon Core 1 write to the ledger, in the
    namespace of each ModelDeployment; none for a ledger that asks for none."""
    serving_token_key: str = "serving-token"  # noqa: S105 - the name of a key
    """Which of its keys holds it."""
    mlflow_url: Url = ""
    """MLflow that knows where `models:/…` lie; without it such models are refused."""
    mlflow_poll_seconds: Annotated[float, Field(ge=0.2, le=3600)] = 15.0
    """Between two lookups of the aliases that deployments follow."""
    mlflow_access: Literal["ReadWrite", "ReadOnly"] = "ReadWrite"
    """`ReadOnly` writes no outcome of a rollout to MLflow: no alias `champion`, and no tags."""
    envoy_admin_urls: StringList = ("http://seldon-mesh:9003",)
    """Admin addresses of Seldon's Envoy replicas, separated by commas; what they report is the
    truth about traffic."""
    gateway_namespaces: StringList = ()
    """Watched namespaces whose gateway the operator configures, separated by commas."""
    require_access: bool = False
    """Have gateways refuse requests for every model whose deployment has no `spec.access`."""
    require_unique_names: bool = False
    """Start no new deployment whose name, or whose model's `champion`, another namespace uses in
    a ledger or registry that they share."""
    workers: Annotated[int, Field(ge=1, le=64)] = 8
    """Deployments reconciled in parallel."""
    poll_seconds: Annotated[float, Field(ge=0.2, le=300)] = 5.0
    """Between two polls of the evidence of a rollout."""
    checkpoint_seconds: Annotated[float, Field(ge=1, le=600)] = 30.0
    """Between two records of evidence and counts that change nothing else; longer by itself when
    many rollouts are active, so that recording costs at most 15 writes per second each."""
    health_port: Port = 8081
    """Liveness and readiness (`/healthz`, `/readyz`); 0 takes any free port."""
    metrics_port: Port = 8080
    """Metrics of the operator itself (`/metrics`); 0 takes any free port."""
    bind: str = "0.0.0.0"  # noqa: S104 - a Pod's probes and scrapes come from outside of it
    """Address of the two ports."""
    log_format: Literal["json", "text"] = "json"
    """How log lines are written."""
    log_level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = "INFO"
    """Least level that is logged."""
    kubeconfig: Path | None = None
    """Instead of the Pod's own ServiceAccount."""

    @model_validator(mode="after")
    def _check_gateways(self) -> Self:
        """A namespace that is not watched would seem to have nothing to protect."""
        if self.namespaces and (unwatched := set(self.gateway_namespaces) - set(self.namespaces)):
            raise InvalidSettingError(
                f"{PREFIX}GATEWAY_NAMESPACES: {min(unwatched)} is not watched; add it to"
                f" {PREFIX}NAMESPACES",
                code="UnwatchedNamespace",
            )
        return self

    @model_validator(mode="after")
    def _check_namespaced_urls(self) -> Self:
        """Who runs a server in one namespace must not be shown a login that opens the others."""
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
                    f"{name} has {NAMESPACE}: list the namespaces in {PREFIX}NAMESPACES",
                    code="MissingNamespaces",
                )
            host = urlsplit(url).netloc
            if NAMESPACE in host and ("@" in host or logins.get(field)):
                raise InvalidSettingError(
                    f"{name} names a server in each namespace, and all would be sent the same"
                    f" login; remove it (for ledgers, set {PREFIX}LEDGER_TOKEN_SECRET)",
                    code="SharedLogin",
                )
        if self.ledger_token_secret and NAMESPACE not in self.ledger:
            raise InvalidSettingError(
                f"{PREFIX}LEDGER_TOKEN_SECRET is for a {PREFIX}LEDGER with {NAMESPACE}; for one"
                f" ledger set {PREFIX}LEDGER_TOKEN_FILE",
                code="UnusedTokenSecret",
            )
        return self

    @property
    def sharing(self) -> Sharing:
        """What the watched namespaces have in common."""

        def is_shared(url: str) -> bool:
            return bool(url) and NAMESPACE not in url

        is_unlabelled = self.prometheus_namespace_label == NO_LABEL
        services = {
            "the ledger": is_shared(self.ledger),
            "Prometheus": is_shared(self.prometheus_url) and is_unlabelled,
        }
        return Sharing(
            by_name=tuple(name for name, shared in services.items() if shared),
            champion=is_shared(self.mlflow_url) and self.mlflow_access == "ReadWrite",
            refuse=self.require_unique_names,
        )


def settings_of(environment: Mapping[str, str]) -> Settings:
    """Those of the operator; see `read_settings`."""
    return read_settings(Settings, environment)


def read_settings(model: type[T], environment: Mapping[str, str]) -> T:
    """The settings that the environment holds, and the files that it names.

    Raises:
        SpecError: A variable is unknown or wrong; one line for each.
    """
    given = {
        name.removeprefix(PREFIX).lower(): value
        for name, value in environment.items()
        if name.startswith(PREFIX) and value and name not in (*SET_BY_IMAGE, *_TOOL_VARIABLES)
    }
    for field in MAY_HOLD_PASSWORDS:
        if file := given.pop(f"{field}{FILE}".lower(), ""):
            given[field] = _read(field, Path(file), given)
    try:
        return model.model_validate(given)
    except ValidationError as broken:
        errors = broken.errors()
        message = "\n".join(_in_words(error, model) for error in errors)
        raise _build_error(message, errors[0]) from None


def prometheus_settings(environment: Mapping[str, str], url: str = "") -> Settings:
    """What the environment says of Prometheus alone, for programs beside the operator.

    Args:
        environment: Variables, of which others are ignored.
        url: Another Prometheus than the one that is named there.

    Raises:
        SpecError: A variable is wrong.
    """
    prefix = f"{PREFIX}PROMETHEUS_"
    given = {name: value for name, value in environment.items() if name.startswith(prefix)}
    if url:
        given.pop(f"{prefix}URL{FILE}", None)
        given[f"{prefix}URL"] = url
    return settings_of(given)


def settings_shown(settings: Settings) -> dict[str, str]:
    """Every setting but the name of this replica, without passwords: what is sent may be one."""
    shown = settings.model_dump(mode="json", exclude={"identity"})
    shown["prometheus_headers"] = [
        f"{header.partition(':')[0]}: {HIDDEN}" for header in settings.prometheus_headers
    ]
    return {name: hide_passwords(str(value)) for name, value in shown.items()}


def _read(field: str, file: Path, given: Mapping[str, str]) -> str:
    name = PREFIX + field.upper()
    if field in given:
        raise SpecError(
            f"{name} and {name}{FILE} are both set; keep one of them", code="ConflictingSettings"
        )
    try:
        return file.read_text(encoding="utf-8").strip()
    except (OSError, UnicodeDecodeError) as broken:
        raise SpecError(
            f"{name}{FILE}: {file} cannot be read: {broken}", code="UnreadableFile"
        ) from None


def _build_error(message: str, first: Any) -> SpecError:
    """Return the error for all invalid settings, with the code of the first one."""
    cause = first.get("ctx", {}).get("error")
    if isinstance(cause, InvalidSettingError | InvalidValueError):
        return SpecError(message, code=cause.code)
    if first["type"] == "extra_forbidden":
        return SpecError(message, code="UnknownSetting")
    return SpecError(message, code="InvalidSetting")


def _in_words(error: Any, model: type[BaseModel]) -> str:
    """What is wrong with one variable; a URL with a login and a header are not repeated."""
    if not error["loc"]:
        return str(error["msg"]).removeprefix("Value error, ")
    field = str(error["loc"][0])
    name = PREFIX + field.upper()
    if error["type"] != "extra_forbidden":
        is_secret = field == "prometheus_headers" or "@" in str(error["input"])
        value = "" if is_secret else f" (it is {error['input']!r})"
        return f"{name}: {error['msg'].removeprefix('Value error, ')}{value}"
    near = get_close_matches(field, model.model_fields, n=1)
    return f"{name}: no such setting" + (
        f"; did you mean {PREFIX}{near[0].upper()}?" if near else ""
    )
