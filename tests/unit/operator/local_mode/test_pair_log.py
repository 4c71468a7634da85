"""Gates on a real ledger's pair log, through the controller, its restarts and its record."""

import random
import re
from dataclasses import replace
from datetime import timedelta

import numpy as np
import pytest
from sluice.services.history.explain import format_outcome
from sluice.services.history.source import _attempt_from_home
from sluice.services.installation.target import Target
from sluice.services.review.queue import ReviewQueue
from sluice.services.rollout_page.page import read_rollout_page
from sluice_base.tags import name_weight_tag
from sluice_cli.main import app
from sluice_core.api.defaults import apply_defaults
from sluice_core.api.metric import TALLY_METRICS
from sluice_core.api.status import NotificationStatus
from sluice_core.phase import Phase
from sluice_core.tally import Tally, TallyQuery
from sluice_core.types import ActionVerb, GateQuery, ModelComparison
from sluice_judge.pairs import table
from sluice_ledger.segments import build_segment_key
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.local_mode.controller import Controller
from sluice_operator.rollout.queries import build_queries
from support.ledger.inputs import record_inputs
from support.ledger.rows import answered, truth
from support.ledger.world import sqlite_world
from support.local.simulated import NAME, SimulatedLaptop, revision_name, wanted
from support.rollout.pairs import ACCURACY, DETECT, DETECTION, HOUR, binary, shadow_policy
from support.rollout.screens import read_view, show_rollout
from support.rollout.shadow import SimulatedPairLog
from typer.testing import CliRunner

ROWS = 1_200
STABLE, CANDIDATE = revision_name("1"), revision_name("2")
QUERY = GateQuery(
    gate="g",
    metric="BrierScore",
    comparison="Paired",
    stable=STABLE,
    candidate=CANDIDATE,
    tally=TallyQuery(positive="1"),
    since=0,
)


@pytest.fixture
def world(tmp_path):
    with sqlite_world(tmp_path) as made:
        yield made


@pytest.fixture
def ledger(world):
    with world.open() as opened:
        yield opened


@pytest.fixture
def laptop(tmp_path, world, ledger):
    class Laptop(SimulatedLaptop):
        def restart(self):
            clients = replace(
                self.world.clients,
                evidence=EvidenceByMetric(
                    dict.fromkeys(LedgerEvidence.METRICS, LedgerEvidence(lambda: ledger))
                ),
                compare_models=lambda *_: ModelComparison(task="Classification", objective=DETECT),
                builtin_metrics=frozenset(TALLY_METRICS),
            )
            self.controller = Controller(self.home, clients, self.hear, clock=lambda: self.seconds)
            self.controller.explainer._open_ledger = lambda _: world.open()

    return Laptop.at(tmp_path / "home").wants("1").until(Phase.HEALTHY)


def predict(ledger, pairs, rows=range(ROWS), *, mirrored=True, is_stable_mirrored=False):
    ledger.append_predictions(
        answered(
            f"r{row}",
            name,
            str(pairs.predictions[model, row]),
            deployment=NAME,
            confidence=float(pairs.confidences[model, row]),
            mirrored=mirrored if model else is_stable_mirrored,
        )
        for model, name in enumerate((STABLE, CANDIDATE))
        for row in rows
    )


def label(ledger, labels, rows=range(ROWS)):
    ledger.append_labels(truth(f"r{row}", str(labels[row]), correction=True) for row in rows)


def start(laptop, gate, **policy):
    laptop.home.apply(wanted("2", **shadow_policy(gate, **policy)))
    laptop.until(Phase.SHADOWING).run(2)


def find_quality(laptop):
    conditions = read_view(laptop.home.rollouts.find(NAME))["conditions"]
    return next(one["reason"] for one in conditions if one["type"] == "QualityJudged")


@pytest.mark.parametrize("seed", range(3))
def test_the_sums_depend_on_neither_order_nor_restarts_nor_earlier_labels(world, ledger, seed):
    pairs, rng, tally, cursor = binary(noise=1), random.Random(seed), Tally(), ""
    wrong = (np.full(300, "1"), np.full(300, "0"))
    for first in range(0, 300, 50):
        steps = [(label, one) for one in (*wrong, pairs.labels)]
        steps.insert(rng.randrange(4), (predict, pairs))
        for write, values in steps:
            write(ledger, values, range(first, first + 50))
            world.clock.turn(rng.choice((0, 30, 3_000)))
            source = LedgerEvidence(lambda: ledger)
            (window,) = source.windows(NAME, (replace(QUERY, cursor=cursor),))
            tally, cursor = table.add_tallies(tally, window.tally), window.cursor
    expected = SimulatedPairLog(pairs).window(QUERY, 300 * HOUR // len(pairs.labels)).tally
    found, known = (np.sum(list(one.cohorts.values()), axis=0) for one in (tally, expected))
    assert found[: table.CORRECTED] == pytest.approx(known[: table.CORRECTED])
    assert len(tally.cohorts) > 1


def test_the_rows_of_a_named_user_share_a_bucket_with_their_late_labels(ledger):
    ledger.append_predictions(
        answered(
            f"r{row}",
            name,
            "1",
            deployment=NAME,
            confidence=0.9,
            mirrored=name == CANDIDATE,
            subject=f"user{row // 10}" if row < 30 else None,
        )
        for name in (STABLE, CANDIDATE)
        for row in range(40)
    )
    label(ledger, ["0"] * 40, range(40))
    (window,) = LedgerEvidence(lambda: ledger).windows(NAME, (QUERY,))
    counts = [(one[0], one[table.USER_LOSSES.start]) for one in window.tally.users.values()]
    assert counts == [(10, 10)] * 3


def test_a_maturity_beyond_the_retention_is_reported(ledger):
    class ShortRetention:
        last_arrival, put_document = ledger.last_arrival, ledger.put_document

        def query(self, query):
            return replace(ledger.query(query), retention_seconds=30 * 86_400)

    query = replace(QUERY, maturity=timedelta(days=60))
    (window,) = LedgerEvidence(ShortRetention).windows(NAME, (query,))
    assert "period to 90 days" in window.error


@pytest.mark.slow
def test_a_trade_off_and_its_acceptance_survive_restarts_and_replay(laptop, ledger):
    start(laptop, DETECTION)
    predict(ledger, pairs := binary(flags=2))
    label(ledger, pairs.labels)
    laptop.run(3).restart()
    assert (laptop.run(2).status.pause.reason, find_quality(laptop)) == (
        "TradeOff",
        "QualityTradeOff",
    )
    laptop.ask(ActionVerb.ACCEPT, "2")
    laptop.run(1).restart()
    assert laptop.until(Phase.HEALTHY).status.stable.name == CANDIDATE
    assert all(one.equal for one in laptop.home.replay(NAME, 2))


@pytest.mark.slow
def test_corrections_overturn_a_promotion_after_a_restart(laptop, world, ledger):
    start(laptop, ACCURACY)
    predict(ledger, pairs := binary(noise=3))
    label(ledger, pairs.predictions[1])
    laptop.until(Phase.HEALTHY).run(1)
    assert find_quality(laptop) == "QualitySafe"
    label(ledger, pairs.labels)
    laptop.restart()
    laptop.run(2).restart()
    laptop.run(2)
    assert find_quality(laptop) == "VerdictOverturned"
    assert [event.reason for event in laptop.told].count("VerdictOverturned") == 1
    assert all(one.equal for one in laptop.home.replay(NAME, 2))


@pytest.mark.slow
def test_the_follow_up_continues_through_restarts_and_a_failed_attempt(laptop, ledger):
    start(laptop, ACCURACY)
    predict(ledger, pairs := binary(noise=3))
    label(ledger, pairs.predictions[1])
    laptop.until(Phase.HEALTHY).run(1)
    laptop.home.apply(wanted("3", **shadow_policy(ACCURACY)))
    laptop.until(Phase.SHADOWING).run(2).restart()
    laptop.ask(ActionVerb.ABORT, "3")
    laptop.until(Phase.ROLLED_BACK).run(2).restart()
    label(ledger, pairs.labels)
    laptop.run(2).restart()
    assert CANDIDATE in laptop.run(2).status.follow_up.overturned
    assert find_quality(laptop) == "VerdictOverturned"
    assert [event.reason for event in laptop.told].count("VerdictOverturned") == 1
    laptop.ask(ActionVerb.ACCEPT, "2")
    laptop.run(2)
    promotion, failure = (_attempt_from_home(laptop.home, NAME, number) for number in (2, 3))
    assert all(one.equal for attempt in (2, 3) for one in laptop.home.replay(NAME, attempt))
    assert not [*promotion.mismatched, *failure.mismatched]
    assert re.search("was promoted .* contradict it.* A user accepted", format_outcome(promotion))


def test_labels_in_a_backtest_step_are_not_reported_as_unpaired(laptop, world, ledger):
    policy = shadow_policy(ACCURACY)
    policy["strategy"]["steps"].insert(0, {"backtest": {"onInconclusive": "Pause"}})
    laptop.home.apply(wanted("2", **policy))
    status = laptop.run(6).status
    source, cursor = LedgerEvidence(lambda: ledger, world.clock), ""
    queries = build_queries(apply_defaults(wanted("2", **policy).spec), status)
    query = next(one for one in queries if one.gate == "quality")
    for batch in range(4):
        rows = range(20 * batch, 20 * batch + 20)
        ledger.append_predictions(answered(f"r{one}", STABLE, "1", deployment=NAME) for one in rows)
        label(ledger, ["1"] * 80, rows)
        world.clock.turn(20)
        (window,) = source.windows(NAME, (replace(query, cursor=cursor),))
        cursor = window.cursor
    assert (status.step, window.unpaired) == (0, None)


def test_a_canary_without_a_shadow_pauses_on_lost_recall(laptop, world, ledger):
    steps = [{"setWeight": 50}, {"pause": {"duration": "1h"}}]
    gates = [{"name": "shift", "metric": "LabelCoverage", "labels": {"maturity": "9h"}}]
    laptop.home.apply(wanted("2", strategy={"type": "Canary", "steps": steps}, gates=gates))
    laptop.until(Phase.PROGRESSING).run(2)
    predict(ledger, pairs := binary(flags=0), mirrored=False)
    label(ledger, pairs.labels, np.flatnonzero(pairs.labels[:ROWS] == "1"))
    world.clock.turn(120)
    status = laptop.run(3).status
    assert "gate canary-recall" in status.pause.message
    assert status.gates["canary-quality"].evidence.samples == 0


@pytest.mark.slow
def test_reviews_decide_through_restarts_and_their_corrections_overturn_it(laptop, ledger):
    def review(rows, labels):
        ledger.append_labels(
            truth(one.request_id, str(labels[int(one.request_id[1:])]), by="ann", correction=True)
            for one in rows
        )
        laptop.run(2).restart()

    start(laptop, DETECTION, onLateHarm="Report")
    predict(ledger, pairs := binary(noise=0.3))
    laptop.run(3)
    rows = ReviewQueue(ledger).read(NAME)
    review(rows[:20], pairs.labels)
    review(rows[20:], pairs.labels)
    laptop.until(Phase.HEALTHY).run(1)
    assert (find_quality(laptop), ReviewQueue(ledger).read(NAME)) == ("QualitySafe", [])
    review(rows, np.where(pairs.predictions[1] == "1", "0", "1"))
    laptop.run(2)
    assert find_quality(laptop) == "VerdictOverturned"
    assert all(one.equal for one in laptop.home.replay(NAME, 2))


def test_unlabelled_pairs_of_an_earlier_attempt_do_not_waive_the_days(laptop, ledger):
    pairs, later = binary(), range(ROWS, 2 * ROWS)
    predict(ledger, pairs)
    start(laptop, ACCURACY | {"minDays": 7, "minSamples": 500})
    predict(ledger, pairs, later)
    label(ledger, pairs.labels, later)
    evidence = laptop.run(5).status.gates["quality"].evidence
    assert (laptop.status.phase, evidence.samples) == (Phase.SHADOWING, ROWS)
    assert evidence.verdict == "Inconclusive"


@pytest.mark.slow
def test_requests_after_a_promotion_undo_it_through_restarts(laptop, ledger, world):
    def find_note():
        shown = show_rollout(laptop.home.rollouts.find(NAME))
        return " ".join(shown.partition("\nscoring: ")[2].split())

    pairs = promote(laptop, ledger, world)
    predict(ledger, pairs, rows := range(ROWS, 2 * ROWS), mirrored=False)
    label(ledger, pairs.labels, rows)
    laptop.pass_time(timedelta(minutes=10))
    laptop.run(6).restart()
    assert laptop.run(6).status.gates["quality"].evidence.samples == ROWS
    assert laptop.status.scoring.labels == ROWS
    assert f"{ROWS:,} labels so far" in find_note()
    flipped = np.where(pairs.labels == "1", "0", "1")
    worse = replace(pairs, predictions=np.stack((pairs.predictions[0], flipped)))
    predict(ledger, worse, rows := range(2 * ROWS, 3 * ROWS), mirrored=False)
    label(ledger, pairs.labels, rows)
    assert laptop.run(6).until(Phase.ROLLED_BACK).status.stable.name == STABLE
    assert all(one.equal for attempt in (2, 3) for one in laptop.home.replay(NAME, attempt))


def read_explanation(laptop, reason):
    """Return the sentence, which a notification, the terminal and the console must have."""
    entry = NotificationStatus(attempt=laptop.status.attempt, reason=reason, message="Found")
    sent = laptop.controller.explainer.add_summary(("default", NAME), entry).message
    laptop.run(2)
    shown = CliRunner().invoke(app, ["rollout", "get", NAME, "--home", str(laptop.home.root)])
    (stored,) = laptop.home.rollouts.find(NAME)["status"]["explanations"]
    assert (stored["attempt"], sent) == (2, f"Found. {stored['summary']}")
    assert stored["summary"] in " ".join(shown.stdout.split())
    assert read_rollout_page(Target(home=laptop.home.root), NAME).why.summary == stored["summary"]
    return stored["summary"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("policy", "reason"),
    [
        ({"onLateHarm": "Report"}, "VerdictOverturned"),
        ({}, "LateHarm"),
        ({"bake": "1h"}, "LateHarm"),
    ],
)
@pytest.mark.parametrize("is_recorded", [False, True])
def test_harm_on_requests_after_a_promotion_is_explained(
    laptop, ledger, world, policy, reason, is_recorded
):
    start(laptop, ACCURACY | {"minSamples": 100}, **policy)
    predict(ledger, pairs := binary())
    label(ledger, pairs.labels)
    laptop.until(Phase.BAKING if "bake" in policy else Phase.HEALTHY).run(3)
    world.clock.turn(60)
    rows, is_hit = range(ROWS, 2 * ROWS), np.arange(len(pairs.labels)) % 3 == 0
    flagged = np.where(is_hit, "1", pairs.predictions[0])
    worse = replace(pairs, predictions=np.stack((pairs.predictions[0], flagged)))
    predict(ledger, worse, rows, mirrored=False, is_stable_mirrored=True)
    label(ledger, pairs.labels, rows)
    if is_recorded:
        regions = {"region": np.where(is_hit, "east", "west")[rows].tolist()}
        record_inputs(ledger, NAME, regions, ids=[f"r{one}" for one in rows], at=world.clock())
    with laptop.controller.explainer.run():
        laptop.pass_time(timedelta(minutes=10))
        summary = read_explanation(laptop.run(30), reason)
    expected = 'where region = "east"' if is_recorded else 'where label = "0"'
    assert expected in summary


@pytest.mark.slow
@pytest.mark.parametrize("on_harm", ["Report", "Undo"])
def test_corrections_that_overturn_a_shadow_are_explained(laptop, ledger, on_harm):
    start(laptop, ACCURACY, onLateHarm=on_harm)
    predict(ledger, pairs := binary(noise=3))
    label(ledger, pairs.predictions[1])
    laptop.until(Phase.HEALTHY).run(1)
    label(ledger, pairs.labels)
    with laptop.controller.explainer.run():
        assert re.search(f"{ROWS:,} rows|extra loss", read_explanation(laptop.run(30), "LateHarm"))


def promote(laptop, ledger, world):
    start(laptop, ACCURACY | {"minSamples": 100})
    predict(ledger, pairs := binary())
    label(ledger, pairs.labels)
    laptop.until(Phase.HEALTHY).run(3)
    world.clock.turn(60)
    return pairs


def read_later_labels(laptop):
    laptop.pass_time(timedelta(minutes=10))
    return laptop.run(6).status


def test_copies_of_unlucky_rows_undo_no_promotion(laptop, ledger, world):
    pairs, rows = promote(laptop, ledger, world), range(ROWS, 2 * ROWS)
    places = np.arange(2 * ROWS) % 30
    labels = pairs.labels[places]
    unlucky = np.where(places < 5, np.where(labels == "1", "0", "1"), labels)
    outputs = {
        "predictions": np.stack((labels, unlucky)),
        "confidences": pairs.confidences[:, places],
    }
    predict(ledger, replace(pairs, **outputs), rows, mirrored=False)
    label(ledger, labels, rows)
    status = read_later_labels(laptop)
    assert (status.phase, status.stable.name) == (Phase.HEALTHY, CANDIDATE)
    assert status.scoring.labels == ROWS


@pytest.mark.parametrize(("flipped", "stable"), [(0, CANDIDATE), (1, STABLE)])
def test_labels_that_fit_neither_model_undo_no_promotion(laptop, ledger, world, flipped, stable):
    """One model is wrong on a fifth of the rows, and the labels are at first sent upside down."""
    pairs, rows = promote(laptop, ledger, world), range(ROWS, 2 * ROWS)
    inverted, predictions = np.where(pairs.labels == "1", "0", "1"), pairs.predictions.copy()
    predictions[flipped, ::5] = inverted[::5]
    predict(ledger, replace(pairs, predictions=predictions), rows, mirrored=False)
    label(ledger, inverted, rows)
    status = read_later_labels(laptop)
    assert (status.phase, status.stable.name) == (Phase.HEALTHY, CANDIDATE)
    assert "fit neither model (UnrelatedLabels)" in status.scoring.problem
    laptop.restart()
    label(ledger, pairs.labels, rows)
    assert read_later_labels(laptop).scoring.problem == ""
    world.clock.turn(HOUR)  # corrected labels count once no further corrections are expected
    read_later_labels(laptop)
    assert laptop.run(20).status.stable.name == stable


def test_weights_are_read_from_the_previous_model_after_a_promotion(ledger):
    weight = {build_segment_key(STABLE, name_weight_tag("amount")): "3"}
    for row, truly in enumerate("0101"):
        wrong = answered(f"r{row}", CANDIDATE, "1", deployment=NAME)
        right = answered(f"r{row}", STABLE, truly, deployment=NAME, mirrored=True, segments=weight)
        ledger.append_predictions([wrong, right])
    label(ledger, np.array(list("0101")), range(4))
    tally = TallyQuery(positive="1", weight="amount", weighted_metric="Accuracy")
    query = replace(QUERY, metric="WeightedLoss", tally=tally, mirrors_stable=True)
    (window,) = LedgerEvidence(lambda: ledger).windows(NAME, (query,))
    _, stable, candidate, *_ = table.sum_cohorts(window.tally.cohorts)[table.LOSSES]
    assert (window.tally.weighted, stable, candidate > 0) == ((4, 0), 0, True)
