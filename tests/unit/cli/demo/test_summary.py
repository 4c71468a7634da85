"""The summary of a demo's results."""

from dataclasses import replace
from itertools import pairwise

import pytest
from sluice.services.demo.summary import SHOWN_FAILURES, build_summary
from support.cli.demo_played import CANDIDATE, STABLE, answer, promoted, taken_back


@pytest.fixture(scope="module")
def good(tmp_path_factory):
    return promoted(tmp_path_factory.mktemp("good"))


@pytest.fixture(scope="module")
def bad(tmp_path_factory):
    return taken_back(tmp_path_factory.mktemp("bad"))


def rollout(played, *answers):
    (told,) = build_summary(12.34, answers, [played])["rollouts"]
    return told


def routed(played):
    """Return the times at which the candidate entered and left the reported routes."""
    looks = [
        (replayed.seen.now.timestamp(), replayed.seen.serving.routes) for replayed in played.replay
    ]
    has = [(at, routes is not None and CANDIDATE in routes.weights) for at, routes in looks]
    came = next(at for at, there in has if there)
    went = next((at for (_, was), (at, there) in pairwise(has) if was and not there), None)
    return came, went


def test_a_promoted_candidate_with_one_error_has_no_rollback_time(good):
    came, _ = routed(good)
    told = rollout(good, answer(came + 1, route=CANDIDATE, status=500))
    assert (told["outcome"], told["user_errors"]) == ("Promoted", 1)
    assert told["first_bad_answer_to_zero_weight_seconds"] is None


def test_the_rollback_time_starts_at_the_first_error_of_the_candidate(bad):
    came, went = routed(bad)
    first = came + 0.25
    told = rollout(
        bad,
        answer(came - 0.1, status=500),
        answer(first + 0.1, route=CANDIDATE, status=500),
        answer(first, route=CANDIDATE, status=503),
        answer(went + 0.5),
    )
    assert told["outcome"] == "RolledBack"
    assert told["first_bad_answer_to_zero_weight_seconds"] == round(went - first, 2) > 0


def test_a_candidate_without_errors_has_no_rollback_time(bad):
    told = rollout(bad, answer(bad.began + 1, status=500))
    assert told["first_bad_answer_to_zero_weight_seconds"] is None


def test_only_responses_during_an_act_count_for_it(good):
    told = rollout(
        good,
        answer(good.began - 1, route=CANDIDATE),
        answer(good.began + 1, route=CANDIDATE),
        answer(good.began + 1, route=STABLE),
        answer(good.ended + 1, route=CANDIDATE),
    )
    assert (told["requests"], told["answered_by_candidate"]) == (2, 1)


def test_an_error_counts_for_the_candidate_only_during_its_rollout(bad):
    during, after = bad.began + 1, bad.ended + 1
    told = build_summary(
        1,
        [
            answer(during, route=CANDIDATE, status=500),
            answer(during, route=STABLE, status=500),
            answer(after, route=CANDIDATE, status=500),
            answer(during, route="", status=0),
        ],
        [bad],
    )
    assert told["user_errors_outside_candidate"] == 3
    assert [one["route"] for one in told["failures_outside_candidate"]] == [STABLE, CANDIDATE, ""]


def test_many_failures_are_counted_and_a_few_are_listed(bad):
    failures = [answer(bad.began, status=500) for _ in range(SHOWN_FAILURES + 5)]
    told = build_summary(1, failures, [bad])
    assert told["user_errors_outside_candidate"] == SHOWN_FAILURES + 5
    assert len(told["failures_outside_candidate"]) == SHOWN_FAILURES


def test_latency_covers_only_successful_responses():
    answers = [answer(1.0, seconds=n / 1000) for n in range(1, 101)]
    slow_failure = answer(1.0, seconds=9.0, status=500)
    told = build_summary(1, [*answers, slow_failure], [])
    assert told["latency_ms"] == {"p50": 50.0, "p99": 99.0}
    assert build_summary(1, [slow_failure], [])["latency_ms"] == {"p50": None, "p99": None}


def test_the_summary_reports_whether_every_decision_replays_identically(bad):
    assert rollout(bad)["replays_identically"] is True
    changed = [replace(replayed, equal=number != 3) for number, replayed in enumerate(bad.replay)]
    assert rollout(replace(bad, replay=changed))["replays_identically"] is False


def test_the_verdict_and_the_samples_are_those_of_the_last_decision(bad):
    last = bad.replay[-1].decision.status.gates["errors"].evidence
    told = rollout(bad)
    assert told["gates"] == {"errors": "Harm"}
    assert told["samples"] == {"errors": last.samples}
    assert last.samples > 0


def test_a_request_that_was_open_at_the_rollback_counts_for_the_candidate(bad):
    slow = replace(answer(bad.ended + 0.5, route=CANDIDATE, status=500), seconds=0.9)
    assert build_summary(12.34, [slow], [bad])["failures_outside_candidate"] == []
