"""No combination of edits, actions and pauses gets a candidate around a hold."""

from dataclasses import replace
from functools import cache

import numpy as np
import pytest
from sluice_core.api.holds import select_keys
from sluice_core.api.server import Server
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.phase import Phase
from sluice_core.types import Action, Revision
from sluice_core.types import ActionVerb as Verb
from sluice_operator.controller.restore import parse_status
from sluice_operator.controller.status import StatusView
from sluice_operator.rollout import decide
from sluice_operator.rollout.rules.promotion import start_promotion
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.undo_target import set_undo_target
from support.rollout.pairs import ACCURACY, DAY, HOUR, MANY_CLASSES, Rollout, build_pairs, delay
from support.rollout.shadow import ShadowRollout
from support.rollout.specs import spec

QUALITY = {"name": "quality", **ACCURACY}
OBJECTIVE = QUALITY | {"role": "Objective"}
RECALL = {"name": "recall", "metric": "ClassRecall", "comparison": "Paired", "onHarm": "Pause"}
MIRROR, BACKTEST, APPROVAL = {"mirror": {"percent": 100}}, {"backtest": {}}, {"approval": {}}
JUDGE = {"analysis": {"gates": ["quality"], "maxDuration": "168h"}}
BRIEF, LONG = {"pause": {"duration": "1s"}}, {"pause": {"duration": "100h"}}
TEN, HALF, MOST = ({"setWeight": weight} for weight in (10, 50, 80))
STORED = ("holds", "waivers", "progress", "manual_pause", "kept_findings", "undo_target")
STORED += ("kept_pauses",)


@cache
def equal(labels_after=0.0):
    truth = np.array(["a", "b"] * 4000)
    rows = np.arange(len(truth))
    both = [np.where(rows % 25 == wrong, truth[::-1], truth) for wrong in (0, 1)]
    return delay(build_pairs(both, truth), rows >= 0, labels_after)


@cache
def loses_a_class():
    """Labels that arrive after a day show that the candidate misses class b."""
    truth = np.array(list("aaaab") * 1600)
    late = np.arange(len(truth)) >= 2000
    stable = np.where(late, np.array(list("baaab") * 1600), truth)
    return delay(build_pairs([stable, np.where(late, "a", truth)], truth), late, DAY)


def policy(steps, gates, **more):
    kind = "Canary" if any("setWeight" in step for step in steps) else "Shadow"
    given = {"strategy": {"type": kind, "steps": steps}, "rollback": {"bake": "0s"}}
    return spec(gates=gates, **given | more)


class Held(Rollout):
    """A rollout whose holds pass through the status of the object after every pass."""

    def __init__(self, steps, pairs=None, gates=(QUALITY,)):
        self.steps, self.own_gates, self.queue = steps, gates, ()
        ShadowRollout.__init__(self, policy(steps, gates), MANY_CLASSES)
        self.submit(pairs or equal(np.inf))

    def edit(self, steps=None, gates=None, **more):
        self.steps = self.steps if steps is None else steps
        self.own_gates = gates or self.own_gates
        edited = policy(self.steps, self.own_gates, **more)
        self.spec = edited.model_copy(update={"model": self.spec.model})
        return self.wait(0)

    def keys(self, verb):
        return select_keys(self.status.holds, verb)

    def ask(self, verb, holds=None, revision=None):
        revision = revision or self.status.judged_revision or self.status.stable
        number = f"{len(self.queue):09}"
        self.queue += (Action(id=number, verb=verb, revision=revision.name, by="ann", holds=holds),)
        return self

    def accept(self):
        return self.do(Verb.ACCEPT, self.keys(Verb.ACCEPT))

    def do(self, verb, holds=None, revision=None):
        return self.ask(verb, holds, revision).wait(0)

    @property
    def blocking(self):
        return [one.kind for one in self.status.holds if one.blocking]

    @property
    def waived(self):
        return [(one.kind, one.verb) for one in self.status.waivers]

    def _pass(self, *_):
        result = super()._pass(*self.queue)
        view = StatusView(spec=result.spec, status=self.status, seen=result.seen)
        shown = view.to_dict({"metadata": {}})
        ModelDeploymentStatus.model_validate(shown)
        metadata = {"name": "model", "resourceVersion": "1000"}
        stored = parse_status({"metadata": metadata, "status": shown})
        assert all(getattr(stored, name) == getattr(self.status, name) for name in STORED)
        return result


@pytest.mark.parametrize(
    ("steps", "hold"),
    [
        ([MIRROR, JUDGE, TEN, HALF], "Analysis"),
        ([MIRROR, JUDGE | {"name": "renamed"}, TEN], "Analysis"),
        ([MIRROR, MIRROR, JUDGE, JUDGE, TEN], "Analysis"),
        ([APPROVAL, MIRROR, JUDGE, TEN], "Approval"),
        ([], "Analysis"),
        ([BACKTEST, MIRROR, TEN, JUDGE, HALF], "StepsEdited"),
        ([BACKTEST, MIRROR, TEN, HALF], "StepsEdited"),
        ([BACKTEST, MIRROR, {"analysis": {"gates": ["recall"]}}, TEN], "StepsEdited"),
    ],
)
def test_no_edit_of_the_steps_ends_a_shadow_without_labels(steps, hold):
    rollout = Held([BACKTEST, MIRROR, JUDGE, TEN, HALF], gates=(QUALITY, RECALL))
    rollout.edit(steps).wait(HOUR)
    assert (rollout.status.peak_weight, rollout.blocking) == (0, [hold])
    assert rollout.do(Verb.ABORT).outcome == "RolledBack"


def test_an_old_manifest_holds_the_rollout_until_the_steps_are_restored():
    rollout = Held([MIRROR, JUDGE, TEN], equal(DAY))
    assert rollout.edit([MIRROR, TEN]).blocking == ["StepsEdited"]
    assert rollout.edit([MIRROR, JUDGE, TEN]).blocking == ["Analysis"]
    assert rollout.wait(DAY).outcome == "Healthy"


def test_a_step_that_one_edit_has_postponed_cannot_be_removed_by_the_next():
    rollout = Held([MIRROR, APPROVAL]).edit([MIRROR, BRIEF, APPROVAL]).edit([MIRROR, BRIEF])
    assert rollout.wait(HOUR).blocking == ["StepsEdited"]
    assert rollout.edit([MIRROR, BRIEF, APPROVAL]).wait(HOUR).blocking == ["Approval"]
    assert rollout.do(Verb.PROMOTE).outcome == "Healthy"


def test_resume_confirms_only_the_edit_that_the_user_saw():
    rollout = Held([MIRROR, JUDGE, TEN, LONG]).edit([MIRROR, TEN, LONG])
    keys = rollout.keys(Verb.RESUME)
    assert rollout.edit([MIRROR, HALF, LONG]).do(Verb.RESUME, keys).status.weight == 0
    assert rollout.do(Verb.RESUME).status.weight == 50
    assert rollout.waived == [("StepsEdited", "Resume")]


def test_the_message_of_a_pause_step_reports_a_finding():
    rollout = Held([MIRROR, {"pause": {}}, TEN, LONG], loses_a_class(), (RECALL,)).wait(2 * DAY)
    assert rollout.blocking == ["Finding", "PauseStep"]
    assert "gate recall" in rollout.status.message
    assert "sluice rollout accept" in rollout.status.message
    assert "sluice rollout resume" in rollout.accept().status.message
    assert rollout.do(Verb.RESUME).status.weight == 10


def test_switching_to_immediate_needs_a_confirmation():
    rollout = Held([MIRROR, JUDGE])
    rollout.edit(gates=[{"name": "errors", "metric": "ErrorRate"}], strategy={"type": "Immediate"})
    assert rollout.blocking == ["StepsEdited"]
    assert rollout.do(Verb.RESUME).outcome == "Healthy"


def test_removing_a_finished_step_keeps_the_approval_and_its_key():
    rollout = Held([MIRROR, BRIEF, JUDGE, APPROVAL], equal())
    keys = rollout.keys(Verb.PROMOTE)
    assert rollout.edit([MIRROR, JUDGE, APPROVAL]).blocking == ["Approval"]
    assert rollout.do(Verb.PROMOTE, keys).outcome == "Healthy"


@pytest.mark.parametrize("middle", [[], [HALF]])
def test_a_finished_approval_does_not_replace_an_equal_later_one(middle):
    rollout = Held([MIRROR, TEN, APPROVAL, *middle, APPROVAL]).do(Verb.PROMOTE)
    assert rollout.edit([MIRROR, TEN, *middle, APPROVAL]).blocking == ["Approval"]


def test_an_inserted_analysis_returns_the_candidate_to_its_shadow():
    rollout = Held([MIRROR, HALF, LONG]).edit([MIRROR, JUDGE, HALF, LONG])
    assert (rollout.status.earned_traffic, rollout.blocking) == ((0, 100), ["Analysis"])


def test_the_running_step_keeps_its_timer_when_its_duration_changes():
    rollout = Held([MIRROR, LONG]).edit([MIRROR, {"pause": {"duration": "90m"}}])
    assert rollout.blocking == ["PauseStep"]
    assert rollout.wait(HOUR).outcome == "Healthy"


@pytest.mark.parametrize("approvers", [1, 2])
def test_an_approval_does_not_waive_an_objective(approvers):
    rollout = Held([MIRROR, APPROVAL], gates=(OBJECTIVE,))
    for _ in range(approvers):
        rollout.ask(Verb.PROMOTE)
    assert (rollout.wait(0).outcome, rollout.blocking) == ("Unproven", ["Objective"])
    assert rollout.do(Verb.PROMOTE).outcome == "Healthy"
    assert rollout.waived == [("Approval", "Promote"), ("Objective", "Promote")]


def test_an_approval_lasts_until_the_objective_is_proven():
    rollout = Held([MIRROR, APPROVAL], equal(DAY), (OBJECTIVE,)).do(Verb.PROMOTE)
    assert rollout.outcome == "Unproven"
    assert rollout.wait(DAY).outcome == "Healthy"


def test_skipping_waives_an_objective_only_up_to_the_next_weight():
    rollout = Held([MIRROR, JUDGE, MOST], gates=(OBJECTIVE,)).do(Verb.SKIP_STEP)
    assert (rollout.status.weight, rollout.blocking) == (80, ["Objective"])


@pytest.mark.parametrize(("added", "outcome"), [([], "Healthy"), ([APPROVAL], "Shadowing")])
def test_a_full_promotion_covers_only_the_later_steps_that_its_user_saw(added, outcome):
    rollout = Held([MIRROR, LONG, LONG])
    keys = rollout.keys(Verb.PROMOTE_FULL)
    rollout.wait(5 * DAY).edit([*rollout.steps, *added])
    assert rollout.do(Verb.PROMOTE_FULL, keys).outcome == outcome


def test_a_full_promotion_and_proceed_are_recorded():
    hasty = {"analysis": {"gates": ["quality"], "maxDuration": "1m", "onInconclusive": "Proceed"}}
    rollout = Held([MIRROR, hasty, LONG, TEN], gates=(OBJECTIVE,)).do(Verb.PROMOTE_FULL)
    full = [(kind, "PromoteFull") for kind in ("PauseStep", "Objective", "LaterSteps")]
    assert (rollout.outcome, rollout.waived) == ("Healthy", [("Analysis", "Proceed"), *full])


@pytest.mark.parametrize("verb", [Verb.PROMOTE, Verb.SKIP_STEP, Verb.PROMOTE_FULL, Verb.ACCEPT])
@pytest.mark.parametrize("has_keys", [True, False])
def test_an_action_does_not_accept_harm_that_its_user_did_not_see(verb, has_keys):
    rollout = Held([MIRROR, APPROVAL], loses_a_class(), (RECALL,))
    assert rollout.blocking == ["Approval"]
    if has_keys:
        keys = rollout.keys(verb)
        rollout.wait(DAY).do(verb, keys)
    else:
        rollout.ask(verb).wait(DAY)
    assert (rollout.outcome, rollout.status.accepted) == ("TradeOff", ())
    assert rollout.accept().do(Verb.PROMOTE).outcome == "Healthy"


@pytest.mark.parametrize("verb", [Verb.PROMOTE, Verb.SKIP_STEP, Verb.PROMOTE_FULL, Verb.ACCEPT])
def test_an_action_waives_listed_harm_only_if_it_names_it(verb):
    rollout = Held([MIRROR, APPROVAL], loses_a_class(), (RECALL,)).wait(DAY)
    assert (rollout.do(verb).outcome, rollout.status.accepted) == ("TradeOff", ())
    assert rollout.do(verb, rollout.keys(verb)).status.accepted == ("recall/Harm",)


@pytest.mark.parametrize(
    "gate",
    [RECALL | {"labels": {"maturity": "720h"}}, RECALL | {"role": "Observe", "onHarm": None}],
)
def test_a_finding_outlasts_an_edit_of_its_gate(gate):
    errors = {"name": "errors", "metric": "ErrorRate"}
    rollout = Held([MIRROR, LONG], loses_a_class(), (RECALL, errors)).wait(DAY)
    assert rollout.edit(gates=(gate, errors)).wait(5 * DAY).outcome == "TradeOff"
    assert rollout.status.kept_findings == ("recall/Harm",)
    assert rollout.accept().wait(5 * DAY).outcome == "Healthy"


def test_a_finding_outlasts_a_restart_that_loses_its_evidence():
    rollout = Held([MIRROR, APPROVAL], loses_a_class(), (RECALL,))
    keys, checkpoint = rollout.keys(Verb.PROMOTE), rollout.status.gates
    rollout.memory.status = replace(rollout.wait(DAY).status, gates=checkpoint)
    rollout.windows = lambda _, queries: tuple(one.no_data("the ledger is down") for one in queries)
    assert rollout.do(Verb.PROMOTE, keys).blocking == ["Finding", "NoMetrics"]


@pytest.mark.parametrize(("traffic", "outcome"), [([], "Healthy"), ([TEN], "Step")])
def test_only_a_shadow_on_batches_can_drop_a_gate_on_requests(traffic, outcome):
    errors = {"name": "errors", "metric": "ErrorRate"}
    both = {"analysis": {"gates": ["quality", "errors"], "maxDuration": "168h"}}
    rollout = Held([MIRROR, BRIEF, *traffic, both], equal(), (QUALITY, errors))
    assert rollout.edit([MIRROR, BRIEF, *traffic, JUDGE], (QUALITY,)).outcome == outcome


def test_a_proof_that_needs_new_pairs_does_not_advise_waiting():
    rollout = Held([MIRROR, JUDGE, TEN, APPROVAL], equal())
    rollout.edit(gates=(QUALITY | {"margin": "0.0001", "tolerance": "0"},))
    (hold,) = (one for one in rollout.status.holds if one.kind == "Proof")
    assert "Revert" in hold.remedy


@pytest.mark.parametrize(("margin", "holds"), [("0.0001", ["Proof"]), (None, [])])
def test_removing_a_gate_does_not_restore_its_lost_proof(margin, holds):
    rollout = Held([MIRROR, JUDGE, APPROVAL, BRIEF], equal(), (QUALITY, RECALL))
    rollout.edit(gates=margin and (QUALITY | {"margin": margin, "tolerance": "0"}, RECALL))
    rollout.edit([MIRROR, APPROVAL, BRIEF], (RECALL,)).do(Verb.PROMOTE)
    assert rollout.wait(HOUR).blocking == holds
    assert rollout.do(Verb.PROMOTE).outcome == "Healthy"


def test_a_manual_pause_returns_with_its_model_until_a_user_ends_it():
    rollout = Held([MIRROR, APPROVAL]).do(Verb.PAUSE)
    paused = rollout.spec
    for holds in (["ManualPause"], ["Approval"]):
        assert rollout.submit(equal()).blocking == ["Approval"]
        rollout.spec = paused
        assert rollout.wait(HOUR).wait(HOUR).blocking == holds
        assert rollout.do(Verb.RESUME).blocking == ["Approval"]


def test_a_tightened_gate_must_be_proven_again():
    rollout = Held([MIRROR, JUDGE, APPROVAL, TEN], equal())
    rollout.edit(gates=(QUALITY | {"margin": "0.0001", "tolerance": "0"},)).do(Verb.PROMOTE)
    assert (rollout.status.weight, rollout.blocking) == (0, ["Proof"])
    assert rollout.edit(gates=(QUALITY,)).outcome == "Healthy"


@pytest.mark.parametrize("verb", [Verb.PROMOTE, Verb.SKIP_STEP, Verb.PROMOTE_FULL])
def test_an_action_for_an_earlier_attempt_is_ignored(verb):
    rollout = Held([MIRROR, APPROVAL])
    keys, candidate = rollout.keys(verb), rollout.status.candidate
    rollout.do(Verb.ABORT).do(Verb.RETRY, revision=candidate).do(verb, keys)
    assert (rollout.blocking, rollout.reasons[-1]) == (["Approval"], "ActionIgnored")
    assert rollout.do(Verb.ABORT, keys).outcome == "RolledBack"


def test_a_manual_pause_outlasts_an_automatic_one():
    rollout = Held([MIRROR, {"analysis": {"gates": ["quality"], "maxDuration": "1m"}}], equal(DAY))
    assert rollout.outcome == "Inconclusive"
    assert rollout.do(Verb.PAUSE).blocking == ["ManualPause", "Analysis"]
    assert (rollout.wait(DAY).outcome, rollout.blocking) == ("Manual", ["ManualPause"])
    assert rollout.do(Verb.RESUME).outcome == "Healthy"


def test_resuming_a_manual_pause_does_not_end_a_pause_step():
    rollout = Held([MIRROR, {"pause": {}}]).ask(Verb.PAUSE).do(Verb.RESUME)
    assert rollout.blocking == ["PauseStep"]
    assert rollout.do(Verb.RESUME).outcome == "Healthy"


def test_an_approval_does_not_end_a_later_pause_or_a_suspension():
    rollout = Held([MIRROR, APPROVAL])
    keys = rollout.keys(Verb.PROMOTE)
    assert rollout.do(Verb.PAUSE).do(Verb.PROMOTE, keys).blocking == ["ManualPause", "Approval"]
    rollout.do(Verb.RESUME).edit(suspend=True).do(Verb.PROMOTE_FULL)
    assert rollout.blocking == ["Suspended", "Approval"]


@pytest.mark.parametrize(("failures", "suspend"), [(0, True), (11, False)])
def test_undo_returns_to_the_previous_stable_model(failures, suspend):
    rollout = Held([MIRROR, APPROVAL])
    first = rollout.status.stable
    rollout.do(Verb.PROMOTE)
    for _ in range(failures):
        rollout.start(equal())
        rollout.do(Verb.ABORT)
    assert rollout.edit(suspend=suspend).do(Verb.UNDO).status.stable == first


def test_a_promotion_that_is_undone_in_its_bake_restores_the_undo_target():
    rollout = Held([MIRROR, APPROVAL])
    first = rollout.status.stable
    rollout.do(Verb.PROMOTE).edit(rollback={"bake": "1h"}, revisionHistoryLimit=1)
    assert rollout.submit(equal()).do(Verb.PROMOTE).outcome == "Baking"
    assert rollout.do(Verb.UNDO).do(Verb.UNDO).status.stable == first


@pytest.mark.parametrize(("version", "target"), [("2", "first"), ("3", "second")])
def test_correcting_the_description_of_a_server_keeps_the_undo_target(version, target):
    def serve(name, version, **more):
        return Revision(name=name, uri=name, server=Server(version=version, url="http://a", **more))

    third = serve("third", version, response={"prediction": "label"})
    before = Status(
        deployment="model",
        phase=Phase.PROMOTING,
        undo_target=serve("first", "1"),
        stable=serve("second", "2"),
        candidate=third,
    )
    after = replace(before, phase=Phase.HEALTHY, stable=third, candidate=None)
    assert set_undo_target(before, after).undo_target.name == target


@pytest.mark.parametrize("position", range(len(decide.RULES) + 1))
def test_a_rule_that_always_promotes_has_no_effect(position, monkeypatch):
    def promote(_spec, status, seen):
        return start_promotion(status, seen.now) if status.candidate else None

    rules = (*decide.RULES[:position], promote, *decide.RULES[position:])
    monkeypatch.setattr(decide, "RULES", rules)
    rollout = Held([MIRROR, APPROVAL], gates=(OBJECTIVE,)).do(Verb.PROMOTE)
    assert (rollout.outcome, rollout.status.peak_weight) == ("Unproven", 0)
    assert rollout.do(Verb.ABORT).outcome == "RolledBack"


def test_keeping_a_contradicted_promotion_requires_the_name_of_its_finding():
    rollout = Held([MIRROR, JUDGE], loses_a_class(), (QUALITY, RECALL))
    rollout.edit(rollback={"bake": "0s", "onLateHarm": "Report"}).wait(2 * DAY)
    assert rollout.do(Verb.ACCEPT).status.follow_up.overturned
    assert rollout.do(Verb.ACCEPT, ("VerdictOverturned",)).status.follow_up is None
