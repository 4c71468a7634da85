"""Where the API server is, and who we are: by a kubeconfig, or by the Pod that this runs in.

Logins that expire (exec plugins of a kubeconfig, tokens of a ServiceAccount) are renewed by the
`kubernetes` library before they do; what it leaves out of a kubeconfig is added here.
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
"""What the library raises of a kubeconfig that is none, and of a login that cannot be renewed."""
TOKEN_SECONDS = 60.0
"""Between two checks for a newer token. Source: k8s.io/client-go transport/token_source.go"""


class Login(Configuration):  # type: ignore[misc]  # the library has no types
    """The library's configuration, with what it lacks: whom to act as, and how to log in again."""

    def __init__(self, kubeconfig: Path | None) -> None:
        super().__init__()
        self.kubeconfig = kubeconfig
        self.context = ""
        """Empty in a Pod."""
        self.impersonation: tuple[tuple[str, str], ...] = ()
        """Headers for each request."""
        self._checked_at = -inf

    @override
    def get_api_key_with_prefix(self, identifier: str) -> str | None:
        """The token; in its last five minutes the library would run a command for each request."""
        if time.monotonic() - self._checked_at >= TOKEN_SECONDS:
            super().get_api_key_with_prefix(identifier)
            self._checked_at = time.monotonic()
        token: str | None = self.api_key.get(identifier)
        return token

    def renew(self) -> "Login":
        """Read the files and run the command again, whichever context is the current one by now.

        Raises:
            LoginError: That fails, or leads to another API server.
        """
        renewed = login(self.kubeconfig, self.context)
        if renewed.host != self.host:
            raise LoginError(
                f"the login to {self.host} cannot be renewed: context {self.context} now names"
                f" {renewed.host}; start again to use that cluster",
                code="ClusterChanged",
            )
        return renewed


def login(kubeconfig: Path | None = None, context: str = "") -> Login:
    """Where the API server is and who we are.

    By this kubeconfig or context, else by KUBECONFIG, else by the pod, else by that of the home.

    Raises:
        LoginError: There is none, or it cannot be read.
    """
    configuration = Login(kubeconfig)
    try:
        if _is_pod(kubeconfig, context):
            load_incluster_config(client_configuration=configuration)
        else:
            known = read_kubeconfig(kubeconfig, context)
            load_kube_config(known.files, known.context, client_configuration=configuration)
            _add_missing(configuration, known)
    except LOGIN_ERRORS as missing:
        raise _login_error(
            missing,
            f"{kubeconfig or 'no login to a cluster'}: {missing}; give --kubeconfig, set "
            "KUBECONFIG, or run in a pod with a ServiceAccount",
        ) from missing
    return configuration


def default_namespace(kubeconfig: Path | None = None, context: str = "") -> str:
    """The namespace that kubectl would take for the same login.

    Raises:
        LoginError: The kubeconfig cannot be read.
    """
    if _is_pod(kubeconfig, context):
        return own_namespace() or "default"
    try:
        named = read_kubeconfig(kubeconfig, context).namespace
    except LOGIN_ERRORS as missing:
        raise _login_error(
            missing, f"{kubeconfig or 'kubeconfig'}: {missing}; give --namespace"
        ) from missing
    # so does kubectl in a pod, whatever cluster the kubeconfig is about
    own = "" if kubeconfig or context else own_namespace()
    return named or own or "default"


def own_namespace() -> str:
    """The namespace of the Pod that this runs in; empty outside of a cluster."""
    return _NAMESPACE_OF_POD.read_text().strip() if _NAMESPACE_OF_POD.exists() else ""


def _login_error(cause: Exception, message: str) -> LoginError:
    if isinstance(cause, KubeconfigError):
        return LoginError(message, code=cause.code)
    return LoginError(message, code="CredentialsUnavailable")


def _is_pod(kubeconfig: Path | None, context: str) -> bool:
    """Whether nothing was named, and the pod's own ServiceAccount is meant."""
    is_named = kubeconfig is not None or context or has_files()
    return not is_named and "KUBERNETES_SERVICE_HOST" in os.environ


def _add_missing(configuration: Login, known: Kubeconfig) -> None:
    """What the library lacks: `as`, the system's CAs, token files, proxies, failed commands."""
    configuration.context, configuration.impersonation = known.context, known.impersonation
    if known.command and not (configuration.api_key or configuration.cert_file):
        raise KubeconfigError(
            f"`{known.command}`, which has to log in, has failed; run it to see why",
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
    """Take a token that another program renews; the last that could be read counts."""
    with suppress(OSError):
        if token := path.read_text().strip():
            configuration.api_key["authorization"] = f"Bearer {token}"
