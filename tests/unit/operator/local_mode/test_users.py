"""What the status reports about users, through the controller and its record."""

from dataclasses import replace

import pytest
from sluice_core.phase import Phase
from sluice_core.types import UserTraffic
from sluice_operator.local_mode.controller import Controller
from sluice_operator.simulation.behaviour import Behaviour
from support.local.simulated import HEALTHY, NAME, SimulatedLaptop, uri, wanted
from support.messages import assert_message
from support.rollout.screens import read_view

POLICY = {
    "strategy": {
        "type": "Canary",
        "steps": [{"setWeight": 50}, {"analysis": {"gates": ["slo"]}}],
    },
    "gates": [
        {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.2"},
        {"name": "errors", "metric": "ErrorRate", "margin": "2"},
    ],
}
DOMINATED = UserTraffic(gateways=1, has_dominant_user=True)


class UsersLaptop(SimulatedLaptop):
    users: UserTraffic | None = None

    def restart(self):
        self.requests = self.world.clients.evidence
        clients = replace(self.world.clients, evidence=self, find_user_traffic=lambda _: self.users)
        self.controller = Controller(self.home, clients, self.hear, clock=lambda: self.seconds)

    def windows(self, name, questions):
        windows = self.requests.windows(name, questions)
        return tuple(replace(one, by_user=one.gate == "errors") for one in windows)

    def format_query(self, _question):
        return ""

    def apply(self, users, behaviour=HEALTHY):
        self.users, self.world.behaviours[uri("2")] = users, behaviour
        self.home.apply(wanted("2", **POLICY))
        return self

    @property
    def view(self):
        return read_view(self.home.rollouts.find(NAME))

    @property
    def condition(self):
        return next(one for one in self.view["conditions"] if one["type"] == "UsersCounted")

    def assert_replays(self):
        assert all(one.equal for one in self.home.replay(NAME, 2))


@pytest.fixture
def laptop(tmp_path):
    return UsersLaptop.at(tmp_path).wants("1").until(Phase.HEALTHY)


@pytest.mark.slow
def test_no_gate_is_safe_until_the_dominant_user_is_gone(laptop):
    laptop.apply(DOMINATED).run(30)
    laptop.users = None  # the gateway cannot be read
    laptop.run(20)
    assert laptop.view["phase"] == "Progressing"
    assert {gate["verdict"] for gate in laptop.view["gates"]} == {"Inconclusive"}
    assert laptop.condition["reason"] == "DominantUser"
    assert "x-sluice-user" in laptop.view["message"]
    laptop.users = UserTraffic(gateways=1)
    laptop.until(Phase.HEALTHY)
    assert laptop.condition["reason"] == "ByUser"
    laptop.assert_replays()


@pytest.mark.slow
def test_harm_is_proven_despite_a_dominant_user_and_names_the_unit(laptop):
    laptop.apply(DOMINATED, Behaviour(error_rate=0.15)).until(Phase.ROLLED_BACK)
    assert "Gate errors: harm proven" in laptop.view["message"]
    assert "counting users" in laptop.view["message"]
    laptop.assert_replays()


@pytest.mark.parametrize(
    ("users", "reason"),
    [
        (DOMINATED, "DominantUser"),
        (UserTraffic(has_unnamed_sticky_clients=True), "StickyWithoutUser"),
        (UserTraffic(gateways=1, has_missed_pins=True), "NotSticky"),
        (UserTraffic(gateways=1, has_lost_requests=True), "ResponsesMissing"),
    ],
)
def test_a_broken_assumption_is_reported_with_its_remedy(laptop, users, reason):
    condition = laptop.apply(users).run(4).condition
    assert (condition["status"], condition["reason"]) == (False, reason)
    assert_message(condition["message"], "x-sluice-user")
