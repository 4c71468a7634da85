"""Read login settings from a kubeconfig: an explicit path, KUBECONFIG or `~/.kube/config`.

Source: k8s.io/client-go tools/clientcmd, loader.go and client_config.go. The first file that
defines a context, cluster, user or current context wins. Missing and empty files are ignored.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

import yaml

from sluice_kube.errors import KubeconfigError
from sluice_kube.yaml_keys import construct_documents

VARIABLE = "KUBECONFIG"
_DEFAULT = "~/.kube/config"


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
