"""A registry that MLflow's own tools use too, in a folder whose name is awkward in a URI."""

import json
import os
import re
import shlex
import shutil
import sys
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import httpx
import pytest
from sluice.services.impact.models import read_registry
from sluice.services.installation.registry import WorkspaceRegistry, build_resolver, tracking_uri
from sluice_components.errors import RegistrationError
from sluice_components.evaluate.champion import compare_with_champion
from sluice_components.evaluate.stage import _find_champion
from sluice_components.imported.files import download_model
from sluice_components.model_source import _use_registry
from sluice_components.object_store import CHECKSUMS
from sluice_components.predict.job import ModelChoice
from sluice_components.predict.model import open_model
from sluice_components.project.checks import Champion
from sluice_components.register.mlflow_run import read_runs
from sluice_components.register.repair import repair_version
from sluice_components.register.stage import RegistryLocation, champion_reference, register
from sluice_components.registry import Reference, connect, folder_of, version_by_number
from sluice_components.registry_address import find_addresses, sqlite_file, sqlite_uri
from sluice_core.errors import ModelNotFoundError
from sluice_core.types import Revision
from sluice_operator.backend.local.model_servers import resolve_path
from sluice_operator.registry.interface import RegistryRefusedError
from sluice_operator.registry.mlflow_server import MlflowRegistry
from sluice_package.errors import PackageError
from sluice_package.manifest import verify
from sluice_package.seal import finish_package
from support.cli.command_line import sluice
from support.models.mlflow_app import mlflow_in_process
from support.models.package_making import trip_package
from support.servers.object_store import object_store

AWKWARD = "Q3 #2? 50%25 größe; a=b"


@pytest.fixture(scope="module")
def workspace(tmp_path_factory) -> Path:
    """A workspace whose `outputs` has a package, as after training."""
    folder = tmp_path_factory.mktemp("shared") / AWKWARD
    (folder / "outputs").mkdir(parents=True)
    trip_package(folder / "outputs")
    connect(tracking_uri(folder))
    return folder


@pytest.fixture
def location(workspace, request) -> RegistryLocation:
    return RegistryLocation(
        tracking_uri=tracking_uri(workspace),
        name=re.sub(r"\W|_", "-", request.node.name),
        alias="challenger",
        artifacts=str(workspace / "artifacts"),
    )


@pytest.fixture
def version(workspace, location):
    return register(workspace / "outputs" / "package", location)


@pytest.fixture
def client(location):
    return connect(location.tracking_uri)


def open_digest(model: str, registry: str) -> str:
    with open_model(ModelChoice(uri=model), registry) as (_, package):
        return package.digest


@pytest.mark.slow
def test_nothing_is_written_outside_the_workspace(workspace, version):
    assert [*workspace.parent.iterdir()] == [workspace]
    assert Path(version.source).is_relative_to(workspace)
    assert verify(version.source).difference is None


@pytest.mark.parametrize("name", ["a#b", "why?", "x?mode=ro", "100%", "%41", "my 模型", "a:"])
def test_a_folder_name_survives_every_uri(tmp_path, name):
    folder = tmp_path / name / "inner"
    folder.mkdir(parents=True)
    assert sqlite_file(sqlite_uri(folder / "mlflow.db")) == folder / "mlflow.db"
    for uri in (str(folder), folder.as_uri(), f"file://{folder}"):
        assert resolve_path(Revision(name="trips-a", uri=uri)) == folder


@pytest.mark.slow
def test_a_model_that_mlflow_has_loaded_is_intact(workspace, version, tmp_path):
    import mlflow.sklearn  # noqa: PLC0415 - `connect` disables telemetry first

    # MLflow's loaders decode `%25` in a path, so they cannot read the original.
    name = "notebook #1" if sys.version_info < (3, 14) else "notebook 1"  # they cut at `#` there
    uri = tracking_uri(shutil.copytree(workspace, tmp_path / name))
    folder = folder_of(version_by_number(connect(uri), version.name, "1"))
    model = f"models:/{version.name}@challenger"
    with _use_registry(uri):
        mlflow.sklearn.load_model(model)
    assert (folder / "registered_model_meta").exists()
    assert open_digest(model, uri) == version.digest


@pytest.mark.slow
@pytest.mark.parametrize("way", ["copy", "run", "logged model", "logged name"])
def test_every_reader_follows_a_reference(location, version, client, way):
    name, uri = f"{location.name}-prod", location.tracking_uri
    if way == "copy":
        client.copy_model_version(f"models:/{location.name}/1", f"{name}-test")
        client.copy_model_version(f"models:/{name}-test/1", name)
        client.delete_registered_model(f"{name}-test")
    else:
        experiment = client.get_run(version.run).info.experiment_id
        logged = client.create_logged_model(experiment, "best", source_run_id=version.run)
        client.log_model_artifacts(logged.model_id, version.source)
        paths = {"run": f"runs:/{version.run}/package", "logged name": f"runs:/{version.run}/best"}
        client.create_registered_model(name)
        with _use_registry(uri):
            client.create_model_version(name, paths.get(way, f"models:/{logged.model_id}"))
    client.set_registered_model_alias(name, "champion", "1")

    assert open_digest(f"models:/{name}@champion", uri) == version.digest
    folders = {
        build_resolver(uri)(Revision(name="trips-a", uri=f"models:/{name}/1")),
        Path(WorkspaceRegistry(uri).get_source(name, "1")),
        Path(Reference.parse(champion_reference(uri, name)).source),
    }
    assert [verify(folder).digest for folder in folders] == [version.digest]


@pytest.mark.slow
def test_a_copy_does_not_replace_the_original(workspace, location, version, client):
    client.copy_model_version(f"models:/{location.name}/1", location.name)
    assert register(workspace / "outputs" / "package", location) == version
    assert [run.version for run in read_runs(client) if run.id == version.run] == ["1"]
    models = {model.uri: model for model in read_registry(location.tracking_uri)}
    assert models[f"models:/{location.name}/2"].project is not None


def test_a_moved_workspace_finds_a_version_without_a_run(workspace, version, client, tmp_path):
    client.create_model_version(version.name, Path(version.source).as_uri())
    copy = shutil.copytree(workspace, tmp_path / "%2F #copy")
    found = version_by_number(connect(tracking_uri(copy)), version.name, "2")
    assert folder_of(found) == copy / Path(version.source).relative_to(workspace)


@pytest.mark.parametrize(
    ("source", "folder"),
    [("runs:/7f/package", "7f/package"), ("runs:/7f/best", "m-7f"), ("models:/m-7f", "m-7f")],
)
def test_the_operator_follows_a_reference_to_the_tracking_server(source, folder):
    model = {"info": {"artifact_uri": "s3://models/m-7f", "source_run_id": "7f"}}
    pages = {
        None: {"models": [{"info": {"source_run_id": "other"}}], "next_page_token": "2"},
        "2": {"models": [model]},
    }
    responses = {
        (5000, "model-versions/get-download-uri"): {"artifact_uri": source},
        (5001, "runs/get"): {
            "run": {"info": {"artifact_uri": "s3://models/7f", "experiment_id": "1"}}
        },
        (5001, "logged-models/m-7f"): {"model": model},
    }

    def respond(request):
        if request.method == "POST":
            query = json.loads(request.content)
            if "best" not in query["filter"]:
                return httpx.Response(404, text="MLflow 2 has no such path")
            return httpx.Response(200, json=pages[query.get("page_token")])
        found = responses.get((request.url.port, request.url.path.split("mlflow/")[1]))
        absent = {"error_code": "RESOURCE_DOES_NOT_EXIST"}
        return httpx.Response(200 if found else 404, json=found or absent)

    url, transport = "http://127.0.0.1:5000", httpx.MockTransport(respond)
    registry = MlflowRegistry(url, transport, "http://127.0.0.1:5001")
    assert registry.get_source("trips", "1") == f"s3://models/{folder}"
    with pytest.raises(RegistryRefusedError, match="SLUICE_MLFLOW_TRACKING_URL"):
        MlflowRegistry(url, transport).get_source("trips", "1")


@pytest.mark.slow
def test_a_logged_model_is_found_beyond_the_first_page(workspace, tmp_path):
    uri = sqlite_uri(shutil.copyfile(workspace / "mlflow.db", tmp_path / "registry.db"))
    with _use_registry(uri), mlflow_in_process(tmp_path) as mlflow:  # the server sets the URIs
        client = mlflow.client
        experiment = client.create_experiment("trips", str(tmp_path))
        run = client.create_run(experiment).info.run_id
        logged = client.create_logged_model(experiment, "best", source_run_id=run)
        for _ in range(101):
            client.create_logged_model(experiment, "best")
        mlflow.register(f"runs:/{run}/best")
        assert version_by_number(client, "churn", "1").source == logged.artifact_location
        assert mlflow.open_registry().get_source("churn", "1") == logged.artifact_location


DAMAGES = {
    "changed": lambda folder: (folder / "model.pkl").write_bytes(b"other"),
    "added": lambda folder: (folder / "sitecustomize.py").write_text("print()"),
    "manifest": lambda folder: (folder / "manifest.json").write_text("{"),
    "removed": shutil.rmtree,
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_the_command_in_the_error_repairs_a_package(location, version, tmp_path, damage):
    model, uri = f"models:/{version.name}/1", location.tracking_uri
    DAMAGES[damage](folder_of(version))
    with pytest.raises(PackageError) as refused:
        open_digest(model, uri)
    command = str(refused.value).split("`")[1]
    with pytest.raises(ModelNotFoundError, match=re.escape(command)):
        build_resolver(uri)(Revision(name="trips-a", uri=model))
    done = sluice(tmp_path, *shlex.split(command)[1:])
    assert done.returncode == 0, done.stderr
    assert open_digest(model, uri) == version.digest


def test_registering_again_repairs_a_package(workspace, location, version):
    DAMAGES["changed"](folder_of(version))
    assert register(workspace / "outputs" / "package", location) == version
    assert verify(version.source).difference is None


def test_a_repair_without_an_intact_copy_needs_a_backup(workspace, location, version, tmp_path):
    DAMAGES["changed"](folder_of(version))
    words = ("package", "repair", f"models:/{version.name}/1", "--registry", location.tracking_uri)
    assert "NoIntactCopy" in sluice(tmp_path, *words).stderr
    done = sluice(tmp_path, *words, "--from", workspace / "outputs", "-o", "json")
    assert (Path(json.loads(done.stdout)["damaged"]) / "model.pkl").read_bytes() == b"other"
    assert verify(version.source).difference is None


def test_the_comparison_names_the_command_that_repairs_the_champion(location, version, client):
    client.set_registered_model_alias(version.name, "champion", "1")
    DAMAGES["changed"](folder_of(version))
    champion = _find_champion(champion_reference(location.tracking_uri, version.name), ".")
    found = compare_with_champion(champion, Champion(metric="accuracy"), None, 0)
    assert f"`sluice package repair models:/{version.name}/1`" in found.reason


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with object_store(tmp_path_factory.mktemp("store")) as running:
        (running.root / "models").mkdir()
        yield running


@pytest.fixture
def stored(workspace, location, store, monkeypatch):
    """A version in the object store, and the folder that has its objects."""
    for name in CHECKSUMS:
        monkeypatch.setenv(name, "when_required")
    for name, value in {**store.environment, "AWS_EC2_METADATA_DISABLED": "true"}.items():
        monkeypatch.setenv(name, value)
    made = register(workspace / "outputs" / "package", replace(location, artifacts="s3://models"))
    return made, store.root / made.source.removeprefix("s3://")


def read_files(folder: Path) -> dict[Path, tuple[bytes, int]]:
    files = filter(Path.is_file, folder.rglob("*"))
    return {file: (file.read_bytes(), file.stat().st_mtime_ns) for file in files}


@pytest.mark.slow
@pytest.mark.parametrize("damage", DAMAGES)
def test_a_repair_in_a_store_keeps_every_file(workspace, location, stored, damage):
    version, folder = stored
    DAMAGES[damage](folder)
    before = read_files(folder)
    assert register(workspace / "outputs" / "package", location) == version
    assert verify(folder) == verify(workspace / "outputs" / "package")
    after = read_files(folder)
    changed = [
        content for file, (content, time) in before.items() if after.get(file) != (content, time)
    ]
    kept = [file.read_bytes() for file in folder.parent.glob("package.damaged-*/*")]
    assert kept == changed
    assert len(kept) == (damage != "removed")


@pytest.mark.slow
def test_training_that_may_not_repair_names_the_command(workspace, location, stored, monkeypatch):
    DAMAGES["removed"](stored[1])

    def refuse(*_, **__):
        raise PermissionError

    monkeypatch.setattr(
        "mlflow.store.artifact.s3_artifact_repo.S3ArtifactRepository._upload_file", refuse
    )
    with pytest.raises(RegistrationError, match="run `sluice package repair models:/"):
        register(workspace / "outputs" / "package", location)


@pytest.mark.slow
def test_a_store_that_cannot_be_read_is_not_changed(workspace, location, stored, monkeypatch):
    version, folder = stored
    before = read_files(folder.parent)

    def fail(*_):
        raise TimeoutError

    monkeypatch.setattr(
        "mlflow.store.artifact.s3_artifact_repo.S3ArtifactRepository._download_file", fail
    )
    with pytest.raises(RegistrationError, match="cannot download"):
        repair_version(version, location.tracking_uri, [workspace / "outputs" / "package"])
    assert register(workspace / "outputs" / "package", location) == version
    assert read_files(folder.parent) == before


@pytest.mark.slow
def test_a_repair_does_not_replace_another_version(workspace, location, stored, client):
    version, folder = stored
    DAMAGES["changed"](folder)
    tags = {"sluice.digest": finish_package(folder)}
    client.create_model_version(version.name, version.source, tags=tags)
    before = read_files(folder.parent)
    for source in (version.source, version.source.removesuffix("/package"), str(folder.parent)):
        with pytest.raises(RegistrationError) as refused:
            repair_version(
                replace(version, source=source),
                location.tracking_uri,
                [workspace / "outputs" / "package"],
            )
        assert refused.value.code == "SharedLocation"
    assert read_files(folder.parent) == before


@pytest.mark.slow
def test_runs_and_versions_can_be_in_different_stores(workspace, location, tmp_path, monkeypatch):
    models = sqlite_uri(shutil.copyfile(workspace / "mlflow.db", tmp_path / "models.db"))
    monkeypatch.setenv("MLFLOW_TRACKING_URI", location.tracking_uri)
    monkeypatch.setenv("MLFLOW_REGISTRY_URI", models)
    made = register(workspace / "outputs" / "package", replace(location, tracking_uri=""))
    connect("").create_model_version(made.name, f"runs:/{made.run}/package")
    assert open_digest(f"models:/{made.name}/2", models) == made.digest
    assert version_by_number(connect(location.tracking_uri), made.name, "1") is None
    assert connect(location.tracking_uri).get_run(made.run)


@pytest.fixture
def catalog(workspace):
    """A stand-in for the open source Unity Catalog, with one version of `main.fleet.trips`."""
    model = {"catalog_name": "main", "schema_name": "fleet"}
    stored = model | {
        "model_name": "trips",
        "version": 1,
        "status": "READY",
        "source": "runs:/gone/model",
        "storage_location": (workspace / "outputs" / "package").as_uri(),
    }
    responses = {
        "main.fleet.trips": model | {"name": "trips"},
        "main.fleet.trips/versions/1": stored,
    }

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            found = responses.get(self.path.partition("?")[0].rpartition("/models/")[2])
            body = json.dumps(found or {"error_code": "NOT_FOUND"}).encode()
            self.send_response(200 if found else 404)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"uc:http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_version_is_read_from_unity_catalog(workspace, catalog, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    digest, model = verify(workspace / "outputs" / "package").digest, "models:/main.fleet.trips/1"
    assert open_digest(model, catalog) == digest
    assert verify(download_model(model, catalog, tmp_path / "download")[0]).digest == digest
    assert [path.name for path in tmp_path.iterdir()] == ["download"]
    assert {"MLFLOW_TRACKING_URI", "MLFLOW_REGISTRY_URI"}.isdisjoint(os.environ)


def test_unity_catalog_is_refused_for_aliases_and_registration(workspace, location, catalog):
    with pytest.raises(RegistrationError) as alias:
        open_digest("models:/main.fleet.trips@champion", catalog)
    with pytest.raises(RegistrationError) as writing:
        register(workspace / "outputs" / "package", replace(location, tracking_uri=catalog))
    assert {alias.value.code, writing.value.code} == {"UnsupportedRegistry"}


def test_a_databricks_catalog_uses_the_tracking_server_of_its_profile():
    assert find_addresses("databricks-uc://sales").tracking == "databricks://sales"
