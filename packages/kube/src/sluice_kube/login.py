"""Find the API server and credentials in a kubeconfig or in the current Pod.

The `kubernetes` library renews expiring credentials (exec plugins, ServiceAccount tokens) before
they expire. This module adds the kubeconfig features that the library does not support.
"""

import os
import ssl
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from math import inf
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote, urlsplit
from urllib.request import getproxies_environment

import yaml
from kubernetes.client import Configuration
from kubernetes.config import ConfigException, load_incluster_config, load_kube_config
from sluice_base.network import is_excluded
from sluice_base.text import Text
from typing_extensions import override
from urllib3 import make_headers

from sluice_kube.errors import KubeconfigError, LoginError
from sluice_kube.yaml_keys import construct_documents

_NAMESPACE_OF_POD = Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace")
LOGIN_ERRORS = (
    *(ConfigException, OSError, yaml.YAMLError),
    *(AttributeError, KeyError, RuntimeError, TypeError, ValueError),
)
"""The exceptions that the library raises for an invalid kubeconfig or a failed renewal."""
TOKEN_SECONDS = 60.0
"""The interval between token checks. Source: k8s.io/client-go transport/token_source.go"""

VARIABLE = "KUBECONFIG"
_DEFAULT = "~/.kube/config"

_KNOWN = ("http://", "https://")


@dataclass(frozen=True, slots=True, kw_only=True)
class Kubeconfig:
    """The selected context and its settings."""

    files: str
    """The files in use, in the format of KUBECONFIG."""
    context: str
    namespace: str = ""
    namespaces: frozenset[str] = frozenset()
    """The namespaces of all contexts that have the same cluster."""
    proxy_url: str = ""
    """The cluster's `proxy-url`."""
    token_file: Path | None = None
    """The file with the user's token, which another program renews."""
    command: str = ""
    """The command of the user's exec credential plugin."""
    impersonation: tuple[tuple[str, str], ...] = ()
    """Impersonation headers. A header name may occur more than once."""


def has_files() -> bool:
    """Return whether KUBECONFIG names at least one existing file."""
    named = os.environ.get(VARIABLE, "")
    return any(file.exists() for file in _split(named))


def read_kubeconfig(kubeconfig: Path | None = None, context: str = "") -> Kubeconfig:
    """Read the named context, or the current one. An undefined context has empty settings.

    The file is an explicit path, KUBECONFIG or `~/.kube/config`. The first file that defines a
    context, cluster, user or current context wins. Missing and empty files are ignored.

    Source: k8s.io/client-go tools/clientcmd, loader.go and client_config.go.

    Raises:
        OSError: A file cannot be read, or there is none.
        yaml.YAMLError: A file is not valid YAML.
        TypeError: A file is not a kubeconfig.
        ValueError: No context is chosen, or `as` is missing.
    """
    named = str(kubeconfig or os.environ.get(VARIABLE) or _DEFAULT)
    documents = _read_files(_split(named))
    if not documents:
        raise FileNotFoundError(f"no kubeconfig found at {named}")
    current = (document.get("current-context") for document in documents.values())
    name = context or next(filter(None, current), "")
    if not name:
        raise KubeconfigError(
            "the kubeconfig has no current context",
            hint="select one with `kubectl config use-context NAME`",
            code="NoCurrentContext",
        )
    _, chosen = _find(documents, "context", name)
    _, cluster = _find(documents, "cluster", chosen.get("cluster"))
    file, user = _find(documents, "user", chosen.get("user"))
    token_file = user.get("tokenFile")
    return Kubeconfig(
        files=os.pathsep.join(map(str, documents)),
        context=name,
        namespace=chosen.get("namespace") or "",
        namespaces=frozenset(_list_namespaces(documents, chosen.get("cluster"))),
        proxy_url=cluster.get("proxy-url") or "",
        token_file=file.parent / token_file if token_file else None,
        command=(user.get("exec") or {}).get("command", ""),
        impersonation=tuple(_list_impersonation(user)),
    )


def _list_namespaces(documents: Mapping[Path, Mapping[str, Any]], cluster: object) -> Iterator[str]:
    for document in documents.values():
        for entry in document.get("contexts") or ():
            context = entry.get("context") or {}
            if context.get("cluster") == cluster and context.get("namespace"):
                yield str(context["namespace"])


def _list_impersonation(user: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Source: k8s.io/client-go transport/round_trippers.go, `impersonatingRoundTripper`."""
    if not user.get("as"):
        if stray := [key for key in ("as-uid", "as-groups", "as-user-extra") if user.get(key)]:
            raise KubeconfigError(
                f"`{stray[0]}` requires `as`, the name of the user to impersonate",
                code="MissingImpersonatedUser",
            )
        return
    yield "Impersonate-User", str(user["as"])
    if user.get("as-uid"):
        yield "Impersonate-Uid", str(user["as-uid"])
    for group in user.get("as-groups") or ():
        yield "Impersonate-Group", str(group)
    for key, values in (user.get("as-user-extra") or {}).items():
        for value in values:
            yield f"Impersonate-Extra-{quote(key, safe='')}", str(value)


def _split(named: str) -> list[Path]:
    return [Path(one).expanduser() for one in named.split(os.pathsep) if one]


def _read_files(files: list[Path]) -> dict[Path, Mapping[str, Any]]:
    documents: dict[Path, Mapping[str, Any]] = {}
    for path in files:
        if not path.exists():
            continue
        with path.open("rb") as file:  # so that YAML errors include the file name
            document = next(construct_documents(yaml.SafeLoader(file)), None)
        if not isinstance(document, dict | None):
            raise TypeError(f"{path} is not a kubeconfig: it contains {str(document)[:40]!r}")
        if document:
            documents[path] = document
    return documents


def _find(
    documents: Mapping[Path, Mapping[str, Any]], what: str, name: object
) -> tuple[Path, Mapping[str, Any]]:
    """Return the file that defines an entry and the entry, or empty values if none does."""
    for file, document in documents.items():
        for entry in document.get(f"{what}s") or ():
            if entry["name"] == name:
                return file, entry.get(what) or {}
    return Path(), {}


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


def find_proxy(server: str, proxy_url: str = "") -> str:
    """Return the proxy address, or an empty string if there is none.

    The kubeconfig takes precedence over the environment. This follows kubectl, which reads other
    variables than curl and has no exception for Services.

    Args:
        server: Address of the API server.
        proxy_url: The kubeconfig's `proxy-url`.

    Raises:
        ValueError: The kubeconfig's proxy is not an HTTP or HTTPS proxy.
    """
    if proxy_url:
        if not proxy_url.startswith(_KNOWN):
            raise KubeconfigError(
                f"proxy-url {proxy_url}: only http:// and https:// proxies are supported",
                hint="use one, or run `kubectl proxy` and use a context with its address as the"
                " server",
                code="UnsupportedProxy",
            )
        return proxy_url
    address = urlsplit(server)
    named = getproxies_environment().get(address.scheme, "")
    if not named or is_excluded(address.hostname or "", os.environ):
        return ""
    whole = named if "://" in named else f"http://{named}"
    return whole if whole.startswith(_KNOWN) else ""
