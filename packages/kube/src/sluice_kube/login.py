"""Find the API server and credentials in a kubeconfig or in the current Pod.

The `kubernetes` library renews expiring credentials (exec plugins, ServiceAccount tokens) before
they expire. This module adds the kubeconfig features that the library does not support.
"""

import os
import ssl
import time
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path
from urllib.parse import unquote, urlsplit

import yaml
from kubernetes.client import Configuration
from kubernetes.config import ConfigException, load_incluster_config, load_kube_config
from sluice_base.text import Text
from typing_extensions import override
from urllib3 import make_headers

from sluice_kube.errors import KubeconfigError, LoginError
from sluice_kube.kubeconfig import Kubeconfig, has_files, read_kubeconfig
from sluice_kube.proxy import find_proxy

_NAMESPACE_OF_POD = Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace")
LOGIN_ERRORS = (
    *(ConfigException, OSError, yaml.YAMLError),
    *(AttributeError, KeyError, RuntimeError, TypeError, ValueError),
)
"""The exceptions that the library raises for an invalid kubeconfig or a failed renewal."""
TOKEN_SECONDS = 60.0
"""The interval between token checks. Source: k8s.io/client-go transport/token_source.go"""


class Login(Configuration):  # type: ignore[misc]  # the library has no types
    """The library's `Configuration`, extended with impersonation and credential renewal."""

    def __init__(self, kubeconfig: Path | None) -> None:
        super().__init__()
        self.kubeconfig = kubeconfig
        self.context = ""
        """The kubeconfig context, or empty when using the Pod's ServiceAccount."""
        self.impersonation: tuple[tuple[str, str], ...] = ()
        """The impersonation headers to send with each request."""
        self._checked_at = -inf

    @override
    def get_api_key_with_prefix(self, identifier: str) -> str | None:
        """Return the token, checking for a new one at most every `TOKEN_SECONDS`.

        The library would run the exec plugin for every request in a token's last five minutes.
        """
        if time.monotonic() - self._checked_at >= TOKEN_SECONDS:
            super().get_api_key_with_prefix(identifier)
            self._checked_at = time.monotonic()
        token: str | None = self.api_key.get(identifier)
        return token

    def renew(self) -> "Login":
        """Reload the files and rerun the exec plugin for the original context.

        Raises:
            LoginError: Renewal failed, or the context now points to another API server.
        """
        renewed = login(self.kubeconfig, self.context)
        if renewed.host != self.host:
            raise LoginError(
                f"cannot renew the credentials for {self.host}: context {self.context} now points"
                f" to {renewed.host}",
                hint="restart to use that cluster",
                code="ClusterChanged",
            )
        return renewed


def login(kubeconfig: Path | None = None, context: str = "") -> Login:
    """Return the API server address and the credentials for it.

    The order of precedence is the given kubeconfig or context, KUBECONFIG, the Pod's
    ServiceAccount, and `~/.kube/config`.

    Raises:
        LoginError: No credentials were found, or they cannot be read.
    """
    configuration = Login(kubeconfig)
    try:
        if _is_pod(kubeconfig, context):
            load_incluster_config(client_configuration=configuration)
        else:
            known = read_kubeconfig(kubeconfig, context)
            load_kube_config(known.files, known.context, client_configuration=configuration)
            _add_missing(configuration, known)
    except LOGIN_ERRORS as error:
        raise _login_error(
            error,
            Text(
                "{}: {}; pass {--kubeconfig}, set KUBECONFIG, or run in a Pod with a"
                " ServiceAccount",
                kubeconfig or "cannot log in to a cluster",
                error,
            ),
        ) from error
    return configuration


def find_pod_server(account: Path) -> Configuration:
    """Return the address and CA of this Pod's API server, without any credentials.

    Raises:
        LoginError: The process does not run in a Pod, or the folder `account` has no `ca.crt`.
    """
    host, port = (os.environ.get(f"KUBERNETES_SERVICE_{part}") for part in ("HOST", "PORT"))
    if not (host and port and (account / "ca.crt").is_file()):
        raise LoginError(
            "cannot find the API server",
            hint="run in a Pod, which has KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT, and"
            f" mount the cluster's CA at {account / 'ca.crt'}",
            code="CredentialsUnavailable",
        )
    configuration = Configuration()
    configuration.host = f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"
    configuration.ssl_ca_cert, configuration.proxy = str(account / "ca.crt"), None
    return configuration


def default_namespace(kubeconfig: Path | None = None, context: str = "") -> str:
    """Return the namespace that kubectl would use with the same login.

    Raises:
        LoginError: The kubeconfig cannot be read.
    """
    if _is_pod(kubeconfig, context):
        return own_namespace() or "default"
    try:
        named = read_kubeconfig(kubeconfig, context).namespace
    except LOGIN_ERRORS as error:
        raise _login_error(
            error, Text("{}: {}; pass {--namespace}", kubeconfig or "kubeconfig", error)
        ) from error
    # In a Pod, kubectl does the same regardless of which cluster the kubeconfig points to.
    own = "" if kubeconfig or context else own_namespace()
    return named or own or "default"


def own_namespace() -> str:
    """Return the namespace of the current Pod, or an empty string outside a cluster."""
    return _NAMESPACE_OF_POD.read_text().strip() if _NAMESPACE_OF_POD.exists() else ""


def _login_error(cause: Exception, message: str) -> LoginError:
    if isinstance(cause, KubeconfigError):
        return LoginError(message, code=cause.code)
    return LoginError(message, code="CredentialsUnavailable")


def _is_pod(kubeconfig: Path | None, context: str) -> bool:
    """Return whether to use the Pod's ServiceAccount because no kubeconfig is specified."""
    is_named = kubeconfig is not None or context or has_files()
    return not is_named and "KUBERNETES_SERVICE_HOST" in os.environ


def _add_missing(configuration: Login, known: Kubeconfig) -> None:
    """Add what the library lacks: `as`, system CAs, token files, proxies and plugin errors."""
    configuration.context, configuration.impersonation = known.context, known.impersonation
    if known.command and not (configuration.api_key or configuration.cert_file):
        raise KubeconfigError(
            f"the credential plugin `{known.command}` failed",
            hint="run it manually to see why",
            code="CredentialPluginFailed",
        )
    configuration.ssl_ca_cert = configuration.ssl_ca_cert or ssl.get_default_verify_paths().cafile
    if known.token_file is not None:
        configuration.refresh_api_key_hook = partial(_read_token, known.token_file)
    if proxy := find_proxy(configuration.host, known.proxy_url):
        configuration.proxy = proxy
        user, is_there, _ = urlsplit(proxy).netloc.rpartition("@")
        if is_there:
            configuration.proxy_headers = make_headers(proxy_basic_auth=unquote(user))


def _read_token(path: Path, configuration: Configuration) -> None:
    """Reload a token that another program renews. Keep the old one if reading fails."""
    with suppress(OSError):
        if token := path.read_text().strip():
            configuration.api_key["authorization"] = f"Bearer {token}"
