"""The command of a label CronJob, between a PostgreSQL warehouse and the ledger service."""

import json
import os
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
import sluice
from sluice_ledger.sqlite.store import SqliteLedger
from support.charts.helm import HelmError, named, profile, rendered
from support.eventually import eventually
from support.ledger.outcomes import arm_outcomes
from support.ledger.rows import answered
from support.ledger.service import service, token_of
from support.ledger.world import new_database, shared_postgres
from support.serving.process import free_ports

ROWS = 12_000
TABLE = f"""
CREATE TABLE outcome AS SELECT 'r' || n AS id, 1 AS fraud,
    timestamptz '2026-03-01 12:00+02' + n * interval '1.000001 s' AS "updatedAt"
FROM generate_series(0, {ROWS - 1}) n
"""
QUERY = """SELECT id AS request_id, fraud AS label, "updatedAt"\nFROM outcome WHERE id LIKE 'r%';"""


def render_container(path):
    source = {"name": "fraud", "path": path, "query": QUERY, "watermark": "updatedAt"}
    objects = rendered(profile("test", f"labelImport.sources={json.dumps([source])}"))
    job = named(objects, "CronJob", "sluice-labels-fraud")["spec"]["jobTemplate"]
    return job["spec"]["template"]["spec"]["containers"][0]


def test_a_killed_job_loses_and_repeats_nothing(tmp_path):
    warehouse = shared_postgres().database().replace("+psycopg", "")
    container = render_container(warehouse)
    namespace, token = container["env"]
    assert token["valueFrom"]["secretKeyRef"] == {"name": "sluice-ledger", "key": "label-token"}
    with (
        psycopg.connect(warehouse, autocommit=True) as connection,
        service(new_database(), tmp_path) as address,
        closing(address.ledger().in_namespace(namespace["value"])) as ledger,
    ):
        connection.execute(TABLE)
        ledger.append_predictions(answered(f"r{n}") for n in range(ROWS))
        program, *words = *container["command"], *container["args"], f"--ledger={address.url}"
        command = [Path(sys.executable).with_name(program), *words]
        env = {namespace["name"]: namespace["value"], token["name"]: token_of("business")}
        options = {"env": os.environ | env | {"TMPDIR": str(tmp_path)}, "cwd": tmp_path}
        with subprocess.Popen(command, **options) as job:
            eventually(lambda: arm_outcomes(ledger, "churn", "churn-a", 0).total, within=120)
            job.kill()
        connection.execute("""UPDATE outcome SET fraud = 0, "updatedAt" = now() WHERE id = 'r7'""")
        done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
        assert (done.returncode, done.stderr) == (0, "")
        found = arm_outcomes(ledger, "churn", "churn-a", 0)
        assert (found.total, found.wrong, ledger.conflicts().labels) == (ROWS, 1, 0)


def test_the_chart_rejects_a_literal_password_without_showing_it():
    with pytest.raises(HelmError, match="contains a password") as caught:
        render_container("postgresql://reader:hunter2@db/shop")
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    ("password", "code"), [("$PASSWORD", "DatabaseUnavailable"), ("hunter2", "InlineCredentials")]
)
def test_the_error_for_an_unreachable_warehouse_has_no_password(
    tmp_path, monkeypatch, password, code
):
    monkeypatch.setenv("PASSWORD", "hunter2")
    SqliteLedger(tmp_path / "ledger.db").close()
    url = f"postgresql://reader:{password}@127.0.0.1:{free_ports(1)[0]}/shop"
    with pytest.raises(sluice.SluiceError) as caught:
        sluice.Client(home=tmp_path).import_labels(url, query="outcome")
    assert (caught.value.code, "hunter2" in str(caught.value)) == (code, False)
