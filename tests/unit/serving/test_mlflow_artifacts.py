"""From a registry URI to a downloaded package, with MLflow's own handlers behind a token."""

import threading
from wsgiref.simple_server import make_server

import pytest
from sluice_core.types import Revision
from sluice_operator.backend.interface import StorageUnknownError
from sluice_operator.backend.model_uri import ModelUriResolver
from sluice_serving.download import DownloadError, download_package
from support.models.mlflow_app import mlflow_in_process

MANIFEST = "manifest.json"
pytestmark = pytest.mark.slow
FILES = {MANIFEST: b"{}", "code/team/ü b+c.py": b"x", "empty": b"", "model.pkl.gz": b"12345678"}
SOURCE = "mlflow-artifacts:/0/models/m-1/artifacts"
VERSION = Revision(name="churn-00000000", uri="models:/churn/1")
WORKSPACES = []
"""The workspace that each request has named."""


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    folder = tmp_path_factory.mktemp("mlflow")
    for name, content in FILES.items():
        (file := folder / SOURCE.partition(":/")[2] / name).parent.mkdir(
            parents=True, exist_ok=True
        )
        file.write_bytes(content)

    def proxy(environ, respond):
        token = environ.get("HTTP_AUTHORIZATION")
        WORKSPACES.append(environ.pop("HTTP_X_MLFLOW_WORKSPACE", None))
        if token not in {"Bearer valid", "Bearer cut"}:
            respond("401 Unauthorized", [])
            return [b"token expired"]
        if token.endswith("cut") and environ["PATH_INFO"].endswith(".gz"):
            respond("200 OK", [])
            return iter([b"1234"])
        return mlflow(environ, respond)

    with (
        mlflow_in_process(folder) as mlflow,
        pytest.MonkeyPatch.context() as patch,
        make_server("127.0.0.1", 0, proxy) as server,
    ):
        patch.setenv("_MLFLOW_SERVER_SERVE_ARTIFACTS", "true")
        patch.setenv("_MLFLOW_SERVER_ARTIFACT_DESTINATION", str(folder))
        patch.setattr("mlflow.server.handlers._artifact_repo", None)
        mlflow.register(SOURCE)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture
def resolver(url, monkeypatch):
    monkeypatch.setenv("MLFLOW_TRACKING_URI", url)
    monkeypatch.setenv("MLFLOW_TRACKING_TOKEN", "valid\n")
    yield (opened := ModelUriResolver(url))
    opened.close()


def test_a_registered_version_is_downloaded_through_mlflow(resolver, tmp_path):
    download_package(resolver.resolve(VERSION), package := tmp_path / "package", {})
    files = (one for one in package.rglob("*") if one.is_file())
    assert {str(one.relative_to(package)): one.read_bytes() for one in files} == FILES


@pytest.mark.parametrize(("variable", "header"), [("risk\n", "risk"), ("", None)])
def test_each_request_names_the_workspace(resolver, tmp_path, monkeypatch, variable, header):
    monkeypatch.setenv("MLFLOW_WORKSPACE", variable)
    WORKSPACES.clear()
    download_package(resolver.resolve(VERSION), tmp_path / "package", {})
    assert set(WORKSPACES) == {header}


def test_the_operator_reads_a_renewed_token(url, tmp_path):
    (file := tmp_path / "token").write_text("old")
    resolver = ModelUriResolver(url, token_file=file)
    with pytest.raises(StorageUnknownError, match="401 'token expired'"):
        resolver.resolve(VERSION)
    file.write_text("valid\n")
    assert resolver.resolve(VERSION) == SOURCE
    resolver.close()


@pytest.mark.parametrize(
    ("uri", "changes", "cause"),
    [
        (SOURCE, {"TOKEN": "old"}, "401 'token expired'"),
        (SOURCE, {"TOKEN": "cut"}, "ended after 4 of 8 bytes"),
        (SOURCE, {"TOKEN": "a\nb"}, "contains a line break"),
        (SOURCE, {"URI": ""}, "not configured"),
        (f"{SOURCE}/absent", {}, "not a Sluice package"),
        ("mlflow-artifacts://127.0.0.2/0", {}, "the configured MLflow server is"),
    ],
)
def test_a_failure_names_the_cause(resolver, tmp_path, monkeypatch, uri, changes, cause):
    for name, value in changes.items():
        monkeypatch.setenv(f"MLFLOW_TRACKING_{name}", value)
    with pytest.raises(DownloadError, match=cause):
        download_package(uri, tmp_path / "package", {})
