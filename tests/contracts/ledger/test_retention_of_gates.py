"""Unless a retention period is set, the service keeps records as long as its gates need them."""

from contextlib import ExitStack, closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from sluice.services.installation.cluster.installation import ClusterInstallation
from sluice.services.installation.target import Target
from sluice.services.policy import label_options
from sluice_core.api.gate import Labels
from sluice_core.tally import TallyQuery
from sluice_core.types import GateQuery
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.retention import Retention
from sluice_operator.controller.label_sync import LabelSync
from sluice_operator.evidence.ledger import LedgerEvidence
from support.eventually import eventually
from support.ledger.pair_log import CANDIDATE, STABLE, list_changes, paired, read_log
from support.ledger.rows import document_key, summarized, truth
from support.ledger.service import service
from support.ledger.world import Hands, new_database

pytestmark = pytest.mark.integration

DAY = timedelta(days=1)
GATE = GateQuery(
    gate="quality",
    metric="Accuracy",
    comparison="Paired",
    stable=STABLE,
    candidate=CANDIDATE,
    tally=TallyQuery(positive="1"),
    since=0,
    maturity=60 * DAY,
)


class Site:
    """A service whose clock the test advances, and the operator's connection to it."""

    def __init__(self, stack, folder, **settings):
        self.clock, database = Hands(), new_database()
        self.address = stack.enter_context(service(database, folder, self.clock, **settings))
        self.ledger = stack.enter_context(closing(self.address.ledger()))
        self._direct = stack.enter_context(
            PostgresLedger(
                database,
                lambda: datetime.fromtimestamp(self.clock(), UTC).date(),
                self.clock,
                retention=Retention(),
            )
        )

    def judge(self, gate=GATE):
        with closing(LedgerEvidence(lambda: self.address.ledger("operator"))) as source:
            return source.windows("churn", (gate,))[0]

    def sync(self, maturity=None, namespace="shop"):
        with closing(self.address.ledger("operator").in_namespace(namespace)) as ledger:
            found = LabelSync(self.clock).sync(ledger, (namespace, "churn"), maturity)
        return [one.reason for one in found]

    def wait(self, days):
        self.clock.turn(days * DAY.total_seconds())
        self._direct.maintain_partitions(self.days)

    @property
    def days(self):
        return round(read_log(self.ledger).retention_seconds / DAY.total_seconds())

    def read_metrics(self):
        with self.address.http() as http:
            return http.get("/metrics").text


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr("sluice_ledger.server.database.MAINTENANCE_SECONDS", 0.5)
    with ExitStack() as stack:
        yield lambda **settings: Site(stack, tmp_path, **settings)


def test_a_label_counts_after_60_days_and_its_pair_stays_until_its_cohort_is_mature(start):
    site = start()
    assert site.days == 30
    site.ledger.append_predictions(paired("slow"))
    assert site.judge().error == ""
    site.wait(60)
    assert site.ledger.take_labels([truth("slow")]).unanswered == 0
    site.wait(20)
    assert list_changes(read_log(site.ledger)) == [(True, None, None), (False, None, "1")]
    assert site.judge().tally.cohorts


def test_the_service_applies_and_reports_the_longer_period(start, caplog):
    site = start()
    site.judge()
    eventually(lambda: "sluice_ledger_retention_days 90.0" in site.read_metrics())
    assert "from 30 to 90 days" in caplog.text


def test_governance_sees_only_the_guaranteed_period(start):
    site = start()
    site.judge()
    assert (site.days, site.ledger.read_retention()) == (90, 30 * DAY)


def test_a_period_that_is_set_wins_and_the_gate_reports_it(start):
    site = start(retention_days=30)
    assert "period to 90 days" in site.judge().error
    assert (site.sync(60 * DAY), site.days) == (["MaturityAboveRetention"], 30)


def test_the_maturity_of_a_first_model_extends_the_period_without_a_rollout(start):
    site = start()
    site.ledger.append_predictions(paired("slow"))
    assert site.sync(60 * DAY) == []
    site.wait(87)
    assert site.ledger.take_labels([truth("slow")]).unanswered == 0


def test_late_labels_cause_a_condition_in_their_namespace_but_early_ones_do_not(start):
    site = start()
    shop = site.ledger.in_namespace("shop")
    shop.append_predictions([one for n in range(30) for one in paired(f"old{n}")])
    site.wait(32)
    site.ledger.append_labels([truth(f"new{n}") for n in range(30)])
    shop.append_predictions([one for n in range(30) for one in paired(f"new{n}")])
    shop.append_labels([truth("old0")])
    assert site.sync() == []
    shop.append_labels([truth(f"old{n}") for n in range(30)])
    assert (site.sync(), site.sync(namespace="bank")) == (["LabelsTooLate"], [])
    site.wait(3)
    assert site.sync() == []


def test_a_label_for_an_expired_prediction_is_reported_also_to_the_administrator(start, caplog):
    site = start()
    site.ledger.append_predictions(paired("late"))
    site.judge()
    site.wait(91)
    site.judge()
    assert site.ledger.take_labels([truth("late")]).retention_days == 90
    assert 'sluice_ledger_possibly_expired_records_total{kind="label"} 1.0' in site.read_metrics()
    assert "ledger.settings.retentionDays" in caplog.text


def test_the_longest_current_maturity_counts_also_on_split_traffic(start):
    site = start()
    site.judge(replace(GATE, gate="split", comparison="Relative", tally=None, maturity=40 * DAY))
    site.judge()
    assert site.days == 90
    site.judge(replace(GATE, maturity=DAY))
    assert site.days == 60


@pytest.mark.parametrize(("serving", "days"), [(CANDIDATE, 90), ("churn-later", 30)])
def test_the_longer_period_lasts_only_while_a_judged_revision_serves(start, serving, days):
    site = start()
    site.judge()
    site.clock.turn(400 * DAY.total_seconds())
    site.ledger.append_summaries([summarized("s1", serving)])
    site.wait(2)
    assert site.days == days


@pytest.mark.parametrize("body", ["soon", "{}", '{"maturity_seconds": 1e99, "revisions": []}'])
def test_an_invalid_request_is_ignored(start, body):
    site = start()
    site.ledger.put_document(document_key("retention", "quality"), body)
    assert site.days == 30


@pytest.mark.parametrize("settings", [{}, {"retention_days": 30}])
def test_a_new_policy_gets_a_warning_only_if_the_period_is_set(start, monkeypatch, settings):
    site, warnings = start(**settings), []
    monkeypatch.setattr(ClusterInstallation, "open_ledger", lambda *_: site.address.ledger())
    monkeypatch.setattr(label_options, "warn", warnings.append)
    label_options.warn_about_retention(Target(namespace="ml"), Labels(maturity=60 * DAY))
    assert ["ledger.settings.retentionDays=90" in one for one in warnings] == [True] * len(settings)
