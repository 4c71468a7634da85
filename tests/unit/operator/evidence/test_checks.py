"""The sources of rejections, outages, model interfaces and labels of unknown delay."""

import pytest
from sluice_core.types import Arm, Outage
from sluice_ledger.records import Target
from sluice_operator.evidence.comparison import UnknownInterface, compare_models
from sluice_operator.evidence.envoy import RequestHistory, count_errors
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.evidence.outage import MAX_AGE_SECONDS
from sluice_operator.rollout.model_interface import InputInterface, ModelInterface
from support.ledger.rows import answered, truth
from support.ledger.world import sqlite_world
from support.prometheus.asking import Scraped, question, source_on
from support.prometheus.fleet import CANDIDATE, STABLE
from support.rollout.specs import spec


def envoy_stats(ok, rejected, failed=0):
    counts = {"total": 0, "completed": 0, "2xx": ok, "4xx": rejected, "5xx": failed}
    return {f"cluster.a.upstream_rq_{name}": count for name, count in counts.items()}


def test_a_rejected_request_is_no_evidence_about_errors():
    metrics = ("ErrorRate", "RejectionRate", "SampleRatio")
    arms = [count_errors(envoy_stats(5, 90, 2), ["a"], metric).arms["a"] for metric in metrics]
    assert arms == [Arm(total=7, bad=2), Arm(total=97, bad=90), Arm(total=97, bad=2)]


def test_a_local_outage_is_based_on_the_latest_requests():
    history = RequestHistory()
    history.add(envoy_stats(5000, 0), now=0)
    history.add(envoy_stats(5000, 19), now=1)
    assert history.find_outage("a", now=1) is None
    history.add(envoy_stats(5000, 19, 1), now=2)
    assert history.find_outage("a", now=2) == Outage(total=20, rejected=19, failed=1)
    assert history.find_outage("a", now=MAX_AGE_SECONDS + 3) is None
    history.add(envoy_stats(5003, 19, 1), now=3)
    assert history.find_outage("a", now=3) is None


def test_streams_left_after_an_error_count_for_the_current_attempt_only():
    def read(ok, left):
        return envoy_stats(ok, 0) | {"abandoned.failed.revision.a": left}

    first, second = (count_errors(read(*one), ["a"]).arms["a"] for one in ((0, 90), (30, 92)))
    assert (second.total - first.total, second.bad - first.bad) == (30, 2)
    history = RequestHistory()
    history.add(read(30, 92), now=0)
    assert history.find_outage("a", now=0) is None
    history.add(read(50, 112), now=1)
    assert history.find_outage("a", now=1) == Outage(total=20, rejected=0, failed=20)


def test_an_outage_in_a_cluster_is_found_and_its_end_is_reported():
    story = Scraped()
    source = source_on(story.memory)
    story.scrape(0, STABLE, c200=1000)
    story.scrape(10, STABLE, c200=1500)
    story.scrape(40, STABLE, c200=1500, c422=30)
    story.go(41)
    assert source.find_outage(STABLE) == Outage(total=30, rejected=30, failed=0)
    assert source.find_outage(CANDIDATE) is None
    story.scrape(70, STABLE, c200=1600, c422=30)
    story.go(71)
    assert source._prometheus.find_outage_changes() == [STABLE]


def publish(story, revision, *inputs, loaded_at=1):
    columns = tuple(InputInterface(name=name, type="float") for name in inputs)
    text = ModelInterface(inputs=columns).model_dump_json()
    for part, start in enumerate(range(0, len(text), 20)):
        labels = {"revision": revision, "part": str(part), "json": text[start : start + 20]}
        story.memory.add("sluice_model_interface", labels, story.memory.now, loaded_at)


def test_interfaces_are_read_from_prometheus_once_the_candidate_is_scraped():
    story = Scraped()
    read = source_on(story.memory).read_interface
    publish(story, STABLE, "a", "much", "older", "package")
    publish(story, STABLE, "age", loaded_at=2)
    assert compare_models(read, spec(), STABLE, CANDIDATE).is_pending
    publish(story, CANDIDATE, "age", "visits")
    story.go(5)
    found = compare_models(read, spec(), STABLE, CANDIDATE)
    assert ([one.name for one in found.differences], found.task) == (["input/visits"], "Regression")


@pytest.mark.parametrize("published", [STABLE, CANDIDATE])
def test_a_revision_without_an_interface_is_named_and_not_awaited_for_long(published):
    story = Scraped()
    read = source_on(story.memory).read_interface
    publish(story, published, "age")
    compare_models(read, spec(), STABLE, CANDIDATE)
    story.go(100)
    found = compare_models(read, spec(), STABLE, CANDIDATE)
    assert ({STABLE, CANDIDATE} - {published}).pop() in found.unknown
    assert not found.is_pending


@pytest.mark.parametrize("metric", ["Accuracy", "MeanAbsoluteError"])
@pytest.mark.parametrize("delay", [0, 300])
def test_labels_are_counted_once_whatever_their_delay(tmp_path, metric, delay):
    classes = ("0", "1") if metric == "Accuracy" else ()
    with sqlite_world(tmp_path) as world:
        ledger, source, windows = world.open(), LedgerEvidence(world.open), []

        def poll(seconds):
            for _ in range(seconds // 10):
                cursor = windows[-1].cursor if windows else ""
                query = question(metric=metric, cursor=cursor, adapts_maturity=True)
                windows.extend(source.windows("churn", (query,)))
                world.clock.turn(10)

        ledger.declare_targets(
            Target(deployment="churn", revision=one, classes=classes) for one in (STABLE, CANDIDATE)
        )
        poll(10)
        ledger.append_predictions(answered(f"s{n}", STABLE, "1") for n in range(30))
        ledger.append_predictions(answered(f"c{n}", CANDIDATE, "0") for n in range(10))
        poll(delay)
        ledger.append_labels(truth(f"{who}{n}", "1") for who in "sc" for n in range(30))
        poll(delay + 60)
        source.close()
        ledger.close()
    assert [one.error for one in windows if one.error] == []
    cohorts = [one.coverage for one in windows if one.coverage]
    assert [sum(one[arm].labelled for one in cohorts) for arm in (0, 1)] == [30, 10]


def test_an_unreachable_prometheus_is_awaited_but_an_older_stable_runtime_is_not():
    story = Scraped()
    read = source_on(story.memory).read_interface
    story.memory.away = True
    assert compare_models(read, spec(), STABLE, CANDIDATE).is_pending
    story.memory.away = False
    story.go(30)
    assert not compare_models(read, spec(), STABLE, CANDIDATE).is_pending


def test_a_prometheus_that_stays_unreachable_is_not_awaited_for_long():
    story = Scraped()
    read = source_on(story.memory).read_interface
    story.memory.away = True
    assert compare_models(read, spec(), STABLE, CANDIDATE).is_pending
    story.go(100)
    found = compare_models(read, spec(), STABLE, CANDIDATE)
    assert found.unknown
    assert not found.is_pending


@pytest.mark.parametrize(("maximum", "may_reject_more"), [(120, False), (50, True)])
def test_only_a_breaking_input_change_explains_rejections(maximum, may_reject_more):
    age = InputInterface(name="age", type="float", usual=(18, 90))
    inputs = {STABLE: age, CANDIDATE: age.model_copy(update={"maximum": maximum})}
    models = {name: ModelInterface(inputs=(one,)) for name, one in inputs.items()}
    assert compare_models(models.get, spec(), STABLE, CANDIDATE).may_reject_more is may_reject_more


@pytest.mark.parametrize("stable", [ModelInterface(inputs=()), UnknownInterface("no package")])
def test_the_default_segment_columns_are_the_candidates(stable):
    candidate = ModelInterface.model_validate({"inputs": [], "segments": [{"column": "group"}]})
    models = {STABLE: stable, CANDIDATE: candidate}
    assert compare_models(models.get, spec(), STABLE, CANDIDATE).segments == ("group",)
