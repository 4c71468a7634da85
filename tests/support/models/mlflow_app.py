"""MLflow's own web application over a store in a file, in this process."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
import pytest
from sluice_components.registry import connect
from sluice_operator.registry.mlflow_server import MlflowRegistry

DIGEST_TAG = "sluice.digest"
URL = "http://127.0.0.1:5000"
"""Nothing connects to it: requests go to the application directly."""


def digest_of(version: int) -> str:
    """The digest with which that version is registered."""
    return f"sha256:{version:064x}"


@dataclass(kw_only=True)
class Mlflow:
    """A WSGI application that counts requests and can be unavailable, and a client of its store."""

    uri: str
    client: Any
    app: Any
    is_away: bool = False
    errors: dict[str, str] = field(default_factory=dict)
    """By query, the status of a plain-text error response, as from MLflow's authentication."""
    requests: list[str] = field(default_factory=list)

    def __call__(self, environ: Any, start_response: Any) -> Iterable[bytes]:
        """Respond like MLflow, or like a proxy in front of an MLflow that is down."""
        self.requests.append(environ["REQUEST_METHOD"])
        if self.is_away:
            start_response("503 Service Unavailable", [])
            return [b"no healthy upstream"]
        if status := self.errors.get(environ["QUERY_STRING"]):
            start_response(status, [])
            return [status.encode()]
        answer: Iterable[bytes] = self.app(environ, start_response)
        return answer

    def open_registry(self) -> MlflowRegistry:
        """Open the registry as the operator does in a cluster."""
        return MlflowRegistry(URL, httpx.WSGITransport(app=self))

    def register(self, *sources: str, name: str = "churn") -> None:
        """A model with one version for each source."""
        self.client.create_registered_model(name)
        for number, source in enumerate(sources, start=1):
            self.client.create_model_version(name, source, tags={DIGEST_TAG: digest_of(number)})

    def move(self, version: int, alias: str = "challenger", name: str = "churn") -> None:
        """Move the alias, as a user does in the MLflow UI."""
        self.client.set_registered_model_alias(name, alias, str(version))

    @property
    def champion(self) -> int:
        """The champion version of churn; 0 for none."""
        return int(self.client.get_registered_model("churn").aliases.get("champion", 0))

    def read_tags(self, version: int) -> dict[str, str]:
        """The tags of a version of churn."""
        return dict(self.client.get_model_version("churn", str(version)).tags)


@contextmanager
def mlflow_in_process(folder: Path) -> Iterator[Mlflow]:
    """One at a time: MLflow keeps its stores in globals."""
    uri = f"sqlite:///{folder}/registry.db"
    client = connect(uri)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("_MLFLOW_SERVER_FILE_STORE", uri)
        patch.setenv("_MLFLOW_SERVER_REGISTRY_STORE", uri)
        patch.setenv("MLFLOW_SERVER_DISABLE_SECURITY_MIDDLEWARE", "true")
        patch.setattr("mlflow.server.handlers._tracking_store", None)
        patch.setattr("mlflow.server.handlers._model_registry_store", None)
        # The server would set MLflow's URI variables for all later tests in this process.
        patch.setattr("mlflow.server.handlers.utils.set_tracking_uri", lambda _: None)
        patch.setattr("mlflow.server.handlers.registry_utils.set_registry_uri", lambda _: None)
        from mlflow.server import app  # noqa: PLC0415 - reads the environment when imported

        yield Mlflow(uri=uri, client=client, app=app)
