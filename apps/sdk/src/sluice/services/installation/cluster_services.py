"""Finds the services and credentials of an installation, using only the user's own permissions."""

import os
import re
import time
from base64 import b64decode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import cached_property
from typing import Final
from urllib.parse import urlsplit
from uuid import uuid4

from sluice_base.environment import (
    PROXY_BYPASS,
    override_variables,
    read_user_variables,
)
from sluice_base.text import Text, get_text, join_texts
from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.error_response import USER_REMEDY
from sluice_kube.errors import ClusterError, ForbiddenError, UnavailableError
from sluice_kube.login import default_namespace, login
from sluice_kube.port_forward import PortForward
from sluice_kube.resources import (
    CONFIG_MAP,
    CRON_JOB,
    DEPLOYMENT,
    JOB,
    MANAGED_BY,
    MODEL_DEPLOYMENT,
    SECRET,
    SERVICE,
    Object,
    has_condition,
    name_of,
    namespace_of,
)
from typing_extensions import override

from sluice.services.installation.target import Backends, Target, name_namespace

OPTIONS: Final = ClientOptions(
    user_agent="sluice-cli", field_manager="sluice-cli", connect_seconds=5.0, role=USER_REMEDY
)
"""Under the operator's field manager, the operator's next apply would remove the user's spec."""
PIPELINE: Final = "sluice-pipeline"
"""The ConfigMap with the URLs that pipeline steps use, and the Secret with their credentials."""
FEATURE_STORE: Final = "sluice-feature-store"
"""The ConfigMap with the online store's URL, or with the Secret that holds it."""
SELECTOR: Final = "app.kubernetes.io/part-of=sluice"
STORE_ENDPOINTS: Final = ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "MLFLOW_S3_ENDPOINT_URL")
_COPY_SECONDS: Final = 300
GATEWAY_CONFIG: Final = "sluice-gateway-config"
"""The ConfigMap that names the operator which configures a namespace's gateway."""
_NAMESPACE: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
_PART_LABEL: Final = "app.kubernetes.io/name"
_LEDGER_TOKEN: Final = "SLUICE_LEDGER_TOKEN"  # noqa: S105 - the name of a variable
_BACKUP_KEYS: Final = ("SLUICE_BACKUP_ACCESS_KEY_ID", "SLUICE_BACKUP_SECRET_ACCESS_KEY")
_BACKUP_ENDPOINT: Final = "SLUICE_BACKUP_ENDPOINT_URL"
_PUBLISHER: Final = "SLUICE_PUBLISHER_URL"
_STORE_KEYS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_OTHER_STORE_LOGINS: Final = (
    *(f"{name}_FILE" for name in (*_STORE_KEYS, "AWS_SESSION_TOKEN")),
    *("AWS_SESSION_TOKEN", "AWS_PROFILE"),
)
_REGISTRY_LOGINS: Final = tuple(
    f"MLFLOW_TRACKING_{name}" for name in ("USERNAME", "PASSWORD", "TOKEN")
)


@contextmanager
def connect(target: Target) -> Iterator["ClusterServices"]:
    """Open an installation. On exit, close its forwarded ports and restore the environment.

    Raises:
        ClusterError: The login failed, or Sluice is not installed in the namespace.
    """
    api, namespace, context = log_in(target)
    with ExitStack() as resources:
        kind = _DirectServices if target.backends else ClusterServices
        yield kind(api, namespace, context, resources, target)


def log_in(target: Target) -> tuple[KubernetesClient, str, str]:
    """Return a client with the user's credentials, the namespace, and the name of the context.

    Raises:
        ClusterError: The login failed, or the namespace is not a valid name.
    """
    if target.namespace:
        check_namespace(target.namespace)
    if session := target.session:
        return session.api, target.namespace or session.namespace, session.context
    configuration = login(target.kubeconfig, target.context)
    namespace = target.namespace or default_namespace(target.kubeconfig, target.context)
    return KubernetesClient(configuration, OPTIONS), namespace, configuration.context


def check_namespace(name: str) -> None:
    """Raise `ClusterError` if a name is not valid for a namespace."""
    if not _NAMESPACE.fullmatch(name):
        raise ClusterError(
            f"{name!r} is not a valid namespace name",
            hint="use lower-case letters, digits and hyphens",
            code="InvalidName",
        )


class ClusterServices:
    """Sluice in one namespace. Each method returns a URL that works on this machine.

    Libraries read credentials from the environment, so `open_registry` and `open_store` also set
    variables for this process and its children. If other threads may do so too, hold `STORE_LOCK`.
    """

    def __init__(
        self,
        api: KubernetesClient,
        namespace: str,
        context: str,
        resources: ExitStack,
        target: Target | None = None,
    ) -> None:
        self.api, self.namespace = api, namespace
        self._doctor = replace(target or Target(), namespace=namespace).name_command("doctor")
        self.place = f"namespace {namespace}" + (f" of context {context}" if context else "")
        """The namespace and context, for messages."""
        self._resources = resources
        self._forwards: dict[tuple[str, str, int], PortForward] = {}
        self._own_variables = frozenset(
            name for name, value in read_user_variables().items() if value
        )
        self._target = target or Target()
        self._services = self._find_services()

    @cached_property
    def addresses(self) -> Mapping[str, str]:
        """The URLs that Pods use, by environment variable."""
        return self.read_config_map(PIPELINE)

    @property
    def has_kubeflow(self) -> bool:
        """Whether Kubeflow Pipelines runs in the namespace."""
        return self.api.get(SERVICE, self.namespace, "ml-pipeline") is not None

    @cached_property
    def operator_settings(self) -> Mapping[str, str] | None:
        """The operator's environment variables, or None if the user may not read them.

        A shared operator runs in another namespace. Without an operator, the result is empty.
        """
        expected = self.read_config_map(GATEWAY_CONFIG).get("expected", "")
        try:
            found = self._find_workload("operator", expected.partition("/")[0] or self.namespace)
        except ForbiddenError:
            return None
        variables = found["containers"][0].get("env", ()) if found else ()
        return {
            one["name"]: one["value"].replace("{namespace}", self.namespace)
            for one in variables
            if "value" in one
        }

    def read_config_map(self, name: str) -> Mapping[str, str]:
        """Return a ConfigMap's data, which is empty if the ConfigMap does not exist."""
        return dict((self.api.get(CONFIG_MAP, self.namespace, name) or {}).get("data") or {})

    def open_gateway(self, local_port: int = 0) -> str:
        """Return the base URL of the deployed models."""
        return self.open_service(self._find_service("seldon", 80) or "seldon-mesh", 80, local_port)

    def open_prometheus(self, local_port: int = 0) -> str:
        """Return the URL of the bundled Prometheus, or else of the one that the operator uses."""
        if name := self._find_service("prometheus", 9090):
            return self.open_service(name, 9090, local_port)
        if url := (self.operator_settings or {}).get("SLUICE_PROMETHEUS_URL"):
            return self.open_url(url, local_port)
        raise self._lacks("Prometheus")

    def open_ledger(self, local_port: int = 0) -> str:
        """Return the ledger's URL, which selects no namespace."""
        url = self.addresses.get("SLUICE_LEDGER_URL", "").replace("{namespace}", self.namespace)
        name = self._find_service("ledger", 8080)
        if not (url or name):
            raise self._lacks("ledger")
        return self.open_url(url or f"http://{name}:8080", local_port)

    def open_records(self, role: str) -> tuple[str, str]:
        """Return the ledger's URL for the records of the namespace, and a token.

        Args:
            role: The prefix of the token's key in the ledger's Secret, such as `label`. If the user
                has set a token, the returned one is empty.
        """
        return self._select_records(self.open_ledger(), role), self.find_ledger_token(role)

    def _select_records(self, url: str, role: str) -> str:
        """Add the namespace to the ledger's URL, unless the user has chosen another one."""
        if "SLUICE_LEDGER_NAMESPACE" in os.environ and not self._target.session:
            return url
        # A namespace without deployments only hosts the ledger, unless it trains its first model.
        # The console has a session, and each of its pages is about one namespace.
        if role != "training" and not self._target.session:
            with suppress(ForbiddenError):
                if not self.api.list(MODEL_DEPLOYMENT, self.namespace):
                    return url
        return f"{url}?namespace={self.namespace}"

    def find_ledger_token(self, role: str) -> str:
        """Return the ledger's token for a role, or an empty string if the user has set a token."""
        if self._is_set(_LEDGER_TOKEN):
            return ""
        return self._read_ledger_token(self._find_service("ledger", 8080), f"{role}-token")

    def find_checkpoint_map(self) -> str:
        """Return the name of the ConfigMap to which the ledger copies its audit checkpoints."""
        return f"{self._find_service('ledger', 8080) or 'sluice-ledger'}-checkpoints"

    def open_registry(self, local_port: int = 0) -> str:
        """Return the registry's URL. To download packages and artifacts, also call `open_store`.

        If the runs are on another server, MLflow's variables are set to the two addresses.
        """
        url = self.addresses.get("MLFLOW_TRACKING_URI", "")
        name = self._find_service("mlflow", 5000)
        if not (url or name):
            raise self._lacks("model registry")
        if not any(map(self._is_set, _REGISTRY_LOGINS)):
            with suppress(ForbiddenError):  # most registries need no login
                stored = self._read_secret(PIPELINE, "MLFLOW_TRACKING_TOKEN")
                self._set_variables({key: stored[key] for key in _REGISTRY_LOGINS if key in stored})
        if workspace := self.addresses.get("MLFLOW_WORKSPACE"):
            self._set_variables({"MLFLOW_WORKSPACE": workspace})
        url = url or f"http://{name}:5000"
        if (separate := self.addresses.get("MLFLOW_REGISTRY_URI") or url) == url:
            return self.open_url(url, local_port)
        registry, tracking = self.open_url(separate, local_port), self.open_url(url)
        self._set_variables({"MLFLOW_REGISTRY_URI": registry, "MLFLOW_TRACKING_URI": tracking})
        return registry

    def open_store(self) -> None:
        """Point `s3://` URLs at the installation's object store.

        An external store is reached with the user's own credentials, if there are any. These would
        not work for a store in the cluster, so there the keys of the pipeline steps come first.
        """
        inside = self.addresses.get("AWS_ENDPOINT_URL", "")
        endpoint = inside and self.open_url(inside)
        region = self.addresses.get("AWS_DEFAULT_REGION")
        self._set_variables(dict.fromkeys(STORE_ENDPOINTS, endpoint or None))
        self._set_variables({"AWS_REGION": region, "AWS_DEFAULT_REGION": region} if region else {})
        is_forwarded, has_keys = endpoint != inside, self._is_set(_STORE_KEYS[0])
        if not is_forwarded and (has_keys or self._is_set("AWS_PROFILE")):
            return
        try:
            stored = self._read_secret(PIPELINE, " and ".join(_STORE_KEYS))
        except ForbiddenError:
            if is_forwarded and not has_keys:
                raise
            return
        if all(key in stored for key in _STORE_KEYS):
            self._set_variables(dict.fromkeys(_OTHER_STORE_LOGINS))
            self._set_variables({key: stored[key] for key in _STORE_KEYS})
        if publisher := self.addresses.get(_PUBLISHER):
            with suppress(ClusterError):  # only a registration needs it
                self._set_variables({_PUBLISHER: self.open_url(publisher)})

    def allow_repairs(self) -> None:
        """Use the publisher's keys after `open_store`, because no others can change a package."""
        if _PUBLISHER in self.addresses and _PUBLISHER in os.environ:
            pod = self._find_workload("mlflow", self.namespace)
            containers = (one for one in pod.get("containers", ()) if one["name"] == "publisher")
            for variable in (each for one in containers for each in one.get("env", ())):
                if key := variable.get("valueFrom", {}).get("secretKeyRef"):
                    stored = self._read_secret(key["name"], "AWS_ENDPOINT_URL and the store's keys")
                    self._set_variables({variable["name"]: stored.get(key["key"])})

    def open_feature_store(self) -> str:
        """Return the URL, with its password, of the online store that the model servers read."""
        found = self.read_config_map(FEATURE_STORE)
        url = found.get("url", "")
        if secret := found.get("secret"):
            url = self._read_secret(secret, "SLUICE_FEATURE_STORE").get(found["key"], "")
        if not url:
            raise self._lacks("online store")
        parts = urlsplit(url)
        if parts.scheme not in {"valkey", "redis"}:  # a certificate would not match a local port
            return url
        netloc = parts.netloc if parts.port else f"{parts.netloc}:6379"
        forwarded = self.open_url(parts._replace(scheme="http", netloc=netloc).geturl())
        return parts.scheme + forwarded.removeprefix("http")

    def open_backups(self) -> str:
        """Return where the ledger's scheduled backups go, or "", and use their Job's S3 settings.

        Raises:
            ClusterError: The backups are on a volume, or the user may not read their settings.
        """
        if (pod := self._find_backup_pod()) is None:
            return ""
        container = pod["spec"]["containers"][0]
        if not (location := str(container["args"][1])).startswith("s3://"):
            raise ClusterError(
                "the backups are on a volume that only their Job can write", code="BackupsOnVolume"
            )
        self._use_backup_store({one["name"]: one for one in container["env"]})
        return location

    def copy_erasures(self) -> None:
        """Run the Pod of the scheduled backups once, only to copy the erasure list to their volume.

        Raises:
            ClusterError: The user may not run a Job, or it has failed.
        """
        pod = self._find_backup_pod() or {}
        container, name = pod["spec"]["containers"][0], f"sluice-erasures-{uuid4().hex[:6]}"
        _, location, *options = container["args"]
        database = (one for one in options if one.startswith("--ledger="))
        container["args"] = ["copy-erasures", location, *database]
        pod["spec"]["volumes"] = [  # only the verification of a backup needs a claim for /tmp
            {"name": one["name"], "emptyDir": {}} if "ephemeral" in one else one
            for one in pod["spec"]["volumes"]
        ]
        spec = {"template": pod, "backoffLimit": 1, "ttlSecondsAfterFinished": 3600}
        spec["activeDeadlineSeconds"] = _COPY_SECONDS
        metadata = {"name": name, "namespace": self.namespace, "labels": MANAGED_BY}
        self.api.post(JOB, {"metadata": metadata, "spec": spec})
        deadline = time.monotonic() + _COPY_SECONDS
        while not has_condition(job := self.api.get(JOB, self.namespace, name) or {}, "Complete"):
            if has_condition(job, "Failed") or time.monotonic() > deadline:
                raise ClusterError(
                    f"the Job {name} has not succeeded",
                    hint=f"see `kubectl describe job {name} -n {self.namespace}`",
                    code="BackupsOnVolume",
                )
            time.sleep(1)

    def _find_backup_pod(self) -> Object | None:
        """Return the Pod template of the CronJob that backs up the ledger."""
        jobs = self.api.list(CRON_JOB, self.namespace, selector=f"{SELECTOR},{_PART_LABEL}=backup")
        pods = (one["spec"]["jobTemplate"]["spec"]["template"] for one in jobs)
        own = (one for one in pods if "--skip=ledger" not in one["spec"]["containers"][0]["args"])
        return next(own, None)

    def _use_backup_store(self, settings: Mapping[str, Object]) -> None:
        """Set the variables that the user has not set."""
        values = {}
        for name in (_BACKUP_ENDPOINT, "SLUICE_BACKUP_REGION", *_BACKUP_KEYS):
            if name not in settings or self._is_set(name):
                continue
            value = settings[name].get("value", "")
            if key := settings[name].get("valueFrom", {}).get("secretKeyRef"):
                value = self._read_secret(key["name"], name).get(key["key"], "")
            values[name] = self.open_url(value) if name == _BACKUP_ENDPOINT else value
        self._set_variables(values)

    def open_service(self, name: str, port: int, local_port: int = 0) -> str:
        """Return the URL of a Service in the namespace."""
        return self.open_url(f"http://{name}:{port}", local_port)

    def open_url(self, url: str, local_port: int = 0) -> str:
        """Translate a URL that Pods use. A URL outside the cluster is returned unchanged."""
        parts = urlsplit(url)
        service = self._find_host(parts.hostname or "") if parts.scheme == "http" else None
        if service is None:
            return url
        account, at, _ = parts.netloc.rpartition("@")
        if outside := service["spec"].get("externalName"):
            address = f"{outside}:{parts.port or 80}"
        else:
            address = f"127.0.0.1:{self._forward(service, parts.port or 80, local_port)}"
        return parts._replace(netloc=f"{account}{at}{address}").geturl()

    def _forward(self, service: Object, port: int, local_port: int) -> int:
        """Forward a Service's port, unless that is already done, and return the local port."""
        key = (namespace_of(service), name_of(service), port)
        if key in self._forwards and local_port in {0, self._forwards[key].port}:
            return self._forwards[key].port
        try:
            forward = PortForward(self.api, service, port, local_port=local_port)
        except UnavailableError as error:
            if error.code != "NoReadyPod":
                raise
            raise UnavailableError(
                get_text(error), hint=Text("run {} to see why", self._doctor), code=error.code
            ) from error
        self._forwards[key] = self._resources.enter_context(closing(forward))
        self._resources.enter_context(PROXY_BYPASS)
        return forward.port

    def _find_host(self, host: str) -> Object | None:
        """Return the Service that a host name resolves to in a Pod, if any."""
        match host.split("."):
            case [name]:
                namespace = self.namespace
            case [name, namespace] if namespace != self.namespace:  # may also be a public domain
                with suppress(ForbiddenError):
                    return self.api.get(SERVICE, namespace, name)
                return None
            case [name, namespace] | [name, namespace, "svc", *_]:
                pass
            case _:
                return None
        if found := self.api.get(SERVICE, namespace, name):
            return found
        raise ClusterError(
            f"there is no Service {name} in namespace {namespace}",
            hint="check that this component is installed with " + self._doctor,
            code="ServiceNotFound",
        )

    def _find_services(self) -> Sequence[Object]:
        services = self._list_services()
        if not services and not self.addresses:
            raise self._not_installed()
        return services

    def _list_services(self) -> Sequence[Object]:
        try:
            return self.api.list(SERVICE, self.namespace, selector=SELECTOR)
        except ForbiddenError as error:
            if error.code != "Forbidden":
                raise
            raise ForbiddenError(
                f"you may not list the Services in {self.place}",
                hint=Text("check {-n} and {--context}, or request this permission"),
                code=error.code,
            ) from error

    def _find_service(self, part: str, port: int) -> str:
        """Return the name of a component's Service, or an empty string if it is not installed."""
        for one in self._services:
            ports = {entry["port"] for entry in one["spec"].get("ports", ())}
            if one["metadata"]["labels"].get(_PART_LABEL) == part and port in ports:
                return name_of(one)
        return ""

    def _find_workload(self, part: str, namespace: str) -> Object:
        """Return the Pod spec of a component's Deployment, which is empty if there is none."""
        found = self.api.list(DEPLOYMENT, namespace, selector=f"{SELECTOR},{_PART_LABEL}={part}")
        return found[0]["spec"]["template"]["spec"] if found else {}

    def _read_ledger_token(self, service: str, key: str) -> str:
        """Read a token from the Secret that the ledger mounts, which the user may have provided."""
        secret = service or "sluice-ledger"
        with suppress(ForbiddenError):
            volumes = self._find_workload("ledger", self.namespace).get("volumes", ())
            mounted = (one["secret"]["secretName"] for one in volumes if one["name"] == "tokens")
            secret = next(mounted, secret)
        if token := self._read_secret(secret, f"{_LEDGER_TOKEN} to its {key}").get(key):
            return token
        raise ClusterError(
            f"there is no key {key} in the Secret {secret} in {self.place}",
            hint=f"set {_LEDGER_TOKEN} to a token of the ledger",
            code="LedgerTokenNotFound",
        )

    def _lacks(self, component: str) -> ClusterError:
        return ClusterError(
            f"the installation in {self.place} has no {component}",
            hint=Text(
                "enable it in the Helm values, or run {} to see what is installed", self._doctor
            ),
            code="ComponentNotInstalled",
        )

    def _read_secret(self, name: str, instead: str) -> dict[str, str]:
        try:
            data = (self.api.get(SECRET, self.namespace, name) or {}).get("data") or {}
        except ForbiddenError as error:
            if error.code != "Forbidden":
                raise
            raise ForbiddenError(
                f"you may not read the Secret {name} in {self.place}",
                hint=f"request this permission, or set {instead}",
                code="SecretForbidden",
            ) from error
        return {key: b64decode(text).decode(errors="replace").strip() for key, text in data.items()}

    def _is_set(self, variable: str) -> bool:
        return not self._own_variables.isdisjoint((variable, f"{variable}_FILE"))

    def _set_variables(self, values: Mapping[str, str | None]) -> None:
        self._resources.enter_context(override_variables(values))

    def _not_installed(self) -> ClusterError:
        others: list[str] = []
        with suppress(ClusterError):
            others = sorted({namespace_of(s) for s in self.api.list(SERVICE, selector=SELECTOR)})
        choices = join_texts(" or ", map(name_namespace, others))
        return ClusterError(
            f"Sluice is not installed in {self.place}",
            hint="use " + choices if others else Text("check {-n} and {--context}"),
            code="NotInstalled",
        )


class _DirectServices(ClusterServices):
    """The installation as the console's Pod reaches it: by URL, with the Pod's own credentials."""

    @override
    def open_ledger(self, local_port: int = 0) -> str:
        url = self._backends.ledger  # a database URL would bypass the scopes of the token
        return self._require("ledger", url if url.startswith(("http://", "https://")) else "")

    @override
    def open_registry(self, local_port: int = 0) -> str:
        return self._require("model registry", self._backends.registry)

    @override
    def open_store(self) -> None:
        """Do nothing, because the Pod's environment has the store's address and keys."""

    @override
    def open_feature_store(self) -> str:
        return self._require("online store", self._backends.feature_stores.get(self.namespace, ""))

    @override
    def _find_services(self) -> Sequence[Object]:
        return ()

    @property
    def _backends(self) -> Backends:
        assert self._target.backends is not None
        return self._target.backends

    def _require(self, component: str, url: str) -> str:
        served = self._backends.namespaces
        if url and (not served or self.namespace in served):
            return url
        raise ClusterError(
            f"this console is not connected to the {component} of {self.place}",
            hint=f"if there is one, run `sluice console -n {self.namespace}` on your machine",
            code="ComponentNotInstalled",
        )
