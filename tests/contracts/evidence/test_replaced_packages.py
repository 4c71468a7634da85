"""The operator notices an overwritten package from what a real Prometheus has scraped."""

from dataclasses import replace
from datetime import timedelta

import pytest
from prometheus_client import CollectorRegistry
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.controller.metrics import Deployments
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.evidence.prometheus import server_facts
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.settings import PrometheusConfig
from sluice_operator.evidence.prometheus.source import PrometheusCache
from sluice_serving.metrics import PACKAGES
from support.eventually import eventually
from support.messages import assert_message
from support.operator.simulated_stage import SimulatedStage
from support.operator.stage import BETTER, GOOD, NAMESPACE
from support.prometheus.exporter import exporter
from support.prometheus.server import prometheus

JUDGED, OTHER = "sha256:" + "a" * 64, "sha256:" + "b" * 64
IMMEDIATE = {"type": "Immediate"}
PAUSED = {"type": "Canary", "steps": [{"setWeight": 10}, {"pause": {}}]}


class ScrapedStage(SimulatedStage):
    def __init__(self, api):
        super().__init__(PollIntervals(idle=timedelta(seconds=5)))
        self.api = api

    def _build_clients(self, body, spec):
        scraped = replace(self._shared, prometheus=PrometheusCache(self.api))
        serving = scraped.clients(body, spec).serving
        return replace(super()._build_clients(body, spec), serving=serving)

    def load(self, revision, *digests):
        """Let the replicas of a revision report these packages."""
        for one in (JUDGED, OTHER):
            PACKAGES.labels("churn", revision, one).set(one in digests)
        eventually(
            lambda: server_facts.read_digests(self.api, {}).get(revision, set()) == set(digests)
        )

    def judge(self, role):
        """Return the name of a revision, once the operator has recorded its package."""
        revision = self.until("churn", lambda status: status.get(role))[role]["name"]
        self.load(revision, JUDGED)
        self.until("churn", lambda status: f"{revision}={JUDGED}#" in status.get("identities", ()))
        return revision

    def until_condition(self, reason):
        def find(status):
            return [one for one in status["conditions"] if one["reason"] == reason]

        return find(self.until("churn", find))[0]

    def is_alerting(self):
        registry = CollectorRegistry()
        registry.register(Deployments(lambda: self._reconciler.states_by_key))
        labels = {"namespace": NAMESPACE, "deployment": "churn"}
        return registry.get_sample_value("sluice_deployment_package_replaced", labels) == 1


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with exporter() as servers, prometheus(tmp_path_factory.mktemp("p"), [servers.target]) as real:
        servers.registry.register(PACKAGES)
        client = PrometheusClient(PrometheusConfig(url=real.url, timeout_seconds=20))
        yield client
        client.close()


@pytest.fixture
def stage(api, monkeypatch):
    monkeypatch.setattr(server_facts, "PACKAGES_REFRESH_SECONDS", 0.001)
    PACKAGES.clear()
    eventually(lambda: not server_facts.read_digests(api, {}))
    stage = ScrapedStage(api)
    stage.serving("churn")
    return stage


def test_one_replica_of_stable_with_another_package_is_reported_until_it_is_restored(stage):
    stable = stage.judge("stable")
    assert not stage.is_alerting()

    stage.load(stable, JUDGED, OTHER)
    condition = stage.until_condition("PackageReplaced")
    assert (condition["type"], condition["status"]) == ("ModelUnchanged", "False")
    assert_message(condition["message"], GOOD, OTHER, JUDGED)
    assert stage.is_alerting()

    stage.load(stable)
    assert stage.until_condition("NoIdentity")["status"] == "Unknown"
    stage.load(stable, JUDGED)
    assert stage.until_condition("SameIdentity")["status"] == "True"
    assert not stage.is_alerting()


def test_a_replaced_candidate_is_rolled_back_and_a_retry_judges_the_new_package(stage):
    stage.apply("churn", BETTER, strategy=PAUSED)
    candidate = stage.judge("candidate")
    stage.wait(lambda: candidate in stage.weights("churn"))

    stage.load(candidate, OTHER)
    status = stage.until("churn", lambda status: status["phase"] == "RolledBack")
    assert_message(status["message"], BETTER, OTHER, JUDGED, "spec.model.digest")
    assert candidate not in stage.weights("churn")

    stage.ask("churn", "Retry", candidate)
    status = stage.until("churn", lambda status: status["phase"] == "Paused")
    assert status["identities"] == [f"{candidate}={OTHER}#"]


@pytest.mark.parametrize("found", [JUDGED, OTHER])
def test_undo_returns_only_to_the_package_that_was_judged(stage, found):
    first = stage.judge("stable")
    stage.apply("churn", BETTER, strategy=IMMEDIATE)
    done = stage.until("churn", lambda now: now["phase"] == "Healthy" and now.get("undoTarget"))
    stage.load(first)

    stage.ask("churn", "Undo", second := done["stable"]["name"])
    stage.until("churn", lambda status: "to report which model" in status["message"])
    stage.load(first, found)
    stage.until("churn", lambda status: not status.get("candidate"))
    serving = first if found == JUDGED else second
    assert stage.get(MODEL_DEPLOYMENT, "churn")["status"]["stable"]["name"] == serving
    stage.wait(lambda: stage.weights("churn") == {serving: 100})


@pytest.mark.parametrize("is_promoted", [False, True])
def test_a_reused_uri_keeps_the_package_for_undo_until_another_is_promoted(stage, is_promoted):
    first = stage.judge("stable")
    stage.apply("churn", BETTER, strategy=IMMEDIATE)
    second = stage.until("churn", lambda now: now["phase"] == "Healthy" and now.get("undoTarget"))
    stage.load(first, OTHER)
    stage.apply("churn", GOOD, strategy=PAUSED)
    stage.until("churn", lambda status: status["phase"] == "Paused")
    stage.until_condition("SameIdentity")

    stage.ask("churn", "Promote" if is_promoted else "Abort", first)
    if not is_promoted:
        stage.until("churn", lambda status: status["phase"] == "RolledBack")
        stage.apply("churn", BETTER, strategy=PAUSED)
    status = stage.until("churn", lambda status: status["phase"] == "Healthy")
    assert status["stable"]["name"] == (first if is_promoted else second["stable"]["name"])
    kept = f"{OTHER}#" if is_promoted else f"{JUDGED}#{JUDGED}"
    assert status["identities"] == [f"{first}={kept}"]


def test_a_pinned_package_costs_no_query(api):
    stage, before = ScrapedStage(api), api.queries
    stage.apply("churn", GOOD, model={"uri": GOOD, "digest": JUDGED})
    stage.until("churn", lambda status: status.get("phase") == "Healthy")
    assert api.queries == before
