"""The windows that the simulated world provides for the additional gates."""

from datetime import timedelta

import pytest
from sluice_core.types import DesiredTraffic, GateQuery, Kpi, Revision, Window
from sluice_operator.simulation.behaviour import Behaviour, Incident, Traffic
from sluice_operator.simulation.world import World

ONE = Revision(name="churn-one", uri="models:/churn/1")
TWO = Revision(name="churn-two", uri="models:/churn/2")
SECOND, MINUTE = timedelta(seconds=1), timedelta(minutes=1)


def serving(
    routing: DesiredTraffic, stable: Behaviour, candidate: Behaviour, traffic: Traffic
) -> World:
    """Return a world with the routing in effect, after a minute without candidate traffic."""
    world = World(behaviours={ONE.uri: stable, TWO.uri: candidate}, traffic=traffic, seed=4)
    world.route("churn", DesiredTraffic(stable=ONE, candidate=TWO))
    world.advance(MINUTE)
    world.route("churn", DesiredTraffic(stable=ONE, candidate=TWO))
    world.route("churn", routing)
    assert world.routes == routing.routes
    return world


def seen(world: World, metric: str, comparison: str, minutes: int = 10, **more) -> Window:
    """Return the window of a gate for the given minutes after its first query."""
    ask = {"gate": "g", "metric": metric, "comparison": comparison} | more
    (first,) = world.windows("", (GateQuery(stable=ONE.name, candidate=TWO.name, **ask),))
    for _ in range(minutes):
        world.advance(MINUTE)
    question = GateQuery(stable=ONE.name, candidate=TWO.name, cursor=first.cursor, **ask)
    (window,) = world.windows("", (question,))
    return window


def split(candidate: Behaviour, traffic: Traffic | None = None, weight: int = 50) -> World:
    routing = DesiredTraffic(stable=ONE, candidate=TWO, weight=weight)
    return serving(routing, Behaviour(), candidate, traffic or Traffic(per_second=100))


def test_classes_are_counted_for_both_and_sum_to_the_requests():
    window = seen(split(Behaviour(classes=(0.5, 0.3, 0.2))), "PredictionShift", "Relative")
    assert window.table.names == ("0", "1", "2")
    assert sum(window.table.candidate) == window.candidate.total
    assert window.table.stable[0] / window.stable.total == pytest.approx(0.7, abs=0.02)
    assert window.table.candidate[0] / window.candidate.total == pytest.approx(0.5, abs=0.02)


def test_disagreeing_pairs_need_no_label():
    world = serving(
        DesiredTraffic(stable=ONE, candidate=TWO, mirror=100),
        Behaviour(),
        Behaviour(differs=0.1),
        Traffic(per_second=50, label_delay=timedelta(days=2)),
    )
    pairs = seen(world, "PredictionShift", "Paired").pairs
    assert pairs.worse / pairs.total == pytest.approx(0.1, abs=0.01)
    assert pairs.better == 0


def test_exceedance_counts_fall_as_the_edge_rises():
    window = seen(split(Behaviour(slow=0.04)), "LatencyExceedance", "Relative")
    main, far, farther, near, nearer = window.table.candidate
    assert main == window.candidate.bad
    assert farther < far < main < near < nearer < window.candidate.total
    assert near / window.candidate.total == pytest.approx(0.16, abs=0.02)


def test_mature_predictions_are_counted_with_the_labels_that_arrived():
    traffic = Traffic(per_second=50, label_delay=MINUTE)
    world = split(Behaviour(wrong=0.3, coverage=0.9), traffic)
    window = seen(world, "Accuracy", "Relative", maturity=timedelta(minutes=3))
    _, cohort = window.coverage
    assert cohort.matured == pytest.approx(7 * 60 * 25, rel=0.05)
    assert cohort.labelled / cohort.matured == pytest.approx(0.9, abs=0.02)
    assert (window.candidate.total, window.candidate.bad) == (cohort.labelled, cohort.wrong)
    assert cohort.wrong / cohort.labelled == pytest.approx(0.3, abs=0.03)


def test_labels_that_arrive_after_the_maturity_are_not_counted():
    traffic = Traffic(per_second=50, label_delay=timedelta(minutes=5))
    window = seen(
        split(Behaviour(), traffic), "LabelCoverage", "Relative", maturity=timedelta(minutes=3)
    )
    assert all(cohort.matured > 0 and cohort.labelled == 0 for cohort in window.coverage)
    assert window.candidate is None


def test_kpi_values_are_clipped_to_their_bounds():
    world = split(Behaviour(worth=((1.0, 0.1), (500.0, 0.01))))
    kpi = Kpi(name="purchase", lowest=0.0, highest=10.0)
    _, worth = seen(world, "BusinessKPI", "Relative", kpi=kpi, maturity=MINUTE).worth
    assert worth.total / worth.count == pytest.approx(0.1 + 0.1, rel=0.1)
    assert worth.squares / worth.count == pytest.approx(0.1 + 1.0, rel=0.1)


def test_regression_errors_are_summed_over_labelled_predictions_and_clipped():
    world = split(Behaviour(mean_error=30.0, coverage=0.5))
    window = seen(world, "MeanAbsoluteError", "Relative", maturity=MINUTE)
    stable, candidate = window.worth
    assert stable.total / stable.count == pytest.approx(1.0, rel=0.05)
    assert candidate.total / candidate.count == pytest.approx(30.0, rel=0.05)
    assert window.coverage[1].labelled == candidate.count < 0.6 * window.coverage[1].matured
    cut = seen(world, "MeanAbsoluteError", "Relative", maturity=MINUTE, highest_error=6.0).worth
    assert cut[1].total == 6.0 * cut[1].count


def test_paired_errors_are_correlated():
    world = serving(
        DesiredTraffic(stable=ONE, candidate=TWO, mirror=100),
        Behaviour(),
        Behaviour(mean_error=2.0),
        Traffic(per_second=50),
    )
    window = seen(world, "MeanAbsoluteError", "Paired")
    stable, candidate = window.worth
    assert candidate.total / stable.total == pytest.approx(2.0, rel=0.02)
    assert window.products == pytest.approx(2.0 * stable.squares, rel=0.05)


def test_inputs_are_counted_in_the_bins_of_the_profile():
    traffic = Traffic(per_second=100, inputs=(0.4, 0.2, 0.2, 0.2))
    table = seen(split(Behaviour(), traffic), "FeatureDrift", "Absolute").table
    assert table.names == ("x|0", "x|1", "x|2", "x|3")
    assert table.shares == (0.25, 0.25, 0.25, 0.25)
    assert table.candidate[0] / sum(table.candidate) == pytest.approx(0.4, abs=0.02)


def test_a_candidate_with_pull_gets_more_than_its_weight():
    window = seen(split(Behaviour(pull=1.2), weight=10), "SampleRatio", "Absolute")
    share = window.candidate.total / (window.candidate.total + window.stable.total)
    assert share == pytest.approx(0.12 / (0.12 + 0.9), abs=0.005)


def test_an_incident_hits_both_while_it_lasts():
    incident = Incident(begins=5 * MINUTE, lasts=5 * MINUTE, factor=20.0)
    world = split(Behaviour(), Traffic(per_second=200, incidents=(incident,)))
    before = seen(world, "ErrorRate", "Relative", minutes=4)
    during = seen(world, "ErrorRate", "Relative", minutes=5)
    for arm, calm in ((during.stable, before.stable), (during.candidate, before.candidate)):
        assert arm.bad / arm.total > 10 * calm.bad / calm.total


def test_the_load_varies_over_the_day():
    traffic = Traffic(per_second=100, daily=0.8, daybreak=timedelta(hours=6))
    high = seen(split(Behaviour(), traffic), "ErrorRate", "Relative").stable.total
    low = seen(
        split(Behaviour(), Traffic(per_second=100, daily=0.8, daybreak=timedelta(hours=18))),
        "ErrorRate",
        "Relative",
    ).stable.total
    assert high / low == pytest.approx(1.8 / 0.2, rel=0.1)


def test_a_request_that_keeps_failing_is_counted_at_each_attempt():
    plain, tried = (
        seen(
            split(Behaviour(error_rate=0.1), Traffic(per_second=100, retries=n)),
            "ErrorRate",
            "Relative",
        )
        for n in (0, 5)
    )
    assert tried.candidate.bad == 6 * plain.candidate.bad
    assert tried.candidate.total == plain.candidate.total + 5 * plain.candidate.bad


def test_unrest_clusters_errors_without_adding_any():
    def errors(unrest: float) -> list[int]:
        world = split(Behaviour(), Traffic(per_second=400, unrest=unrest))
        return [seen(world, "ErrorRate", "Relative", minutes=1).stable.bad for _ in range(120)]

    calm, restless = errors(0.0), errors(1.0)
    assert sum(restless) == pytest.approx(sum(calm), rel=0.35)
    assert spread(restless) > 5 * spread(calm)


def spread(values: list[int]) -> float:
    """Return the ratio of variance to mean, which is 1 for independent errors."""
    mean = sum(values) / len(values)
    return sum((value - mean) ** 2 for value in values) / len(values) / mean


def test_an_additional_gate_does_not_change_the_windows_of_others():
    one, other = split(Behaviour()), split(Behaviour())
    seen(other, "PredictionShift", "Relative", minutes=0)
    assert seen(one, "ErrorRate", "Relative") == seen(other, "ErrorRate", "Relative")
