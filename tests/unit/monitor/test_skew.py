"""Feature skew, from logged rows to the monitor's status, metrics and incidents."""

from contextlib import closing
from dataclasses import replace
from datetime import timedelta

import pytest
from sluice.services.monitor import wording
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.controller import ControllerSettings, MonitorController
from support.features.online import select_known
from support.features.oracle import DAY
from support.kube.memory_api_server import MemoryApiServer
from support.monitor.monitored_model import NAME
from support.monitor.served_view import FILE, to_served
from support.monitor.skewed_model import AS_OF, EVENTS, ROWS, SECRET, SPEC, SkewedModel


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        made = SkewedModel(tmp_path, MemoryApiServer(), ledger)
        with closing(made.view.store):
            yield made


@pytest.mark.slow
def test_wrong_features_open_an_incident_that_survives_a_restart(model):
    model.log(wrong=20)
    skew = model.check()

    assert (skew.rows, skew.wrong, skew.equal) == (100, 0.2, 0.8)
    assert [(one.name, one.wrong) for one in skew.features] == [
        ("spent_2d", 0.2),
        ("payments_2d", 0),
    ]
    assert (model.count().wrong, model.count().repeats) == (20, 10)
    assert (model.status.state, model.incidents[0].status.signals) == ("Alarm", ("FeatureSkew",))
    assert "20.0% of the latest 100 sampled rows" in model.status.message
    assert wording.format_skew(model.status)[1][1:6:4] == ("spent_2d", "20.00%")
    example = wording.format_skew_examples(model.status)[0]
    assert example[2:5] == (f"customer={SECRET + 9}", "2024-01-04 00:00 UTC", "123456.5")
    assert 'revision="v1",verdict="wrong"} 0.2' in model.metrics
    assert model.metrics.count('feature="spent_2d"') == 1

    model.monitors = [model.start_monitor()]
    assert (model.check(), model.endings) == (skew, ["Open"])

    model.now += timedelta(days=2)
    model.log()
    assert model.check().wrong == 0
    assert model.condition("FeatureSkew").status == "False"


@pytest.mark.integration
def test_a_candidate_is_reported_without_an_incident_and_without_personal_values(model):
    body = model.api.get(MODEL_DEPLOYMENT, model.namespace, NAME)
    body["status"]["candidate"] = {"name": "v2"}
    model.api.replace_status(MODEL_DEPLOYMENT, body)
    model.log(wrong=20, revision="v2", personal=("customer", "spent_2d"))
    skew = model.check()

    assert (skew.revision, skew.wrong, model.incidents) == ("v2", 0.2, [])
    assert [(one.key, one.served, one.offline) for one in skew.examples] == [
        ("customer=***", "***", "***")
    ]
    assert "FeatureSkew" not in {one.type for one in model.status.conditions}


@pytest.mark.integration
def test_an_erasure_removes_the_examples_of_a_running_monitor(model):
    model.log(wrong=20)
    assert model.check().examples
    model.ledger.erase_subjects([str(SECRET + 9)])
    assert (model.check().examples, model.check().wrong) == ((), 0.2)
    model.log()
    model.check()
    model.monitors = [model.start_monitor()]
    assert model.check().examples == ()


@pytest.mark.integration
def test_rows_wait_for_an_unreadable_source_whose_cells_are_not_quoted(model):
    model.log(wrong=20, personal=("customer",))
    model.view.spec = SPEC.model_copy(update={"types": SPEC.types | {"customer_id": "string"}})
    model.view.write([one | {"customer_id": "ann@example.org"} for one in EVENTS])

    problem = model.check().problem
    assert problem.startswith("view 'spending' (payments.parquet): the column 'customer_id'")
    assert "ann@" not in problem
    assert (model.count().problem, model.count().waiting) == (problem, 100)
    assert model.condition("FeatureSkew").reason == "SourceUnavailable"
    assert "sluice_monitor_skew_unchecked{" in model.metrics

    model.view.spec = SPEC
    model.view.write(EVENTS)
    assert (model.check().wrong, model.count().problem) == (0.2, "")


@pytest.mark.integration
def test_a_source_that_stays_behind_the_store_gives_no_verdict(model):
    model.log()
    model.view.write(select_known(SPEC, EVENTS, AS_OF - DAY))
    assert "lacks the newest events" in model.check().problem
    assert model.count().waiting == 100

    model.now += timedelta(minutes=10)
    assert model.check().unknown == 1
    found = model.count()
    assert (found.waiting, found.equal, found.wrong, found.unknown) == (0, 0, 0, 0)
    assert model.condition("FeatureSkew").status == "Unknown"


@pytest.mark.parametrize(("suffix", "rows"), [("", 100), ("/payments", 0)])
@pytest.mark.integration
def test_the_monitor_reads_only_the_allowed_sources(model, suffix, rows):
    settings = ControllerSettings(feature_sources=("s3://", f"{model.view.folder}{suffix}"))
    model.monitors = [MonitorController(model.api, model.ledger, settings, clock=lambda: model.now)]
    model.log()
    skew = model.check()
    assert skew.rows == rows
    assert (f"not allowed to read {model.view.folder / FILE};" in skew.problem) == (not rows)


@pytest.mark.integration
def test_a_row_of_another_format_is_not_verified(model):
    model.log()
    (row,) = to_served(model.view.look_up(ROWS[:1]), NAME, "v1")
    model.ledger.append_served(replace(row, row=n, body="{}") for n in range(25))
    skew = model.check()
    assert (skew.unknown, model.count().equal) == (0.2, 100)
    assert "do not match the revision's views" in model.condition("FeatureSkew").message


@pytest.mark.integration
def test_a_rolled_back_revision_keeps_its_examples_but_raises_no_alert(model):
    body = model.api.get(MODEL_DEPLOYMENT, model.namespace, NAME)
    body["status"]["history"] = [{"revision": {"name": "v2"}, "outcome": "RolledBack"}]
    model.api.replace_status(MODEL_DEPLOYMENT, body)
    model.log(wrong=1, revision="v2")
    model.check()
    model.log(revision="v2")
    (model.view.folder / FILE).unlink()
    skew = model.check()
    assert (len(skew.examples), skew.problem, model.count("v2").waiting) == (1, "", 100)
    assert "sluice_monitor_skew_unchecked{" not in model.metrics
