"""Compatibility holds, built-in guardrails and outages, through the controller and its record."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice.services.history.outcome import find_outcome
from sluice_cli.rollouts import ROLLED_BACK
from sluice_core.api.v1alpha1 import Metric
from sluice_core.message import get_code
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb, Difference, ModelComparison, Outage
from sluice_operator.local_mode.controller import Controller
from sluice_operator.rollout.status import PauseReason
from sluice_operator.simulation.behaviour import Behaviour
from support.local.simulated import HEALTHY, NAME, SimulatedLaptop, revision_name, uri, wanted
from support.messages import assert_message
from support.rollout.screens import read_exit_code, read_view, show_rollout

NEW_INPUT = Difference(name="input/visits", detail="it requires the new input 'visits'")
COMPATIBLE = ModelComparison(task="Classification", may_reject_more=False)
INCOMPATIBLE = ModelComparison(task="Classification", differences=(NEW_INPUT,))
IMMEDIATE = {"strategy": {"type": "Immediate"}, "rollback": {"bake": "10m"}}
SHADOW = {
    "strategy": {
        "type": "Shadow",
        "steps": [{"mirror": {"percent": 100}}, {"analysis": {"gates": ["quality"]}}],
    },
    "gates": [{"name": "quality", "metric": "Accuracy", "comparison": "Paired", "margin": "0.1"}],
}


class CheckedLaptop(SimulatedLaptop):
    comparison = COMPATIBLE
    outage: Outage | None = None
    failing = revision_name("1")

    def restart(self):
        clients = replace(
            self.world.clients,
            compare_models=lambda *_: self.comparison,
            find_outage=lambda name: self.outage if name == self.failing else None,
            builtin_metrics=frozenset(Metric),
        )
        self.controller = Controller(self.home, clients, self.hear, clock=lambda: self.seconds)

    def apply(self, behaviour=HEALTHY, **changes):
        self.world.behaviours[uri("2")] = behaviour
        self.home.apply(wanted("2", **changes))
        return self.run(4)

    @property
    def view(self):
        return read_view(self.home.rollouts.find(NAME))

    def reason(self, kind):
        return next((one["reason"] for one in self.view["conditions"] if one["type"] == kind), None)

    def explain(self):
        replay = list(self.home.replay(NAME, 2))
        assert all(one.equal for one in replay)
        return find_outcome(replay, 2)


@pytest.fixture
def laptop(tmp_path):
    return CheckedLaptop.at(tmp_path).wants("1").until(Phase.HEALTHY)


@pytest.mark.slow
@pytest.mark.parametrize("accept", ["input/visits", "input/*"])
def test_an_incompatible_candidate_gets_no_traffic_until_the_spec_accepts_it(laptop, accept):
    laptop.comparison = INCOMPATIBLE
    laptop.apply(compatibility={"accept": ["range/*"]})
    laptop.ask(ActionVerb.RESUME, "2")
    laptop.run(1).ask(ActionVerb.PROMOTE_FULL, "2")
    status = laptop.run(1).status
    assert (status.pause.reason, status.peak_weight) == (PauseReason.INCOMPATIBLE, 0)
    assert_message(laptop.view["message"], uri("2"), "input/visits", "spec.compatibility.accept")
    assert laptop.apply(compatibility={"accept": [accept]}).status.weight == 20
    assert laptop.reason("Compatible") == "DifferencesAccepted"
    assert laptop.explain().result == "Progressing"


def test_a_hold_survives_a_restart_while_the_interfaces_cannot_be_read(laptop):
    laptop.comparison = INCOMPATIBLE
    laptop.apply(**IMMEDIATE)
    laptop.comparison = ModelComparison(unknown="Prometheus is unavailable")
    laptop.restart()
    assert laptop.run(3).status.pause.reason is PauseReason.INCOMPATIBLE


def test_a_candidate_waits_for_an_interface_that_is_about_to_be_scraped(laptop):
    laptop.comparison = ModelComparison(unknown="not scraped", is_pending=True)
    assert get_code(laptop.apply().status.message) == "WaitingForInterface"


@pytest.mark.parametrize("strategy", [{}, IMMEDIATE])
@pytest.mark.parametrize("is_accepted", [False, True])
def test_an_unreadable_interface_holds_until_it_is_read_or_waived(laptop, strategy, is_accepted):
    laptop.comparison = ModelComparison(unknown="not scraped")
    laptop.apply(**strategy).pass_time(timedelta(hours=1))
    assert laptop.run(2).status.phase is Phase.PREPARING
    hold = laptop.status.holds[0]
    assert hold.needs_user
    assert "unchecked" in hold.remedy
    if is_accepted:
        laptop.apply(**strategy, compatibility={"accept": ["unchecked"]})
    else:
        laptop.comparison = COMPATIBLE
    assert laptop.run(2).status.peak_weight


def test_no_step_ends_while_the_source_of_a_built_in_guardrail_is_down(laptop):
    steps = [{"setWeight": 10}, {"pause": {"duration": "10s"}}]
    laptop.apply(strategy={"type": "Canary", "steps": steps})
    laptop.world.metrics_down = True
    status = laptop.run(15).status
    assert status.peak_weight == 10
    assert status.holds[0].kind == "NoMetrics"
    assert "canary-quality" in status.holds[0].subjects
    laptop.world.metrics_down = False
    assert laptop.run(15).status.peak_weight == 100


def test_a_promotion_reports_what_was_not_checked(laptop):
    laptop.comparison = ModelComparison(
        unknown="churn-1 has no readable package", lacks_baseline=True
    )
    laptop.apply(**IMMEDIATE | {"rollback": {"bake": "0s"}})
    laptop.restart()
    laptop.run(6)
    assert laptop.reason("Compatible") == "InterfaceUnknown"
    assert laptop.reason("QualityJudged") == "NoQualityGate"
    (promoted,) = (event for event in laptop.told if event.reason == "Promoted")
    assert_message(f"{promoted.message}\n{laptop.explain().sentence}", uri("1"), uri("2"))


@pytest.mark.slow
def test_a_spec_without_a_quality_gate_rolls_back_a_worse_model(laptop):
    steps = [{"mirror": {"percent": 100}}, {"pause": {"duration": "10m"}}]
    laptop.apply(Behaviour(worse=0.3), strategy={"type": "Shadow", "steps": steps})
    outcome = laptop.until(Phase.ROLLED_BACK).explain()
    assert (outcome.result, outcome.gate) == ("RolledBack", "shadow-quality")
    assert_message(outcome.sentence, uri("1"), uri("2"))
    assert laptop.reason("QualityJudged") == "QualityHarm"


def test_accepted_renamed_classes_never_make_a_quality_gate_safe(laptop):
    renamed = Difference(name="classes", detail="the classes changed")
    laptop.comparison = replace(COMPATIBLE, differences=(renamed,), is_comparable=False)
    laptop.apply(Behaviour(better=0.5), compatibility={"accept": ["classes"]}, **SHADOW).run(12)
    state = laptop.status.gates["quality"]
    assert (state.evidence.samples, laptop.status.phase) == (0, Phase.SHADOWING)
    assert laptop.reason("QualityJudged") == "NoQualityData"


def test_a_rollout_without_labels_reports_them_as_missing(laptop):
    laptop.apply(**SHADOW)
    assert laptop.reason("QualityJudged") == "NoLabels"
    assert "sluice ledger label" in laptop.view["message"]


def test_a_deployment_that_rejects_nearly_everything_is_degraded(laptop):
    laptop.outage = Outage(total=20, rejected=19, failed=0)
    view = laptop.run(6).view
    assert (view["phase"], laptop.reason("Ready")) == ("Degraded", "RequestsFailing")
    assert_message(view["outage"], revision_name("1"), "19", "20")
    assert read_exit_code(laptop.home.rollouts.find(NAME)) == ROLLED_BACK
    laptop.outage = None
    assert (laptop.run(6).view["phase"], laptop.view["outage"]) == ("Healthy", "")


@pytest.mark.parametrize(
    ("comparison", "phase"), [(INCOMPATIBLE, Phase.ROLLED_BACK), (COMPATIBLE, Phase.BAKING)]
)
def test_rejections_undo_a_promotion_unless_stable_would_reject_them_too(laptop, comparison, phase):
    laptop.comparison = comparison
    laptop.apply(compatibility={"accept": ["input/visits"]}, **IMMEDIATE)
    laptop.failing, laptop.outage = revision_name("2"), Outage(total=20, rejected=20, failed=0)
    assert laptop.run(2).status.phase is phase


def test_a_model_that_was_rolled_back_earlier_suggests_retry_and_is_its_target(laptop):
    for version in "23":
        laptop.wants(version).run(1).ask(ActionVerb.ABORT, version)
        laptop.until(Phase.ROLLED_BACK)
    laptop.wants("1").until(Phase.HEALTHY)
    assert laptop.reason("QualityJudged") is None
    laptop.wants("2").until(Phase.ROLLED_BACK)
    assert_message(laptop.view["message"], uri("2"), f"sluice rollout retry {NAME}")
    assert laptop.home.rollouts.revision_for(NAME, ActionVerb.RETRY) == revision_name("2")


@pytest.mark.parametrize("may_reject_more", [True, False])
def test_a_candidate_that_rejects_all_traffic_is_rolled_back_or_reported(laptop, may_reject_more):
    laptop.comparison = replace(COMPATIBLE, may_reject_more=may_reject_more)
    steps = [{"setWeight": 100}, {"pause": {"duration": "10m"}}]
    laptop.apply(strategy={"type": "Canary", "steps": steps})
    laptop.failing, laptop.outage = revision_name("2"), Outage(total=23, rejected=23, failed=0)
    assert (laptop.run(6).status.phase is Phase.ROLLED_BACK) is may_reject_more
    assert_message(laptop.view["message"], revision_name("2"), "23")


def test_invalid_requests_do_not_undo_a_model_with_a_safe_rejection_gate(laptop):
    laptop.comparison = replace(COMPATIBLE, may_reject_more=True)
    steps = [{"setWeight": 50}, {"analysis": {"gates": ["refused"]}}]
    laptop.apply(
        strategy={"type": "Canary", "steps": steps},
        gates=[{"name": "refused", "metric": "RejectionRate", "margin": "0.2"}],
        rollback={"bake": "10m"},
    ).until(Phase.BAKING)
    laptop.failing, laptop.outage = revision_name("2"), Outage(total=20, rejected=20, failed=0)
    assert laptop.run(2).status.phase is Phase.BAKING


def test_differences_that_are_found_only_at_the_promotion_are_reported(laptop):
    def compare(*_):
        return INCOMPATIBLE if laptop.status.peak_weight else ModelComparison(unknown="not scraped")

    clients = replace(laptop.world.clients, compare_models=compare)
    laptop.controller = Controller(laptop.home, clients, laptop.hear, clock=lambda: laptop.seconds)
    laptop.apply(**IMMEDIATE, compatibility={"accept": ["unchecked"]}).run(6)
    (promoted,) = (event for event in laptop.told if event.reason == "Promoted")
    assert NEW_INPUT.name in promoted.message
    assert NEW_INPUT.name in show_rollout(laptop.home.rollouts.find(NAME), "--verbose")


def test_a_rejected_model_does_not_show_the_checks_of_a_later_one(laptop):
    laptop.wants("2").run(1).ask(ActionVerb.ABORT, "2")
    laptop.until(Phase.ROLLED_BACK)
    laptop.home.apply(wanted("3", **IMMEDIATE | {"rollback": {"bake": "0s"}}))
    assert laptop.run(8).reason("Compatible") == "Compatible"
    laptop.wants("2").until(Phase.ROLLED_BACK)
    assert (laptop.reason("Compatible"), laptop.reason("QualityJudged")) == (None, None)


def shadow_with_new_input(laptop, *steps, **changes):
    laptop.comparison = INCOMPATIBLE
    strategy = {"type": "Shadow", "steps": [{"mirror": {"percent": 100}}, *steps]}
    return laptop.apply(strategy=strategy, **changes)


@pytest.mark.slow
def test_a_shadow_mirrors_to_a_candidate_with_a_new_input_and_holds_it_at_the_end(laptop):
    step = {"pause": {"duration": "10s"}}
    status = shadow_with_new_input(laptop, step).status
    assert (status.mirror, status.pause, laptop.reason("Compatible")) == (100, None, "Incompatible")
    laptop.comparison = ModelComparison(unknown="Prometheus is unavailable")
    laptop.restart()
    status = laptop.run(20).status
    assert (status.pause.reason, status.peak_weight) == (PauseReason.INCOMPATIBLE, 0)
    assert laptop.reason("Compatible") == "Incompatible"
    shadow_with_new_input(laptop, step, compatibility={"accept": ["input/*"]})
    assert laptop.run(10).status.stable.uri == uri("2")
    assert laptop.explain().result == "Promoted"


@pytest.mark.slow
@pytest.mark.parametrize(
    "verb", [ActionVerb.RESUME, ActionVerb.PROMOTE, ActionVerb.PROMOTE_FULL, ActionVerb.SKIP_STEP]
)
def test_no_action_lets_a_candidate_with_a_new_input_serve(laptop, verb):
    shadow_with_new_input(laptop, {"pause": {}}).run(6)
    for _ in range(2):
        laptop.ask(verb, "2")
        assert laptop.run(6).status.peak_weight == 0
        assert laptop.heard("ActionIgnored")
    assert laptop.status.pause.reason in {PauseReason.INCOMPATIBLE, PauseReason.STEP}


@pytest.mark.slow
def test_a_change_from_shadow_to_canary_gives_a_candidate_with_a_new_input_no_weight(laptop):
    shadow_with_new_input(laptop, {"pause": {"duration": "10m"}})
    status = laptop.apply().run(1).status
    assert [one.kind for one in status.holds if one.blocking] == ["Incompatible", "StepsEdited"]
    laptop.home.rollouts.ask(NAME, ActionVerb.RESUME, status.candidate.name, "", "ann")
    status = laptop.run(6).status
    assert (status.pause.reason, status.peak_weight) == (PauseReason.INCOMPATIBLE, 0)


def test_a_shadow_holds_any_other_difference_at_once(laptop):
    other = Difference(name="type/age", detail="'age' changed from float to string")
    laptop.comparison = replace(INCOMPATIBLE, differences=(NEW_INPUT, other))
    status = laptop.apply(**SHADOW).status
    assert (status.pause.reason, status.mirror) == (PauseReason.INCOMPATIBLE, 0)


def test_the_reason_of_an_outcome_is_masked_as_strictly_as_its_sentence(laptop):
    laptop.world.behaviours["s3://models/2"] = HEALTHY
    laptop.home.apply(wanted("2", model={"uri": "s3://models/2"}))
    *earlier, last = laptop.run(4).home.replay(NAME, 2)
    status = replace(last.decision.status, message="GET /predict?key=abc12 returned 500")
    last = replace(last, decision=replace(last.decision, status=status))
    assert "/predict?key=*** " in find_outcome([*earlier, last], 2).sentence
