"""`sluice features` and its Python API, from a project file to the local store."""

import json
import shutil
from datetime import UTC, datetime, timedelta
from itertools import islice
from types import SimpleNamespace

import pyarrow.parquet as pq
import pytest
import sluice as api
from sluice.services.features import catalog
from sluice.services.features.filling import FillRequest, fill_repeatedly
from sluice.services.features.inventory import Scope
from sluice.services.installation.target import Target
from sluice.services.server.views import fill_on_resolve, refill_regularly, refill_views
from sluice_components.project.load import load_project
from sluice_components.workspace import record_project_folder
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.audit.folder import EventFolder
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import Home
from support.cli.command_line import complete, sluice
from support.data.people import ERASED, write_people
from support.eventually import eventually
from support.features.projects import PROJECT, build_deployment, write_package, write_project
from support.ledger.rows import served

NOON = "2024-01-02T12:00:00Z"


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.chdir(write_project(tmp_path / "shop"))
    return tmp_path / "shop"


def run(folder, *words):
    done = sluice(folder, "features", *words, "-o", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def fail(folder, *words):
    done = sluice(folder, "features", *words)
    assert done.returncode, done.stdout
    return done.stderr


def deploy(folder, stable, **status):
    home = Home(root=folder / ".sluice")
    home.create()
    body = build_deployment("default", str(stable))
    stored = home.objects.put(MODEL_DEPLOYMENT, body)
    home.objects.replace_status(MODEL_DEPLOYMENT, stored | {"status": body["status"] | status})


@pytest.mark.slow
def test_slow_listing_does_not_make_a_view_stale(shop, monkeypatch):
    run(shop, "fill", "--at", NOON)
    clock = [int(datetime.fromisoformat(NOON).timestamp()) * 10**6]
    take_inventory = catalog.take_inventory

    def take_a_year(*arguments):
        clock[0] += timedelta(days=365) // timedelta(microseconds=1)
        return take_inventory(*arguments)

    monkeypatch.setattr(catalog, "read_clock", lambda: clock[0])
    monkeypatch.setattr(catalog, "take_inventory", take_a_year)
    assert [view.state for view in api.Client().features()] == ["ok", "ok"]


@pytest.mark.slow
def test_views_are_listed_filled_and_read(shop):
    assert [(one["name"], one["state"]) for one in run(shop)] == [
        ("profile", "missing"),
        ("spending", "missing"),
    ]
    assert not (shop / ".sluice").exists()

    done = sluice(shop, "features", "fill", "--at", NOON)
    assert f"as of {NOON}: 2 keys from 3 rows" in done.stdout
    (row,) = (line for line in sluice(shop, "features").stdout.splitlines() if "spending" in line)
    assert row.split()[2:4] == ["payments-team", "stale"]
    assert row.split()[-4:] == ["2024-01-02T10:00:00Z", "2", "0", "sluice.yaml"]

    profile, spending = run(shop, "get", "customer=1", "--at", NOON)
    assert (profile["values"], spending["values"]) == ({"plan": "gold"}, {"spent_7d": 15.0})
    assert "plan  (missing)" in sluice(shop, "features", "get", "customer=1").stdout
    assert "unknown entity" in sluice(shop, "features", "get", "customer_id=9").stdout
    assert complete(shop, "features fill s") == ["spending"]
    assert "--store [NewerCopyExists]" in fail(shop, "fill", "spending", "--at", "2024-01-01")
    assert [one["state"] for one in run(shop, "fill", "spending")] == ["ok"]


@pytest.mark.slow
def test_a_fresh_copy_of_expired_events_is_reported(shop):
    run(shop, "fill", "spending", "--at", NOON)
    assert sluice(shop, "features", "get", "customer=1", "--at", NOON).stderr == ""
    run(shop, "fill", "spending")
    for words in ((), ("get", "customer=1")):
        assert "spending: its newest event is from 2024" in sluice(shop, "features", *words).stderr


@pytest.mark.integration
def test_a_deployed_model_keeps_its_views_after_the_project_changes(shop, tmp_path):
    before = write_package(tmp_path / "before", load_project(shop / "sluice.yaml"))
    (shop / "sluice.yaml").write_text(PROJECT.replace("over: 7d", "over: 3d"))
    deploy(shop, stable=before)
    users = [one["used_by"] for one in run(shop, "fill", "spending")]
    assert users == [["sluice.yaml"], ["fraud (stable)"]]

    # a package has only relative paths, which start where the previous fill's did
    elsewhere = ("--home", shop / ".sluice")
    assert run(tmp_path, "fill", "spending", *elsewhere)[0]["owner"] is None
    assert run(tmp_path, "prune", *elsewhere) == []
    assert len(run(tmp_path, "prune", "--unused-for", "0s", "--dry-run", *elsewhere)) == 1
    assert run(shop, "prune", "--unused-for", "0s") == []

    deploy(shop, stable=tmp_path / "gone")
    assert "nothing was deleted" in fail(shop, "prune", "--unused-for", "0s")
    assert "fraud (stable): " in fail(shop, "fill", "spending")
    (shop / "sluice.yaml").write_text(PROJECT)
    deploy(shop, stable=before)
    assert "Deleted spending" in sluice(shop, "features", "prune", "--unused-for", "0s").stdout
    assert [one["used_by"] for one in run(shop)] == [["sluice.yaml", "fraud (stable)"]] * 2


@pytest.mark.slow
def test_another_project_cannot_overwrite_a_view_with_its_own_file(shop, tmp_path):
    other, store = write_project(tmp_path / "other"), f"--store=sqlite:///{tmp_path}/shared.db"
    run(shop, "fill", "profile", store)
    assert f"from the source {shop}/profiles.csv" in fail(other, "fill", "profile", store)
    (moved,) = run(other, "fill", "profile", "--replace-source", store)
    assert moved["source"] == f"{other}/profiles.csv"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("transfer", "home"), [(shutil.copytree, ".sluice"), (shutil.move, "../shared")]
)
@pytest.mark.parametrize("of_model", [False, True])
def test_a_moved_or_copied_project_fills_from_its_files(shop, tmp_path, transfer, home, of_model):
    package = write_package(tmp_path / "package", load_project(shop / "sluice.yaml"))
    words = ["fill", "profile", "--home", home, *["--model", package] * of_model]
    run(shop, *words)
    transfer(shop, new := tmp_path / "new")
    assert run(new, *words)[0]["source"] == f"{new}/profiles.csv"


@pytest.mark.slow
def test_a_starting_server_records_that_its_project_was_copied(shop, tmp_path):
    package = write_package(tmp_path / "package", load_project(shop / "sluice.yaml"))
    record_project_folder(shop / "build/sluice", "", shop)
    run(shop, "fill", "profile")
    shutil.copytree(shop, new := tmp_path / "new")
    url = f"sqlite:///{new}/.sluice/features.db"
    fill_on_resolve(lambda _: package, url, new / "build/sluice")(SimpleNamespace(digest=""))
    assert [one["source"] for one in run(new)] == [f"{new}/profiles.csv", f"{new}/payments.csv"]


@pytest.mark.slow
def test_local_mode_fills_old_copies_again_except_a_replay(shop, tmp_path, monkeypatch):
    deploy(shop, write_package(tmp_path / "package", load_project(shop / "sluice.yaml")))
    client = api.Client()
    client.fill_features("spending")
    client.fill_features("profile", at=NOON)
    with (shop / "payments.csv").open("a") as file:
        file.write("3,2024-01-02T11:00:00,1\n")

    def read():
        return [(view.keys, view.state) for view in client.features()]

    refill_views(shop / ".sluice", shop / "build/sluice")
    assert read() == [(1, "stale"), (2, "ok")]
    monkeypatch.setattr("sluice.services.server.views.REFILL_SECONDS", 0)
    with refill_regularly(shop / ".sluice", shop / "build/sluice"):
        eventually(lambda: read() == [(1, "stale"), (3, "ok")], within=30)


@pytest.mark.slow
def test_events_from_the_future_are_reported_by_the_fill_and_the_list(shop):
    with (shop / "payments.csv").open("a") as file:
        file.write(f"1,{datetime.now(UTC) + timedelta(hours=12):%Y-%m-%dT%H:%M:%S},1\n")
    (view,) = run(shop, "fill", "spending", "--at", "2024-01-02")
    assert "left out 1 event up to 12 hours in the future" in view["warnings"][0]
    assert "`timezone: Asia/Tokyo`" in sluice(shop, "features", "fill", "spending").stderr
    assert [(one["state"], one["future_events"]) for one in run(shop)][1] == ("incomplete", 1)


@pytest.mark.slow
def test_a_refused_fill_is_listed_until_it_is_confirmed(shop):
    rows = (file := shop / "payments.csv").read_text()
    file.write_text(rows + "1,2024-01-01T09:00:00,10\n" * 20)
    run(shop, "fill", "spending")
    file.write_text(rows)
    with pytest.raises(api.InvalidInputError, match=r"\['spending'\], allow_shrink=True"):
        api.Client().fill_features("spending")
    listed = sluice(shop, "features").stdout
    assert " refused " in listed.partition("view spending:")[0]
    assert "`sluice features fill spending --allow-shrink`" in listed
    assert run(shop, "fill", "spending", "--allow-shrink")[0]["state"] == "ok"


def test_a_broken_source_fails_only_its_view_and_quotes_no_personal_value(shop):
    with (shop / "payments.csv").open("a") as file:
        file.write("lovelace,2024-01-02T10:00:00,1\n")
    message = fail(shop, "fill")
    assert ("view 'spending' (payments.csv)" in message, "lovelace" in message) == (True, False)
    assert [one["state"] for one in run(shop)] == ["ok", "missing"]


@pytest.mark.integration
def test_a_repeated_fill_survives_a_failure_and_reports_late_events(shop, capsys):
    file, waits = shop / "payments.csv", []
    rows = file.read_text()
    changes = [file.unlink, lambda: file.write_text(rows + "3,2024-01-01T00:00:00,1\n")]

    def sleep(seconds):
        waits.append(seconds)
        changes.pop(0)()

    scope = Scope(target=Target(is_home_given=True))
    fills = islice(fill_repeatedly(scope, FillRequest(names=["spending"]), "1h", sleep), 2)
    assert [(one.keys, one.late_events) for one in fills] == [(2, 0), (3, 1)]
    assert all(0 < wait <= 3600 for wait in waits)
    failure, late = capsys.readouterr().err.splitlines()
    assert ("view spending: " in failure, "set `known_at`" in late) == (True, True)


@pytest.mark.slow
def test_forget_also_deletes_the_logged_rows_of_the_entity(shop):
    run(shop, "fill")
    with SqliteLedger(shop / ".sluice" / "ledger.db") as ledger:
        ledger.append_served(served(f"r{key}", keys=[key]) for key in "12")
        run(shop, "forget", "customer=02")
        assert [one.request_id for one in ledger.read_served("churn", "churn-a", 0).rows] == ["r1"]


@pytest.mark.integration
def test_the_python_api_reads_and_erases_an_entity(shop, capsys):
    client, noon = api.Client(), datetime(2024, 1, 2, 12, tzinfo=UTC)
    with pytest.raises(api.NotFoundError, match=r"run `client.fill_features\(\)`"):
        client.get_features({"customer": 1})
    (view,) = client.fill_features("spending", at=noon)
    assert (view.as_of, view.max_lag, view.keys) == (noon, timedelta(hours=2), 2)
    (found,) = client.get_features({"customer": 2.0}, at=noon + timedelta(days=1))
    assert (found.values, "7.5" in repr(found)) == ({"spent_7d": 7.5}, False)

    assert client.forget_features("customer", 2) == {"spending": 1}
    client.fill_features(["spending"])
    assert "left out 1 of its keys" in capsys.readouterr().err
    assert not client.get_features({"customer": 2})[0].found
    assert run(shop, "forget", "customer=2", "--undo") == {"erased": False, "keys": {}}
    assert [one.keys for one in client.features()] == [None, 1]
    assert client.prune_features(unused_for=timedelta(0)) == []

    for words, expected in {
        ("forget", "custmer=2"): "the keys are: customer",
        ("forget", "customer=two"): "has the type integer",
        ("forget", "customer=2", "--undo"): "was not erased",
        ("get", "2"): "KEY=VALUE",
        ("get", "customer=2", "--view", "spend"): "did you mean spending",
        ("fill", "spend"): "did you mean spending",
        ("fill", "--at", "yesterday"): "ISO 8601",
        ("fill", "--at", "2999-01-01"): "is in the future",
        ("fill", "--every", "5"): "not a duration",
        ("fill", "--every", "5m", "--at", NOON): "cannot be combined",
        ("fill", "-f", "missing.yaml"): "missing.yaml",
        ("--home", "other", "fill"): "put the options after `fill`",
    }.items():
        assert expected in fail(shop, *words)


@pytest.mark.slow
def test_views_are_exported_to_feast(shop):
    files = run(shop, "export")
    assert files == {name: f"feature_repo/data/{name}.parquet" for name in ("spending", "profile")}
    assert api.Client().export_features() == {name: shop / path for name, path in files.items()}
    assert all((shop / path).is_file() for path in files.values())


def export_keys(folder, *words):
    files = run(folder, "export", *words)
    return sorted(set(pq.read_table(folder / files["spending"])["customer"].to_pylist()))


@pytest.mark.integration
def test_an_export_leaves_out_erased_and_forgotten_entities(shop, tmp_path):
    run(shop, "fill", "--at", NOON)
    run(shop, "forget", "customer_id=2")
    assert export_keys(shop) == [1]
    api.Client().erase(1, keys=["customer"])
    (shop / ".sluice" / "features.db").unlink()
    assert export_keys(shop) == [2]
    assert export_keys(tmp_path, "--file", shop / "sluice.yaml") == [2]

    (shop / ".sluice" / "ledger.db").write_text("no database" * 20)
    assert "cannot read the list of erased subjects" in fail(shop, "export")


@pytest.mark.slow
def test_an_export_finds_subjects_that_were_erased_before_any_fill(shop):
    Home(root=shop / ".sluice").create()
    api.Client().erase([1, "ann"])
    assert "no key is known to identify people" in sluice(shop, "features", "export").stderr
    (shop / "sluice.yaml").write_text(PROJECT + "subject: customer\n")
    assert export_keys(shop) == [2]

    (shop / "sluice.yaml").write_text(PROJECT.replace("type: integer, pers", "type: string, pers"))
    with (shop / "payments.csv").open("a") as file:
        file.write("ann,2024-01-02T10:00:00,1\n")
    assert export_keys(shop) == ["1", "2"]


def test_an_export_does_not_count_the_events_of_erased_subjects_under_other_keys(tmp_path):
    write_people(tmp_path)
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        ledger.erase_subjects([ERASED])
    done = sluice(tmp_path, "features", "export", "--home", tmp_path)
    assert "Left out 2 rows" in done.stderr
    visits = pq.read_table(tmp_path / "feature_repo/data/visits.parquet")["visits"]
    assert sum(visits.to_pylist()) == 118


@pytest.mark.slow
def test_another_source_for_a_governed_model_waits_for_approval_and_is_logged(shop, tmp_path):
    package = write_package(tmp_path / "package", load_project(shop / "sluice.yaml"))
    governance = {"riskClass": "Medium", "requirements": [{"name": "TwoPeople", "met": True}]}
    deploy(shop, package, governance=governance)
    run(shop, "fill", "profile")
    other = write_project(tmp_path / "other"), "fill", "profile", f"--home={shop}/.sluice"
    refusal = fail(*other, "--replace-source")
    listed = json.JSONDecoder().raw_decode(refusal.partition("featureSources: ")[2])[0]
    settings = {"inEffect": json.dumps({"governance.featureSources": listed})}
    deploy(shop, package, governance=governance | {"settings": settings})
    run(*other, "--replace-source")
    run(*other)
    (event,) = EventFolder(shop / ".sluice" / "audit-pending").list_events()
    assert (event.kind, event.deployment, event.data["source"]) == (
        "features",
        "fraud",
        listed[1]["source"],
    )
    run(shop, "fill", "profile", "--replace-source")
