"""Store what a release writes besides packages, with what it reads back from it.

Run it once per release, with the interpreter and the tests of a checkout of that release:

    PYTHONPATH=RELEASE/tests RELEASE/.venv/bin/python tools/record_state.py VERSION

`tests/contracts/test_released_state.py` opens the archive with the current code.
"""

# The modules in `support` are those of the release.
# mypy: disable-error-code="import-not-found"

import argparse
import json
import os
import runpy
import shutil
import sqlite3
import sys
import tarfile
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any

from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_ledger.archive.policy import POLICY_FILE, ArchivePolicy
from sluice_ledger.batch import digest_user
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.records import Target
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.rollout.replay import status_to_json
from sluice_package.environment.store import STORE_VARIABLE, name_interpreter
from sluice_package.package import ModelPackage
from support.cli.backup_site import BUCKET, database_server, new_site
from support.cli.command_line import sluice
from support.ledger import audit, inputs, rows
from support.local.simulated import NAME, wanted
from support.models.environments import import_package, make_interpreter

ROOT = Path(__file__).parents[1]
shared = SimpleNamespace(**runpy.run_path(str(ROOT / "tests/support/stored_state.py")))
EARLIER = timedelta(minutes=10)
"""How long before they are read the ledgers are written."""
QUALITY = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "margin": "0.1"}
ERRORS = {"name": "errors", "metric": "ErrorRate", "margin": "2"}
STEPS = [
    {"mirror": {"percent": 100}},
    {"analysis": {"gates": ["quality"], "minDuration": "0s", "maxDuration": "168h"}},
    {"setWeight": 20},
    {"analysis": {"gates": ["errors"], "minDuration": "1h", "maxDuration": "2h"}},
    {"approval": {}},
]


def main() -> None:
    """Write the archive of one release."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version")
    archive = ROOT / f"tests/contracts/earlier/state-{parser.parse_args().version}.tar.xz"
    writers = (_write_homes, _write_sqlite, _write_imports, _write_environment, _write_backup)
    with TemporaryDirectory() as work, TemporaryDirectory() as scratch:
        expected = {}
        for write in writers:
            (folder := Path(work, write.__name__.removeprefix("_write_"))).mkdir()
            expected[folder.name] = write(folder, Path(scratch))
        Path(work, "expected.json").write_text(json.dumps(expected), encoding="utf-8")
        archive.parent.mkdir(exist_ok=True)
        with tarfile.open(archive, "w:xz", preset=9) as tar:
            tar.add(work, ".")


def _write_homes(folder: Path, scratch: Path) -> Any:
    """Stop in a shadow, before an approval, and while the previous model scores requests."""
    laptop, found = shared.LabelledLaptop.at(scratch / "home"), {}

    def apply(version: str, **changes: Any) -> None:
        laptop.wants(version).home.apply(wanted(version, **changes))

    def stop(name: str) -> None:
        laptop.run(6).controller.audit.close()
        with closing(sqlite3.connect(laptop.ledger_file)) as raw:
            raw.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        shutil.copytree(laptop.home.root, folder / name, ignore=shutil.ignore_patterns("*.db-*"))
        found[name] = {"now": laptop.now.isoformat(), "status": status_to_json(laptop.status)}
        laptop.restart()

    for version in "12":
        apply(version)
        laptop.until_stable(version)
    apply("3", gates=[QUALITY, ERRORS], strategy={"type": "Canary", "steps": STEPS})
    laptop.until(Phase.SHADOWING).run(2).label_pairs(range(40), "2", "3", 0.3)
    stop("shadow")
    laptop.ask(ActionVerb.SKIP_STEP, "3")
    laptop.until(Phase.PROGRESSING).run(3).ask(ActionVerb.SKIP_STEP, "3")
    laptop.run(3).ask(ActionVerb.PAUSE, "3")
    stop("approval")
    laptop.ask(ActionVerb.ABORT, "3")
    laptop.until(Phase.ROLLED_BACK)
    apply("4", gates=[QUALITY], strategy={"type": "Shadow", "steps": STEPS[:2]})
    laptop.until(Phase.SHADOWING).run(2).label_pairs(range(100, 1100), "2", "4", 0.3)
    laptop.until_stable("4")
    stop("scoring")
    return found


def _fill(ledger: Any, count: int) -> None:
    """Write some records of every kind."""
    at, ids = (shared.NOW - EARLIER).timestamp(), [f"r{one}" for one in range(count)]
    for revision in ("churn-a", "churn-b"):
        ledger.declare_targets([Target(deployment=NAME, revision=revision, classes=("0", "1"))])
        ledger.append_predictions(
            rows.answered(
                one,
                revision,
                str(int(number % (3 if revision == "churn-a" else 4) > 0)),
                at=at + number,
                mirrored=revision == "churn-b",
                subject=digest_user(f"user{number}"),
                segments={"churn-b/town": "ab"[number % 2]},
            )
            for number, one in enumerate(ids)
        )
    ledger.append_labels(replace(rows.truth(one), deployment=NAME) for one in ids[::2])
    ledger.append_labels([rows.truth("r2", "0", correction=True), rows.truth("early")])
    ledger.append_events(replace(rows.happened(one, one), deployment=NAME) for one in ids[:9])
    ledger.append_summaries([rows.summarized("summary")])
    ledger.append_reviews(map(rows.queued, ids[:8]))
    ledger.append_served([rows.served("r1", keys=["7"])])
    inputs.record_inputs(ledger, NAME, {"age": [31, 32]}, ids=ids[:2], at=at, revision="churn-a")
    ledger.put_document(shared.DOCUMENT, "{}")
    ledger.append_audit(map(audit.build_event, range(3)))
    ledger.sign_checkpoint([audit.SECRET])
    ledger.erase_subjects(["user5"])


def _write_sqlite(folder: Path, _scratch: Path) -> Any:
    """Write a ledger that keeps half of its predictions, and archives all."""
    policy = ArchivePolicy(location="archive", sample_rate=0.5)
    (folder / "archive").mkdir()
    (folder / POLICY_FILE).write_text(policy.model_dump_json(), encoding="utf-8")
    with shared.open_sqlite(folder, EARLIER) as ledger:
        _fill(ledger, 60)
        ledger.flush_archive()
    with shared.open_sqlite(folder) as ledger:
        return shared.read_ledger(ledger)


def _write_imports(folder: Path, _scratch: Path) -> Any:
    with SqliteLedger(folder / "ledger.db") as ledger:
        ledger.append_predictions(rows.answered(f"r{one}") for one in range(40))
    with closing(sqlite3.connect(folder / "warehouse.db")) as raw, raw:
        raw.execute("CREATE TABLE outcome (request_id, label, changed_at)")
        raw.executemany("INSERT INTO outcome VALUES (?, 1, ?)", ((f"r{n}", n) for n in range(10)))
    (folder / "exports").mkdir()
    lines = [
        "request_id,label,changed_at",
        *(f"r{n},0,2027-01-0{n % 9 + 1}" for n in range(20, 30)),
    ]
    (folder / "exports/first.csv").write_text("\n".join(lines), encoding="utf-8")
    return [one.new for one in shared.import_labels(folder)]


def _write_environment(folder: Path, scratch: Path) -> Any:
    os.environ[STORE_VARIABLE] = str(folder / "store")
    package = ModelPackage.open(shutil.copytree(import_package(scratch), folder / "package"))
    python = name_interpreter(package, make_interpreter(scratch / "old", 1))
    return str(python)


def _write_backup(folder: Path, scratch: Path) -> Any:
    """Back up a PostgreSQL ledger and a bucket."""
    with database_server() as server, new_site(server, scratch / "site") as site:
        url = site.service_url(site.ledger)
        with PostgresLedger(url, shared.read_date, (shared.NOW - EARLIER).timestamp) as ledger:
            _fill(ledger, 30)
        with PostgresLedger(url, shared.read_date, shared.read_clock) as ledger:
            found = shared.read_ledger(ledger)
        site.store.put(BUCKET, "model.pkl", b"a model")
        options = ("--ledger", site.url(site.ledger), "--bucket", BUCKET)
        skipped = ("--skip", "kubernetes", "--skip", "mlflow")
        done = sluice(scratch, "backup", "create", folder, *options, *skipped, **site.environment)
        if done.returncode:
            sys.exit(done.stderr)
    return found


if __name__ == "__main__":
    main()
