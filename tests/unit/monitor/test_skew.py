"""Feature skew, from logged rows to the monitor's status, metrics and incidents."""

from contextlib import closing
from dataclasses import replace
from datetime import timedelta

import pytest
from prometheus_client import generate_latest
from sluice.services.monitor import wording
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.queries import SkewOutcomesQuery
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_monitor.server.metrics import MonitorCollector, build_registry
from support.features.online import select_known
from support.features.oracle import DAY, START, generate, make_spec
from support.kube.memory_api_server import MemoryApiServer
from support.monitor.monitored_model import NAME, MonitoredModel
from support.monitor.served_view import FILE, ServedView, to_served

AS_OF = START + 3 * DAY
SECRET = 4_711_000
EVENTS = [
    one | {"customer_id": SECRET + one["customer_id"]}
    for one in generate(1, keys=10).events
    if one["customer_id"] is not None
]
ROWS = [{"customer": SECRET + n % 10, "at": AS_OF} for n in range(100)]
SPEC = make_spec(latest=(), aggregates=make_spec().aggregates[-3:-1])


class SkewedModel(MonitoredModel):
    def log(self, wrong=0, revision="v1", personal=()):
        key = DocumentKey(kind=DocumentKind.VIEWS, deployment=NAME, name=revision)
        self.ledger.put_document(key, self.view.describe(*personal))
        rows = self.view.look_up(ROWS)
        for row in rows[:wrong]:
            row.views["spending"].values["spent_2d"] = 123456.5
        self.ledger.append_served(to_served(rows, NAME, revision))

    def check(self):
        """Run a pass that starts a check, and one that reports it."""
        for _ in range(2):
            self.wait(1)
            self.monitors[0].wait_for_skew(60)
        return self.status.skew[-1]

    def count(self, revision="v1"):
        return self.ledger.query(SkewOutcomesQuery(deployment=NAME, revision=revision, cursor=0))

    @property
    def metrics(self):
        collector = MonitorCollector(get_controller=lambda: self.monitors[0])
        return generate_latest(build_registry(collector)).decode()


@pytest.fixture
def model(tmp_path):
    view = ServedView(tmp_path, SPEC)
    with SqliteLedger(tmp_path / "ledger.db") as ledger, closing(view.store):
        view.fill(EVENTS, AS_OF)
        made = SkewedModel(MemoryApiServer(), ledger, maxAge="0s")
        made.view = view
        yield made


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
