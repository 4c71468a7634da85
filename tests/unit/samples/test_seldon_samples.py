"""Samples through the reconciler and the Seldon engine, with a good and a bad candidate."""

from dataclasses import dataclass
from functools import cache

import pytest
from sluice_kube.resources import (
    GATE_TEMPLATE,
    ROLLOUT_ACTION,
    SECRET,
    SELDON_DEPLOYMENT,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    VIRTUAL_SERVICE,
    name_of,
)
from support.operator.samples import SAMPLES, build_spec, read_documents
from support.operator.simulated_stage import SimulatedStage
from support.operator.stage import BAD, BETTER, GOOD, WRONG
from support.operator.statuses import has_tried_twice, in_phase

NAME = "churn"


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial:
    """What a sample must do with a bad candidate."""

    bad: str
    """The URI of a candidate that is bad in what the sample checks."""
    gates: tuple[str, ...]
    """The gates that may detect it."""
    peak: int
    """The highest weight that it gets."""


TRIALS = {
    "canary": Trial(bad=BAD, gates=("errors", "slo"), peak=5),
    "shadow": Trial(bad=WRONG, gates=("no-worse",), peak=0),
    "blue-green": Trial(bad=BAD, gates=("alive",), peak=0),
    "manual-approval": Trial(bad=BAD, gates=("errors", "slo"), peak=0),
    "seldon-v1": Trial(bad=BAD, gates=("errors", "slo"), peak=10),
    "templates": Trial(bad=BAD, gates=("errors", "slo"), peak=10),
}
ONLY_SIMULATED = {"ab-test", "defaults", "immediate", "shadow-then-canary"}
"""They need no other kind of object than those above. test_samples.py simulates every sample."""


def begin(sample, uri):
    """Return a stage on which the sample serves a first model and has been given a candidate."""
    stage = SimulatedStage()
    stage.create(SECRET, "models-bucket")
    for template in read_documents(sample, "GateTemplate"):
        stage.create(GATE_TEMPLATE, name_of(template), spec=template["spec"])
    stage.apply_spec(NAME, build_spec(sample, GOOD))
    stage.until(NAME, in_phase("Healthy"))
    stage.apply_spec(NAME, build_spec(sample, uri))
    return stage


@cache
def finish(sample, uri):
    """Return the stage and the status after the candidate's attempt."""
    stage = begin(sample, uri)
    return stage, stage.until(NAME, has_tried_twice)


def assert_promoted(stage, end):
    assert (end["phase"], end["stable"]["uri"]) == ("Healthy", BETTER)
    assert stage.run_of(NAME, 2)["outcome"] == "Promoted"
    assert stage.weights(NAME) == {end["stable"]["name"]: 100}


def test_there_is_a_trial_for_each_sample():
    assert set(TRIALS) | ONLY_SIMULATED == {file.stem for file in SAMPLES.glob("*.yaml")}


@pytest.mark.parametrize("sample", sorted(TRIALS.keys() - {"manual-approval"}))
def test_a_good_candidate_gets_all_traffic(sample):
    assert_promoted(*finish(sample, BETTER))


def test_an_approved_candidate_gets_all_traffic_and_the_record_names_the_approver():
    stage = begin("manual-approval", BETTER)
    waiting = stage.until(NAME, lambda status: status.get("step", {}).get("title") == "sign-off")
    assert waiting["traffic"]["observedWeight"] == 10
    approval = stage.ask(NAME, "Promote", waiting["candidate"]["name"])
    assert_promoted(stage, stage.until(NAME, has_tried_twice))
    assert stage.get(ROLLOUT_ACTION, approval)["status"]["state"] == "Done"
    (action,) = [one["action"] for one in stage.run_of(NAME, 2)["decisions"] if "action" in one]
    assert (action["verb"], action["by"], action["reason"]) == ("Promote", "jo", "test")


@pytest.mark.parametrize("sample", TRIALS)
def test_a_bad_candidate_is_rolled_back_with_the_expected_reason(sample):
    trial = TRIALS[sample]
    stage, end = finish(sample, trial.bad)
    past = end["history"][-1]
    assert (end["phase"], end["stable"]["uri"]) == ("RolledBack", GOOD)
    assert (past["outcome"], past["code"]) == ("RolledBack", "GateHarm")
    assert past["peakWeight"] == trial.peak
    assert any(gate in past["cause"] for gate in trial.gates)
    assert stage.weights(NAME) == {end["stable"]["name"]: 100}


def test_a_candidate_keeps_its_own_server_after_the_promotion():
    stage, end = finish("blue-green", BETTER)
    stable = end["stable"]["name"]
    assert stage.get(SELDON_MODEL, stable)["spec"]["server"] == stable
    assert stage.get(SELDON_SERVER, stable)["spec"]["serverConfig"] == "mlserver"


def test_the_server_of_a_rejected_candidate_is_deleted():
    stage, end = finish("blue-green", BAD)
    bad = end["history"][-1]["revision"]["name"]
    assert bad in end["rejected"]
    stage.wait(lambda: bad not in stage.list_names(SELDON_SERVER))
    assert bad not in stage.list_names(SELDON_MODEL)


@pytest.mark.parametrize("uri", [BETTER, BAD], ids=["good", "bad"])
def test_core_1_ends_with_one_predictor_and_a_route_to_it(uri):
    stage, end = finish("seldon-v1", uri)
    stable = end["stable"]["name"]

    def list_predictors():
        return [one["name"] for one in stage.get(SELDON_DEPLOYMENT, NAME)["spec"]["predictors"]]

    def list_subsets():
        rules = stage.get(VIRTUAL_SERVICE, NAME)["spec"]["http"]
        return {route["destination"]["subset"] for rule in rules for route in rule["route"]}

    stage.wait(lambda: (list_predictors(), list_subsets()) == ([stable], {stable}))
    assert not stage.list_names(SELDON_EXPERIMENT)
