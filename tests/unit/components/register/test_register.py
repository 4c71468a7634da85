"""Registration: which packages are accepted, which are refused, and what is recorded."""

import json
import shutil
import subprocess
import sys
from dataclasses import asdict, replace
from pathlib import Path

import pytest
import yaml
from mlflow.exceptions import MlflowException
from mlflow.utils.validation import _validate_param_name
from sluice_components.errors import AcceptanceError, RegistrationError
from sluice_components.evaluate.acceptance import check_rule
from sluice_components.project.checks import Acceptance
from sluice_components.register.mlflow_run import make_valid_keys
from sluice_components.register.stage import (
    RegistryLocation,
    champion_reference,
    register,
    register_plain,
)
from sluice_components.registry import Reference, connect, folder_of, set_champion, version_by_alias
from sluice_components.registry_address import sqlite_file
from sluice_components.row_use import summarize_rows
from sluice_components.serving_report import ServingReport
from sluice_ledger.audit import AuditEntry, AuditQuery, list_entries
from sluice_ledger.audit.folder import EventFolder
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.digest import content_paths, sha256_of_file
from sluice_package.manifest import manifest_of, verify
from support.messages import assert_message, raises
from support.models.package_making import trip_package, trip_project


@pytest.fixture(scope="module")
def trips(tmp_path_factory) -> Path:
    """A folder with a sealed package. Tests copy it before changing it."""
    folder = tmp_path_factory.mktemp("trips")
    trip_package(folder)
    return folder / "package"


@pytest.fixture(scope="module")
def store(tmp_path_factory) -> Path:
    """A new registry, created once because its tables take seconds to create."""
    folder = tmp_path_factory.mktemp("store")
    connect(f"sqlite:///{folder / 'mlflow.db'}")
    return folder


@pytest.fixture
def shelf(store, request) -> RegistryLocation:
    """A separate registry location for each test."""
    return RegistryLocation(
        tracking_uri=f"sqlite:///{store / 'mlflow.db'}",
        name=request.node.name.replace("_", "-")[:60],
        alias="challenger",
        artifacts=str(store / "artifacts" / request.node.name),
    )


def resealed(folder: Path) -> Path:
    """Rewrite the manifest to match the contents of the folder."""
    paths = {path: sha256_of_file(folder / path) for path in content_paths(folder)}
    (folder / "manifest.json").write_text(json.dumps(manifest_of(paths).model_dump()))
    return folder


def without(trips: Path, place: Path, path: str) -> Path:
    """A copy of the package that never had the file."""
    shutil.copytree(trips, place)
    (place / path).unlink()
    return resealed(place)


def run_of(shelf: RegistryLocation, run: str):
    """The MLflow run that was recorded."""
    return connect(shelf.tracking_uri).get_run(run)


@pytest.mark.slow
def test_an_accepted_package_is_registered_under_its_alias(trips, shelf):
    made = register(trips, shelf)
    found = version_by_alias(connect(shelf.tracking_uri), shelf.name, "challenger")
    assert found == made
    assert (found.version, found.digest) == ("1", verify(trips).digest)


def test_the_registered_package_equals_the_sealed_one(trips, shelf):
    folder = folder_of(register(trips, shelf))
    assert folder != trips
    assert verify(folder).difference is None
    assert verify(folder).digest == verify(trips).digest


def test_registering_again_gives_the_same_version_and_no_new_run(trips, shelf):
    assert register(trips, shelf) == register(trips, shelf)
    client = connect(shelf.tracking_uri)
    experiment = client.get_experiment_by_name(shelf.name).experiment_id
    assert len(client.search_runs([experiment])) == 1


@pytest.mark.slow
def test_another_package_is_the_next_version_and_takes_the_alias(trips, shelf, tmp_path):
    register(trips, shelf)
    trip_package(tmp_path, trip_project(seed=8))
    assert register(tmp_path / "package", shelf).version == "2"
    assert version_by_alias(connect(shelf.tracking_uri), shelf.name, "challenger").version == "2"


def test_the_run_records_code_data_parameters_and_metrics(trips, shelf):
    run = run_of(shelf, register(trips, shelf).run)
    assert run.info.status == "FINISHED"
    assert run.data.tags["sluice.code"].startswith("sha256:")
    assert run.data.tags["mlflow.source.git.commit"] == "c0ffee"
    assert {one.dataset.name for one in run.inputs.dataset_inputs} == {"training", "holdout"}
    assert run.data.params["estimator.class"] == "sklearn.linear_model.LogisticRegression"
    assert run.data.params["features.numeric"] == "distance, hour"
    assert run.data.params["acceptance.0.minimum"] == "0.6"
    assert run.data.metrics["roc_auc"] > 0.6
    assert all(run.data.params.values())
    assert all(run.data.tags.values())


def test_the_version_carries_the_digests_of_its_lineage(trips, shelf):
    version = register(trips, shelf).version
    tags = connect(shelf.tracking_uri).get_model_version(shelf.name, version).tags
    lineage = json.loads((trips / "sluice" / "lineage.json").read_text())
    assert tags["sluice.digest"] == verify(trips).digest
    assert tags["sluice.data.training"] == lineage["data"]["training"]
    assert tags["sluice.environment"] == lineage["environment"]["digest"]


def test_a_deleted_experiment_is_restored(trips, shelf):
    client = connect(shelf.tracking_uri)
    held = client.create_experiment(shelf.name, artifact_location=shelf.artifacts)
    client.delete_experiment(held)
    made = register(trips, shelf)
    assert client.get_run(made.run).info.experiment_id == held


def test_keys_are_made_valid_for_mlflow_and_stay_unique():
    typed = [
        "price (EUR)",
        "price [EUR]",
        "50 %",
        "km/h",
        "a//b",
        "..",
        "größe",
        "x" * 300,
        "x" * 400,
    ]
    keys = make_valid_keys(typed)
    assert keys[:5] == ["price _EUR_", "price _EUR__2", "50 _", "km/h", "a__b"]
    assert len(set(keys)) == len(typed)
    for key in keys:
        _validate_param_name(key)
        assert len(key) <= 200


def test_the_report_is_stored_with_the_run(trips, shelf, tmp_path):
    (tmp_path / "report").write_text("<p>very good</p>")
    plain = {
        "tracking_uri": shelf.tracking_uri,
        "name": shelf.name,
        "alias": shelf.alias,
        "artifacts": shelf.artifacts,
    }
    made = register_plain(str(trips), plain, str(tmp_path / "report"))
    files = connect(shelf.tracking_uri).list_artifacts(made["run"])
    assert {file.path for file in files} == {"evaluation.html", "package"}


def test_a_run_that_reuses_a_version_moves_the_alias_and_names_the_newest(trips, shelf, tmp_path):
    first, client = register(trips, shelf), connect(shelf.tracking_uri)
    client.create_model_version(shelf.name, first.source)
    client.set_registered_model_alias(shelf.name, shelf.alias, "2")
    (report := tmp_path / "report").write_text("")
    made = register_plain(str(trips), asdict(shelf), str(report))
    assert (made["version"], made["newest"]) == ("1", "2")
    assert version_by_alias(client, shelf.name, shelf.alias) == first


def test_a_slow_run_leaves_the_alias_on_a_later_version(trips, shelf, monkeypatch):
    def register_another(client, _package, _location, version):
        client.create_model_version(shelf.name, version.source)
        client.set_registered_model_alias(shelf.name, shelf.alias, "2")

    monkeypatch.setattr("sluice_components.register.stage._record", register_another)
    assert register(trips, shelf).version == "1"
    assert version_by_alias(connect(shelf.tracking_uri), shelf.name, shelf.alias).version == "2"


def test_a_package_below_a_folder_with_odd_characters_is_found_again(trips, shelf, tmp_path):
    odd = replace(shelf, artifacts=str(tmp_path / "50% of #1 ü"))
    assert verify(folder_of(register(trips, odd))).difference is None


def test_a_package_without_a_signature_is_refused(trips, shelf, tmp_path):
    shutil.copytree(trips, tmp_path / "package")
    described = yaml.safe_load((trips / "MLmodel").read_text())
    del described["signature"]
    (tmp_path / "package" / "MLmodel").write_text(yaml.safe_dump(described))
    with raises(RegistrationError, "MissingSignature", "MLmodel"):
        register(resealed(tmp_path / "package"), shelf)


def test_a_package_whose_description_repeats_a_key_is_refused(trips, shelf, tmp_path):
    shutil.copytree(trips, tmp_path / "package")
    text = (trips / "MLmodel").read_text()
    (tmp_path / "package" / "MLmodel").write_text(f"signature: null\n{text}")
    with raises(RegistrationError, "InvalidYaml", "MLmodel", "'signature'"):
        register(resealed(tmp_path / "package"), shelf)


def test_a_package_without_a_profile_is_refused(trips, shelf, tmp_path):
    bare = without(trips, tmp_path / "package", "sluice/profile.json")
    with raises(RegistrationError, "MissingPackageFile", "sluice/profile.json"):
        register(bare, shelf)


def test_a_package_without_a_card_is_refused(trips, shelf, tmp_path):
    bare = without(trips, tmp_path / "package", "sluice/card.md")
    with raises(RegistrationError, "MissingPackageFile", "sluice/card.md"):
        register(bare, shelf)


def test_a_package_without_metrics_is_refused(trips, shelf, tmp_path):
    bare = without(trips, tmp_path / "package", "sluice/metrics.json")
    with raises(RegistrationError, "MissingPackageFile", "sluice/metrics.json"):
        register(bare, shelf)


@pytest.mark.slow
def test_a_failed_rule_refuses_the_package_and_records_a_failed_run(shelf, tmp_path):
    strict = trip_project(acceptance=[{"metric": "brier", "maximum": 0.01}])
    trip_package(tmp_path, strict)
    with raises(
        AcceptanceError,
        "AcceptanceFailed",
        "brier <= 0.01",
        mask=[r"0\.(?!01\b)\d+"],
    ):
        register(tmp_path / "package", shelf)
    client = connect(shelf.tracking_uri)
    experiment = client.get_experiment_by_name(shelf.name).experiment_id
    (run,) = client.search_runs([experiment])
    assert (run.info.status, run.data.tags["sluice.accepted"]) == ("FAILED", "false")
    assert client.search_model_versions(f"name='{shelf.name}'") == []
    (entry,) = read_log(shelf, tmp_path / "ledger.db", verify(tmp_path / "package").digest)
    assert (entry.kind, entry.data["accepted"]) == ("training", False)


def read_log(shelf: RegistryLocation, file: Path, digest: str) -> list[AuditEntry]:
    """Deliver the workspace's events to a new ledger, and return those of one package."""
    with SqliteLedger(file) as ledger:
        folder = EventFolder(sqlite_file(shelf.tracking_uri).parent / "audit", keep=True)
        assert folder.deliver(ledger) == []
        entries = list_entries(ledger, AuditQuery(digest=digest))
        return [one for one in entries if shelf.name in json.dumps(one.data)]


def test_training_and_registration_are_recorded_once_with_the_trainer(trips, shelf, tmp_path):
    for _ in range(2):
        version = register(trips, replace(shelf, trainer="author@example.com"))
    entries = read_log(shelf, tmp_path / "ledger.db", version.digest)
    assert [one.kind for one in entries] == ["training", "registration"]
    lineage = json.loads((trips / "sluice" / "lineage.json").read_text())
    for one in entries:
        assert (one.actor, one.data["run"]) == ("author@example.com", version.run)
        assert one.data["data"]["raw"] == lineage["data"]["raw"]
        assert one.data["code"] == lineage["code"]["digest"]


@pytest.mark.slow
def test_a_run_that_cannot_reach_the_log_is_recorded_by_the_next_run(
    trips, shelf, tmp_path, monkeypatch
):
    file = tmp_path / "ledger.db"
    file.write_text("not a database, so the ledger is unavailable")
    monkeypatch.setenv("SLUICE_LEDGER_URL", f"sqlite:///{file}")
    register(trips, replace(shelf, trainer="first"))
    file.unlink()
    with SqliteLedger(file) as ledger:
        register(trips, replace(shelf, name=f"{shelf.name}-2", trainer="second"))
        actors = [one.actor for one in list_entries(ledger, AuditQuery())]
    assert actors == ["second", "second", "first", "first"]
    assert "sluice.audit" not in connect(shelf.tracking_uri).get_model_version(shelf.name, "1").tags


@pytest.mark.slow
@pytest.mark.parametrize("limit", [5000, 100], ids=["whole", "too-long-for-a-tag"])
def test_a_refusal_that_cannot_reach_the_log_is_recorded_by_the_next_run(
    trips, shelf, tmp_path, monkeypatch, limit
):
    file = tmp_path / "ledger.db"
    file.write_text("not a database, so the ledger is unavailable")
    monkeypatch.setenv("SLUICE_LEDGER_URL", f"sqlite:///{file}")
    monkeypatch.setattr("sluice_components.register.audit._MAX_RUN_TAG", limit)
    with pytest.raises(AcceptanceError):
        register(trips, replace(shelf, trainer="first"), None, measured(trips, 12))
    file.unlink()
    with SqliteLedger(file) as ledger:
        version = register(trips, replace(shelf, trainer="second"))
        *_, refusal = list_entries(ledger, AuditQuery())
    assert (refusal.actor, refusal.data["accepted"]) == ("first", False)
    assert bool(refusal.data["metrics"]) == (limit == 5000)
    client = connect(shelf.tracking_uri)
    runs = client.search_runs([client.get_run(version.run).info.experiment_id])
    assert not any("sluice.audit" in run.data.tags for run in runs)


def test_a_modified_package_is_refused_with_the_file_name(trips, shelf, tmp_path):
    shutil.copytree(trips, tmp_path / "package")
    with (tmp_path / "package" / "model.pkl").open("ab") as file:
        file.write(b"!")
    with raises(RegistrationError, "ContentMismatch", "model.pkl", mask=[r"\b[0-9a-f]{12}\b"]):
        register(tmp_path / "package", shelf)


def test_a_folder_that_is_not_a_package_is_refused(shelf, tmp_path):
    with raises(RegistrationError, "NotAPackage"):
        register(tmp_path, shelf)


def test_there_is_no_champion_until_one_is_set(trips, shelf):
    assert champion_reference(shelf.tracking_uri, "never-heard-of") == ""
    register(trips, shelf)
    assert champion_reference(shelf.tracking_uri, shelf.name) == ""


def test_the_version_set_as_champion_is_returned(trips, shelf):
    made = register(trips, shelf)
    set_champion(shelf.tracking_uri, shelf.name, made.version)
    handed_on = Reference.parse(champion_reference(shelf.tracking_uri, shelf.name))
    assert (handed_on.source, handed_on.digest) == (made.source, made.digest)


@pytest.mark.parametrize("is_champion", [False, True])
def test_a_local_registry_is_checked_for_a_known_package_without_mlflow(trips, shelf, is_champion):
    made = register(trips, shelf)
    if is_champion:
        set_champion(shelf.tracking_uri, shelf.name, made.version)
    program = f"""
import sys; sys.modules["mlflow"] = None
from sluice_components.register.stage import champion_reference, register_plain
print(bool(champion_reference({shelf.tracking_uri!r}, {shelf.name!r})))
print(register_plain({str(trips)!r}, {asdict(shelf)!r}, "")["source"])
"""
    shown = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert shown.splitlines() == [str(is_champion), made.source]


def test_a_file_that_is_not_a_registry_is_reported_immediately(tmp_path):
    (tmp_path / "mlflow.db").write_text("my notes, and more of them than a header is long")
    with raises(RegistrationError, "InvalidRegistry", "mlflow.db", "file is not a database"):
        connect(f"sqlite:///{tmp_path / 'mlflow.db'}")


def test_an_unusable_registry_location_is_reported_immediately(tmp_path):
    (tmp_path / "occupied").write_text("a file, not a folder")
    with raises(RegistrationError, "InvalidRegistry", "occupied"):
        connect(f"sqlite:///{tmp_path / 'occupied' / 'mlflow.db'}")


def test_a_new_registry_leaves_no_temporary_files(store):
    assert [path.name for path in store.glob("*.db*")] == ["mlflow.db"]
    assert not list(store.glob(".making-*"))


def test_a_run_whose_logging_is_refused_ends_as_failed(trips, shelf, monkeypatch):
    monkeypatch.setattr("sluice_components.register.mlflow_run.ACCEPTED_TAG", "not (valid)")
    with pytest.raises(MlflowException, match="valid"):
        register(trips, shelf)
    client = connect(shelf.tracking_uri)
    runs = client.search_runs([client.get_experiment_by_name(shelf.name).experiment_id])
    assert [run.info.status for run in runs] == ["FAILED"]


@pytest.mark.parametrize(
    "case",
    [
        ("champion", "sluice/lineage.json", "1"),
        ("tried", "sluice/lineage.json", "1"),
        ("none", "sluice/lineage.json", "2"),
        ("champion", "model.pkl", "2"),
    ],
)
def test_a_deployed_model_keeps_its_version_at_another_commit(trips, shelf, tmp_path, case):
    use, path, version = case
    shelf = replace(shelf, name=f"{use}-{version}", artifacts=str(tmp_path / "artifacts"))
    register(trips, shelf)
    if use == "champion":
        set_champion(shelf.tracking_uri, shelf.name, "1")
    if use == "tried":
        client = connect(shelf.tracking_uri)
        client.set_model_version_tag(shelf.name, "1", "sluice.rollout.outcome", "RolledBack")
    again = shutil.copytree(trips, tmp_path / "again")
    (again / path).write_bytes((trips / path).read_bytes().replace(b"c0ffee", b"decade") + b" ")
    assert register(resealed(again), shelf).version == version


def test_the_champion_keeps_its_version_when_the_history_names_it(trips, shelf, tmp_path):
    for recipe in ("none", "own"):
        folder = shutil.copytree(trips, tmp_path / recipe)
        (folder / "sluice/history.json").write_text(json.dumps({"champion_recipe": recipe}))
        assert register(resealed(folder), shelf).version == "1"
        set_champion(shelf.tracking_uri, shelf.name, "1")


def test_the_row_summary_counts_reviewed_rows_separately_and_omits_reviewers():
    reviewed = {"by": {"ann": 7, "bob": 3}, "left_out": {"held out": 2}}
    said = summarize_rows({"training_rows": 1010, "holdout_rows": 200, "reviewed": reviewed})
    assert {"ann", "bob"}.isdisjoint(said.replace(",", " ").split())
    assert_message(said, "1,000", 200, 10, 2)


def measured(folder: Path, milliseconds: float) -> ServingReport:
    metrics = {"latency_p99_ms": milliseconds}
    found = check_rule(Acceptance(metric="latency_p99_ms", maximum=10), metrics)
    digest = verify(folder).digest
    return ServingReport(digest=digest, load="", engine="onnx", metrics=metrics, acceptance=[found])


@pytest.mark.slow
def test_each_serving_test_of_a_known_package_is_recorded_and_evaluated_again(trips, shelf):
    client, first = connect(shelf.tracking_uri), register(trips, shelf, None, measured(trips, 3))
    assert register(trips, shelf, None, measured(trips, 4)) == first
    with raises(AcceptanceError, "ServingTestFailed", "latency_p99_ms <= 10", 12):
        register(trips, replace(shelf, alias="other"), None, measured(trips, 12))

    assert version_by_alias(client, shelf.name, "other") is None
    assert [one.value for one in client.get_metric_history(first.run, "latency_p99_ms")] == [3, 4]
    experiment = client.get_experiment_by_name(shelf.name).experiment_id
    (refused,) = client.search_runs([experiment], "tags.`sluice.accepted` = 'false'")
    assert (refused.info.status, refused.data.metrics["latency_p99_ms"]) == ("FAILED", 12)
    client.delete_run(first.run)
    assert register(trips, shelf, None, measured(trips, 5)) == first


def test_a_package_that_requires_a_serving_test_needs_its_own_report(trips, shelf, tmp_path):
    trip_package(tmp_path, trip_project(serving_test={}))
    for report in (None, measured(trips, 3)):
        with raises(RegistrationError, "MissingServingTest", "serving_test"):
            register(tmp_path / "package", shelf, None, report)
