"""Erasure from stored outputs, the retention period and `sluice gc`, without training."""

import json
import os
import sqlite3
from contextlib import closing

import pytest
import sluice as api
from sluice.services.erasure.receipt import Erasure
from sluice.services.erasure.step_outputs import erase_workspace
from sluice.services.erasure.subject_search import SubjectSearch
from sluice.services.installation.target import Target
from sluice_components.project.load import load_project
from sluice_core.api.governance import GovernancePolicy
from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from sluice_pipelines.manifest import format_pipeline
from sluice_pipelines.pod.run import StepConfigs
from sluice_pipelines.train import ClusterTarget, training_pipeline
from support.cli.command_line import sluice
from support.data.people import ERASED, KEPT, KEY, build_index, write_people
from support.ledger.rows import answered

KEY_VARIABLE = "SLUICE_PSEUDONYM_KEY"
DAY = 86_400


def write(file, content=b"rows", *, is_old=False):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)
    for path in (file, file.parent, file.parent.parent) if is_old else ():
        os.utime(path, (DAY, DAY))
    return file


def name_run(work, pipeline, number):
    return work / "outputs" / f"{pipeline}-2026-01-02-03-04-05-{number:06}"


def test_a_keyed_index_needs_the_key_and_batch_reports_are_searched(tmp_path, monkeypatch):
    monkeypatch.delenv(KEY_VARIABLE, raising=False)
    index = build_index(ERASED, key=KEY.encode()).to_bytes()
    keyed = write(name_run(tmp_path, "train-loans", 1) / "ingest" / "subjects", index)
    quoting = write(name_run(tmp_path, "predict-x", 2) / "predict" / "report", ERASED.encode())
    other = write(name_run(tmp_path, "predict-x", 3) / "predict" / "report", KEPT.encode())
    erasure = Erasure(target=Target(home=tmp_path / "home"), subjects=[ERASED], workspace=tmp_path)

    assert KEY_VARIABLE in erase_workspace(erasure).problem
    assert [one.exists() for one in (keyed, quoting, other)] == [True, False, True]
    monkeypatch.setenv(KEY_VARIABLE, KEY)
    assert (erase_workspace(erasure).problem, keyed.exists()) == ("", False)


def test_a_retention_period_cannot_be_shorter_than_a_policy_requires(tmp_path):
    home, version = Home(root=tmp_path), {"apiVersion": "sluice.dev/v1alpha1"}
    policy = {"kind": "GovernancePolicy", "spec": {"namespaces": ["*"], "minimumClass": "High"}}
    spec = {"model": {"uri": "models:/loans/1"}, "strategy": {"type": "Immediate"}}
    named = version | {"metadata": {"name": "loans"}}
    home.save_policy(GovernancePolicy.model_validate(named | policy))
    home.apply(ModelDeployment.model_validate(named | {"kind": "ModelDeployment", "spec": spec}))
    client = api.Client(home=tmp_path)

    with pytest.raises(api.InvalidInputError, match="requires 183 days of predictions for loans"):
        client.set_retention(182)
    client.set_retention(183)
    assert client.get_retention() == 183


def test_a_zero_padded_code_in_an_index_is_reported():
    search = SubjectSearch(["7"])
    assert not search.test(build_index("0007"))
    assert "length 4" in search.gaps.pop()


def test_a_number_that_training_would_not_recognize_is_noticed():
    searches = [SubjectSearch(["007"]), SubjectSearch(["007", "7"])]

    assert all(one.test(build_index("7", is_integer=True)) for one in searches)
    assert [one.misspelt for one in searches] == [{0}, set()]


def test_only_the_steps_that_need_them_get_the_list_and_the_key(tmp_path):
    project = load_project(write_people(tmp_path, pseudonymize=["person"]))

    text = format_pipeline(training_pipeline(project, cluster=ClusterTarget()))

    steps = {name: json.dumps(one) for name, one in StepConfigs.read(text).platform.items()}
    readers = {"fingerprint-privacy", "ingest"}
    assert {name for name, one in steps.items() if KEY_VARIABLE in one} == readers
    for needed in ("training-token", "SLUICE_LEDGER_URL"):
        assert {name for name, one in steps.items() if needed in one} == {*readers, "register"}
    assert "MLFLOW_TRACKING_URI" in steps["index-subjects"]


def test_gc_keeps_reused_outputs_and_open_logs(tmp_path):
    work, home = tmp_path / "work", Home(root=tmp_path / "home")
    reused, unused = (
        write(name_run(work, "train-a", n) / "split" / "t", is_old=True) for n in (1, 2)
    )
    entry = {"train": {"kind": "Dataset", "path": str(reused), "metadata": {}}}
    write(work / "cache" / "recent.json", json.dumps(entry).encode())
    own = write(work / "outputs" / "notes" / "mine" / "file", is_old=True)
    logs = [write(home.root / "logs" / name, is_old=True) for name in ("envoy.log", "gone-1.log")]

    with hold_lock(home):
        result = api.Client(home=home.root, workspace=work).collect_garbage()

    assert [one.exists() for one in (reused, unused, own, *logs)] == [
        True,
        False,
        True,
        True,
        False,
    ]
    assert [(one.kind, one.size) for one in result.freed] == [
        ("step outputs", 4),
        ("server logs", 4),
    ]


def test_gc_deletes_ledger_records_only_after_a_retention_period_is_set(tmp_path):
    with SqliteLedger(tmp_path / ".sluice" / "ledger.db", lambda: DAY) as ledger:
        ledger.append_predictions([answered("old")])

    assert "Found nothing" in sluice(tmp_path, "gc", "--older-than", "0s").stdout
    assert "for 90 days" in sluice(tmp_path, "ledger", "retention", "90").stdout
    assert "Would free" in sluice(tmp_path, "gc", "--dry-run").stdout
    (freed,) = json.loads(sluice(tmp_path, "gc", "-o", "json").stdout)["freed"]
    assert (freed["kind"], freed["count"]) == ("ledger records", 1)
    assert "without a time limit" in sluice(tmp_path, "ledger", "retention", "off").stdout


@pytest.mark.parametrize("vacuum", ["INCREMENTAL", "NONE"])
def test_gc_shrinks_the_ledger_while_sluice_is_running(tmp_path, vacuum):
    home = Home(root=tmp_path / "home")
    SqliteLedger(file := home.root / "ledger.db").close()
    with closing(sqlite3.connect(file)) as connection:
        connection.executescript(f"""
            PRAGMA auto_vacuum = {vacuum}; VACUUM;
            CREATE TABLE expired AS SELECT zeroblob(3000000); DROP TABLE expired
        """)
    client = api.Client(home=home.root, workspace=tmp_path / "work")

    with hold_lock(home):
        running = client.collect_garbage()
    stopped = client.collect_garbage()

    assert (running.size > 2e6, stopped.size, running.skipped) == (True, 0, ())


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["gc", "--older-than", "soon"], "is not an age"),
        (["gc"], "there is no workspace"),
        (["gc", "-n", "prod"], "only local data"),
        (["ledger", "retention", "0"], "from 1 to 3650"),
        (["ledger", "retention", "a-year"], "expected a number of days"),
    ],
)
def test_bad_input_is_refused(tmp_path, words, message):
    done = sluice(tmp_path, *words)

    assert done.returncode
    assert message in done.stderr
