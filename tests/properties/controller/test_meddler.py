"""Another client edits the traffic object every second, for longer than the operator tolerates."""

import pytest
from sluice_kube.resources import EVENT, MODEL_DEPLOYMENT
from support.messages import assert_message
from support.operator.storm import Storm, Weather
from support.operator.story import KEY, STORIES

VERSIONS = ("2.6.0", "1.17.1")
STORY = STORIES["meddled again and again"]


@pytest.fixture(scope="module", params=VERSIONS)
def storm(request):
    storm = Storm(7, STORY, Weather(calm_after=200), request.param)
    end = storm.run()
    assert (end.wrong, end.stuck) == ([], "")
    return storm


def statuses(storm):
    bodies = [change.body for change in storm.memory.changes(MODEL_DEPLOYMENT)]
    return [body["status"] for body in bodies if "status" in body]


def condition(status, kind):
    return next(one for one in status["conditions"] if one["type"] == kind)["status"]


@pytest.mark.slow
def test_a_rollout_is_paused_when_its_traffic_is_edited_repeatedly(storm):
    paused = [status for status in statuses(storm) if "pause" in status]
    assert {status["pause"]["reason"] for status in paused} == {"TrafficDrift"}
    assert {condition(status, "Paused") for status in paused} == {"True"}
    assert {condition(status, "TrafficVerified") for status in paused} == {"False"}
    assert condition(paused[-1], "Stalled") == "True"
    assert {status["traffic"]["desiredWeight"] for status in paused} == {10}


@pytest.mark.slow
def test_the_rollout_resumes_automatically_when_the_edits_stop(storm):
    found = statuses(storm)
    last_pause = max(n for n, status in enumerate(found) if "pause" in status)
    after = found[last_pause + 1]
    assert condition(after, "Paused") == "False"
    assert storm.memory.get(MODEL_DEPLOYMENT, *KEY)["status"]["phase"] == "Healthy"
    assert found[-1]["history"][-1]["outcome"] == "Promoted"


def test_each_reverted_edit_is_reported_with_the_object(storm):
    told = [body["note"] for body in storm.memory.list(EVENT) if body["reason"] == "PutBack"]
    assert told
    kind = storm.seldon.traffic.kind
    assert all(f"{kind} churn" in note for note in told)
    assert_message(told[0].partition("; ")[0], f"{kind} churn", mask=[r"\(.*\)"])


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
def test_no_revert_is_reported_without_an_external_edit(version):
    storm = Storm(7, STORIES["abort and retry"], Weather(calm_after=200), version)
    storm.run()
    assert "PutBack" not in [body["reason"] for body in storm.memory.list(EVENT)]


def test_pause_and_resume_are_reported_as_events(storm):
    told = [body["reason"] for body in storm.memory.list(EVENT)]
    assert "Paused" in told
    assert "Resumed" in told
