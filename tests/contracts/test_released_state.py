"""All that 0.4.0 (commit 093ff8c80) and 0.5.0 stored opens whole, and work continues from it.

`tools/record_state.py` wrote the archives. Never record one again to make these tests pass.
"""

import json
import shutil
import sqlite3
from contextlib import closing
from datetime import datetime
from pathlib import Path

import duckdb
import numpy as np
import pytest
from sluice import Submission
from sluice.services.history.audit_links import verify_attempt
from sluice.services.installation.home import open_home
from sluice.services.installation.target import Target
from sluice_core.phase import Phase
from sluice_core.rules_version import CURRENT_RULES
from sluice_core.types import ActionVerb
from sluice_ledger.audit.log_file import export_pages
from sluice_ledger.audit.verify import verify_log
from sluice_ledger.batch import digest_user
from sluice_ledger.postgres.store import PostgresLedger
from sluice_operator.local_mode.migration import migrate
from sluice_operator.rollout.replay import status_to_json
from sluice_package.environment.requirements import Requirements
from sluice_package.environment.store import STORE_VARIABLE, read_interpreters
from sluice_package.errors import PackageError
from sluice_package.package import ModelPackage
from sluice_package.predictor import Predictor
from sluice_package.self_check import run_check
from support import stored_state
from support.cli.backup_site import BUCKET, database_server, new_site
from support.cli.command_line import sluice
from support.data.archives import extract_archive
from support.ledger.rows import answered, truth
from support.local.simulated import HEALTHY, NAME, uri
from support.stored_state import LabelledLaptop, list_losses, open_sqlite, read_ledger

pytestmark = pytest.mark.slow


@pytest.fixture(params=["093ff8c80", "0.5.0"])
def release(request):
    return request.param


@pytest.fixture
def expected(tmp_path, release):
    """Extract the archive, and return what the release read from each of its folders."""
    extract_archive(Path(__file__).with_name("earlier") / f"state-{release}.tar.xz", tmp_path)
    return json.loads((tmp_path / "expected.json").read_text())


def upgrade(folder, saved):
    laptop = LabelledLaptop(home=open_home(folder))
    stored = json.loads(saved["status"])
    assert list(list_losses(stored, json.loads(status_to_json(laptop.status)))) == []
    laptop.world.now = datetime.fromisoformat(saved["now"])
    laptop.world.behaviours |= {uri(version): HEALTHY for version in "123"}
    return laptop.run(6)


def check_record(laptop, attempt):
    record = verify_attempt(Target(home=laptop.home.root), NAME, attempt)
    assert list(record.mismatched) == []
    return record


def test_a_shadow_keeps_its_evidence_and_its_record_continues(
    tmp_path, release, expected, monkeypatch
):
    laptop = upgrade(tmp_path / "homes/shadow", expected["homes"]["shadow"])
    assert laptop.status.gates["quality"].evidence.samples == 40
    laptop.label_pairs(range(40, 500), "2", "3", 0.8)
    laptop.until(Phase.ROLLED_BACK, within=30).run(4)
    is_first = release == "093ff8c80"  # its records have neither results nor a hash chain
    assert [check_record(laptop, one).confirmed == 0 for one in (1, 2)] == [is_first] * 2
    record = check_record(laptop, 3)
    assert {one.seen.rules for one in record.replay} == {6 if is_first else 7, CURRENT_RULES}
    assert record.confirmed == len(record.replay)
    monkeypatch.setattr("sluice_operator.rollout.replay.CURRENT_RULES", CURRENT_RULES + 1)
    assert {one.recorded is None for one in check_record(laptop, 3).replay} == {is_first, False}


def test_a_paused_canary_keeps_its_holds_waivers_and_undo_target(tmp_path, expected):
    laptop = upgrade(tmp_path / "homes/approval", expected["homes"]["approval"])
    status = laptop.status
    assert all((status.holds, status.waivers, status.progress, status.manual_pause))
    assert (status.shown_phase, status.weight, status.undo_target.uri) == ("Paused", 20, uri("1"))
    for verb, version in ((ActionVerb.RESUME, "2"), (ActionVerb.PROMOTE, "3")):
        laptop.home.ask(NAME, verb, status.candidate.name, "After the upgrade")
        assert laptop.run(6).status.stable.uri == uri(version)
    laptop.home.ask(NAME, ActionVerb.UNDO, status.candidate.name, "After the upgrade")
    assert laptop.run(10).status.stable.uri == uri("2")
    check_record(laptop, 3)


@pytest.mark.parametrize("release", ["0.5.0"])
def test_late_harm_undoes_a_stored_promotion_and_a_rejection_lasts(tmp_path, expected):
    laptop = upgrade(tmp_path / "homes/scoring", expected["homes"]["scoring"])
    assert laptop.status.stable.uri == uri("4")
    laptop.label_pairs(range(2000, 3000), "4", "2", 0.0)
    assert laptop.run(60).status.stable.uri == uri("2")
    assert laptop.wants("3").run(6).status.candidate is None
    assert laptop.wants("5").run(6).status.candidate.uri == uri("5")


def check_ledger(ledger, stored):
    # 0.4.0 returned a test of these rows. The query now returns the rows, which `labelled` covers.
    for name in ("predictions", "scores"):
        stored["/v1/outcomes/fit"].pop(name, None)
    assert list(list_losses(stored, read_ledger(ledger))) == []
    assert verify_log(export_pages(ledger), [ledger.get_checkpoint()]).problems == ()
    assert ledger.append_predictions([answered("new", subject=digest_user("user5"))]) == 0
    assert ledger.take_labels([truth("r1"), truth("r3"), truth("r7")]).new


def test_a_sqlite_ledger_and_its_archive_have_every_record(tmp_path, expected):
    def count_archived():
        files = tmp_path / "sqlite/archive/*/*.parquet"
        return duckdb.sql(f"SELECT count(*) FROM '{files}'").fetchall()[0][0]

    with open_sqlite(tmp_path / "sqlite") as ledger:
        check_ledger(ledger, expected["sqlite"])
        before = count_archived()
        ledger.erase_subjects(["user6", "user7", "user8"])
        ledger.flush_archive()
    assert (before, count_archived()) == (118, 112)


@pytest.mark.integration
def test_a_backup_restores_a_postgres_ledger_with_every_record(tmp_path, expected):
    with database_server() as server, new_site(server, tmp_path / "site") as site:
        options = ("--ledger", site.url(site.ledger), "--skip", "kubernetes", "--skip", "mlflow")
        done = sluice(
            tmp_path, "backup", "restore", "backup", "latest", *options, **site.environment
        )
        assert done.returncode == 0, done.stderr
        assert (site.store.root / BUCKET / "model.pkl").read_bytes() == b"a model"
        clocks = stored_state.read_date, stored_state.read_clock
        with PostgresLedger(site.service_url(site.ledger), *clocks) as ledger:
            check_ledger(ledger, expected["backup"])


def test_label_imports_continue_after_their_last_rows(tmp_path, expected):
    home = tmp_path / "imports"
    assert expected["imports"] == [10, 10]
    assert stored_state.import_labels(home) == [Submission(), Submission()]
    with closing(sqlite3.connect(home / "warehouse.db")) as raw, raw:
        raw.execute("INSERT INTO outcome VALUES ('r10', 1, 10), ('r1', 0, 11)")
    (home / "exports/second.csv").write_text("request_id,label,changed_at\nr30,1,2027-01-10")
    assert stored_state.import_labels(home) == [Submission(new=1, corrected=1), Submission(new=1)]


@pytest.fixture
def package(tmp_path, expected):
    return ModelPackage.open(tmp_path / "environment/package")


def test_a_package_finds_its_environment(tmp_path, expected, package, monkeypatch):
    monkeypatch.setenv(STORE_VARIABLE, str(tmp_path / "environment/store"))
    assert read_interpreters(Requirements.read(package)) == [Path(expected["environment"])]


def test_a_self_check_accepts_only_the_stored_predictions(package):
    class Model:
        def __init__(self, factor):
            self.feature_names_in_, self.factor = np.array(["a", "b"]), factor

        def predict(self, rows):
            return (rows["a"] + self.factor * rows["b"]).to_numpy()

    assert run_check(package, Predictor(Model(1), package.contract)) is None
    with pytest.raises(PackageError) as error:
        run_check(package, Predictor(Model(2), package.contract))
    assert error.value.code == "PredictionsChanged"


@pytest.mark.parametrize("release", ["093ff8c80"])  # later ones keep the digests in the status
def test_a_revision_stays_on_the_package_whose_digest_was_recorded(tmp_path, package):
    laptop = LabelledLaptop.at(tmp_path / "home").wants("1").until(Phase.HEALTHY)
    shutil.copytree(tmp_path / "environment/digests", laptop.home.root / "digests")
    migrate(laptop.home)  # as `sluice up` does
    laptop.restart()
    assert laptop.run(6).status.routing.pin(laptop.status.stable).digest == package.digest
