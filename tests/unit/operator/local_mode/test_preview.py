"""The preview step, through the controller, its stored status and its record."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.governance import compute_policy_digest
from sluice_core.message import get_code
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb, PreviewRoute
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_APPROVAL, ROLLOUT_ACTION
from sluice_operator.local_mode.controller import Controller
from support.local.simulated import HEALTHY, NAME, PLAN, SimulatedLaptop, uri, wanted
from support.rollout.clearance import GOVERNANCE, OWNER, VALIDATOR, policy_body

DIGEST = f"sha256:{'2' * 64}"
TESTERS = ("qa", "tester@example.com")
STEPS = [{"preview": {"testers": TESTERS}}, *PLAN["strategy"]["steps"]]
SETTLE = timedelta(seconds=5)


class PreviewLaptop(SimulatedLaptop):
    """Its gateway reports `route` if that is set. The simulated one needs time to settle."""

    route: PreviewRoute | None = None

    def restart(self):
        own = self.world.clients
        self.queries = []
        clients = replace(
            own,
            evidence=self,
            observe_preview=lambda name: replace(
                self.route or own.observe_preview(name), settle=SETTLE
            ),
        )
        self.controller = Controller(self.home, clients, self.hear, clock=lambda: self.seconds)

    def windows(self, name, questions):
        self.queries += [(self.now, one.cursor) for one in questions]
        return self.world.windows(name, questions)

    def format_query(self, _question):
        return ""

    def apply(self, steps=STEPS, digest=DIGEST, **changes):
        self.world.behaviours[uri("2")] = HEALTHY
        model, strategy = {"uri": uri("2"), "digest": digest}, {"type": "Canary", "steps": steps}
        self.deployment = wanted("2", model=model, strategy=strategy, **changes)
        self.home.apply(self.deployment)
        return self

    def open(self, **changes):
        self.apply(**changes)
        return self.wait_for("WaitingForSignOff")

    def wait_for(self, code):
        end = self.now + timedelta(seconds=60)
        while get_code(self.status.message) != code:
            assert self.now < end, self.status.message
            self.run(0.5)
        return self

    def decide(self, decision="Approve", **changes):
        spec = {
            "target": NAME,
            "digest": DIGEST,
            "policyDigest": compute_policy_digest(self.deployment.spec),
            "role": "Tester",
            "decision": decision,
            "reason": "checked the refund cases",
            "by": "tester@example.com",
        }
        return self._create(MODEL_APPROVAL, spec | changes)

    def request(self, verb):
        spec = {"target": NAME, "revision": self.status.candidate.name, "verb": verb}
        return self._create(ROLLOUT_ACTION, spec | {"by": "owner@example.com"})

    def _create(self, kind, spec):
        metadata = {"namespace": "default", "name": f"object-{len(self.asked)}"}
        self.asked.append(self.home.objects.create(kind, {"metadata": metadata, "spec": spec}))
        return self.run(1)

    @property
    def is_open(self):
        only_stable = list(self.world.routes.weights) == [self.status.stable.name]
        return only_stable and not self.world.routes.mirror and self.world.testers == TESTERS

    def assert_replays(self):
        assert all(one.equal for one in self.home.replay(NAME, 2))


@pytest.fixture
def laptop(tmp_path):
    return PreviewLaptop.at(tmp_path).wants("1").until(Phase.HEALTHY)


@pytest.mark.slow
def test_gates_start_from_scratch_after_the_sign_off_and_the_settling_time(laptop):
    laptop.open().restart()
    laptop.run(3)
    assert laptop.is_open
    assert "x-sluice-user, which is not authenticated" in laptop.status.message
    signed_at = laptop.now
    laptop.decide().wait_for("SettlingAfterPreview")
    assert (laptop.world.testers, laptop.status.weight, laptop.queries) == ((), 0, [])
    laptop.until(Phase.HEALTHY)
    first_at, cursor = laptop.queries[0]
    assert first_at >= signed_at + SETTLE
    assert not cursor
    assert (laptop.status.stable.digest, laptop.status.preview) == (DIGEST, None)
    assert [one.message for one in laptop.told if one.reason == "PreviewEnded"] == [
        "churn/2: Signed off by tester@example.com"
    ]
    laptop.assert_replays()


def test_other_decisions_and_a_promote_do_not_end_the_preview(laptop):
    laptop.open()
    other = f"sha256:{'3' * 64}"
    laptop.decide(role="Owner").decide(digest=other).decide(policyDigest=other)
    laptop.decide(target="other").decide(expires="2020-01-01T00:00:00Z")
    laptop.decide("Reject", digest=other).request(ActionVerb.PROMOTE)
    assert laptop.is_open
    assert not laptop.heard("PreviewEnded")


def test_a_rejection_rolls_back_a_paused_rollout_and_also_its_retry(laptop):
    name = laptop.open().request(ActionVerb.PAUSE).status.candidate.name
    laptop.decide("Reject").until(Phase.ROLLED_BACK)
    assert "tester@example.com rejected the model (checked the refund" in laptop.status.message
    assert (laptop.world.testers, laptop.status.preview) == ((), None)
    laptop.assert_replays()
    laptop._create(ROLLOUT_ACTION, {"target": NAME, "revision": name, "verb": "Retry"}).run(2)
    assert (laptop.heard("RolledBack"), laptop.heard("PreviewOpened")) == (2, 1)


def test_a_revoked_sign_off_opens_the_preview_again(laptop):
    laptop.open().decide().decide("Revoke").wait_for("WaitingForSignOff")
    assert laptop.is_open


@pytest.mark.parametrize(
    ("verb", "weight"), [(ActionVerb.SKIP_STEP, 20), (ActionVerb.PROMOTE_FULL, 100)]
)
def test_without_a_policy_an_action_ends_the_preview_after_the_settling_time(laptop, verb, weight):
    laptop.open().request(verb).wait_for("SettlingAfterPreview").restart()
    assert not laptop.status.peak_weight
    assert laptop.run(6).status.peak_weight == weight


def test_a_confirmed_removal_closes_the_preview_and_runs_the_new_first_step(laptop):
    status = laptop.open().apply(STEPS[1:]).wait_for("StepsEdited").status
    laptop.home.rollouts.ask(NAME, ActionVerb.RESUME, status.candidate.name, "", "ann")
    laptop.wait_for("SettlingAfterPreview")
    assert (laptop.run(6).status.weight, laptop.world.testers) == (20, ())


def test_an_edited_list_of_testers_reaches_the_gateway(laptop):
    laptop.open().apply([{"preview": {"testers": ["qa"]}}, *STEPS[1:]]).run(1)
    assert laptop.world.testers == ("qa",)


def test_traffic_waits_until_the_gateway_has_stopped_routing_testers(laptop):
    laptop.open().route = PreviewRoute(problem="Pod gateway-0 does not respond")
    laptop.decide().run(10)
    assert (laptop.status.preview.stage, laptop.status.weight) == ("Closing", 0)
    assert "gateway-0" in laptop.status.message


def test_without_a_gateway_the_step_warns_once_and_a_sign_off_still_ends_it(laptop):
    laptop.route = PreviewRoute(problem="no gateway Pod is ready")
    laptop.apply().wait_for("PreviewUnavailable").run(3)
    assert (laptop.heard("PreviewUnavailable"), laptop.heard("PreviewOpened")) == (1, 0)
    assert "no gateway Pod is ready" in laptop.status.holds[0].message
    assert laptop.decide().run(6).status.weight == 20


def test_a_candidate_without_a_digest_cannot_be_signed_off(laptop):
    laptop.open(digest="", access={"tokens": {}}).decide()
    assert "identified by their token" in laptop.status.message
    assert "set spec.model.digest" in laptop.status.message


@pytest.mark.slow
def test_a_return_to_an_earlier_stable_revision_needs_no_testers(laptop):
    laptop.open().decide().until(Phase.HEALTHY)
    laptop.home.apply(wanted("1", strategy={"type": "Canary", "steps": STEPS}))
    assert (laptop.run(3).status.weight, laptop.heard("PreviewOpened")) == (20, 1)


@pytest.mark.slow
def test_if_the_class_requires_a_tester_only_a_third_person_ends_the_preview(laptop):
    laptop.home.objects.create(GOVERNANCE_POLICY, policy_body(minimumClass="High"))
    laptop.apply(governance=GOVERNANCE).wait_for("WaitingForClearance")
    laptop.decide(role="Owner", by=OWNER).decide(role="Validator", by=VALIDATOR)
    laptop.wait_for("WaitingForSignOff").decide(by=OWNER)
    laptop.request(ActionVerb.SKIP_STEP).request(ActionVerb.PROMOTE_FULL)
    assert laptop.run(6).is_open
    assert laptop.heard("ActionIgnored") == 2
    assert "requires a further sign-off" in laptop.status.message
    assert laptop.decide().run(6).status.weight == 20
    laptop.assert_replays()


def test_if_the_class_requires_a_tester_a_strategy_without_the_step_gets_no_traffic(laptop):
    laptop.home.objects.create(GOVERNANCE_POLICY, policy_body(minimumClass="High"))
    laptop.apply(STEPS[1:], governance=GOVERNANCE)
    laptop.decide(role="Owner", by=OWNER).decide(role="Validator", by=VALIDATOR)
    assert "TesterApproval" in laptop.run(3).status.message
    assert laptop.status.candidate is None
