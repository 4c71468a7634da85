"""Builds links to the pages of MLflow and Kubeflow Pipelines."""

import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

_VERSION: Final = re.compile(r"models:/(?P<name>[^/@]+)/(?P<number>[0-9]+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Links:
    """The public base URLs of other web pages. A link is "" if its base URL is unknown."""

    mlflow: str = ""
    kubeflow: str = ""
    namespaces: frozenset[str] = frozenset()
    """The namespaces that use these servers. If empty, all do."""

    def select(self, namespace: str) -> "Links":
        """Return no links for a namespace with its own servers, where names mean other models."""
        return self if not self.namespaces or namespace in {"", *self.namespaces} else Links()

    def to_model_version(self, uri: str) -> str:
        """Return the page of `models:/NAME/NUMBER`, or "" for any other URI."""
        found = _VERSION.fullmatch(uri)
        if found is None:
            return ""
        return _join(self.mlflow, "models", found["name"], "versions", found["number"])

    def to_mlflow_run(self, run_id: str) -> str:
        """Return the page of an MLflow run."""
        return _join(self.mlflow, "runs", run_id)


def _join(base: str, *parts: str) -> str:
    if not (base and all(parts)):
        return ""
    return f"{base.rstrip('/')}/#/" + "/".join(quote(part, safe="") for part in parts)
