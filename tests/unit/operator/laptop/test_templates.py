"""Templates on a laptop: applied like deployments, and never missing without being missed."""

import pytest
from sluice_kube.resources import GATE_TEMPLATE
from sluice_operator.api.load import parse_template
from sluice_operator.api.v1alpha1 import TemplateKind
from sluice_operator.errors import DamagedError, SpecError
from sluice_operator.laptop.home import NAMESPACE
from sluice_operator.rollout.status import Outcome, Phase
from support.admission.objects import template
from support.local.simulated import FAILING, HEALTHY, NAME, SimulatedLaptop, uri, wanted
from support.messages import assert_message, raises

ERRORS = {"name": "errors", "metric": "ErrorRate", "margin": "2"}
BORROWED = {"gates": [], "gateTemplates": [{"name": "house"}]}


class Laptop(SimulatedLaptop):
    """A laptop whose deployment borrows its gates."""

    def write(self, *gates: dict) -> None:
        self.home.save_template(parse_template(template(*gates)))

    def borrows(self, version: str, behaviour=HEALTHY) -> "Laptop":
        self.world.behaviours[uri(version)] = behaviour
        self.home.apply(wanted(version, **BORROWED))
        return self

    def remove(self) -> None:
        self.home.objects.delete(GATE_TEMPLATE, NAMESPACE, "house")

    def condition(self, name: str) -> dict:
        conditions = self.home.rollouts.find(NAME)["status"]["conditions"]
        return next(c for c in conditions if c["type"] == name)


@pytest.fixture
def laptop(tmp_path) -> Laptop:
    """A laptop on which v1 serves under the gates of a template."""
    laptop = Laptop.at(tmp_path)
    laptop.write(ERRORS)
    laptop.borrows("v1").run(4)
    assert laptop.status.phase is Phase.HEALTHY
    return laptop


def test_a_template_promotes_and_takes_back(laptop):
    laptop.borrows("v2").until(Phase.PROGRESSING).until(Phase.HEALTHY)
    laptop.borrows("v3", FAILING).until(Phase.ROLLED_BACK)
    outcomes = [attempt.outcome for attempt in laptop.status.history]
    assert outcomes[1:] == [Outcome.PROMOTED, Outcome.ROLLED_BACK]


def test_the_record_has_the_gates_themselves_so_a_replay_needs_no_template(laptop):
    laptop.borrows("v3", FAILING).until(Phase.ROLLED_BACK)
    laptop.remove()
    replay = list(laptop.home.replay(NAME, 2))
    assert {gate.name for replayed in replay for gate in replayed.spec.gates} == {"errors"}
    assert all(replayed.equal for replayed in replay)


def test_without_its_template_nothing_new_begins_and_the_view_says_why(laptop):
    laptop.remove()
    laptop.borrows("v2").run(30)
    assert (laptop.status.phase, laptop.status.attempt) == (Phase.HEALTHY, 1)
    assert laptop.condition("Stalled")["reason"] == "TemplateUnmet"
    assert_message(laptop.condition("Stalled")["message"], "GateTemplate", "'house'")
    laptop.write(ERRORS)
    laptop.until(Phase.PROGRESSING)
    assert laptop.condition("Stalled")["status"] == "False"


def test_a_rollout_under_way_goes_on_with_the_gates_that_it_had(laptop):
    laptop.borrows("v2", FAILING).until(Phase.PROGRESSING)
    laptop.remove()
    laptop.until(Phase.ROLLED_BACK)


@pytest.mark.parametrize(
    ("behaviour", "end"), [(HEALTHY, Phase.HEALTHY), (FAILING, Phase.ROLLED_BACK)]
)
def test_a_new_process_goes_on_with_the_gates_of_the_record(laptop, behaviour, end):
    laptop.borrows("v2", behaviour).until(Phase.PROGRESSING)
    laptop.remove()
    laptop.restart()
    laptop.until(end)


def test_an_edited_template_is_an_edited_gate(laptop):
    laptop.borrows("v2").until(Phase.PROGRESSING).run(3)
    before = laptop.status.gates["errors"]
    laptop.write(ERRORS | {"margin": "3"})
    laptop.run(1)
    after = laptop.status.gates["errors"]
    assert (before.test.margin, after.test.margin) == (2.0, 3.0)
    assert after.evidence.samples < before.evidence.samples


def test_templates_that_come_with_a_deployment_win_over_those_that_are_kept(laptop):
    spec = wanted("v2", **BORROWED).spec
    fresh = parse_template(template(ERRORS | {"margin": "4"}))
    given = {(TemplateKind.GATE_TEMPLATE, "house"): fresh.spec.gates}
    assert laptop.home.in_force(spec, given).gate("errors").margin == 4.0
    assert laptop.home.in_force(spec).gate("errors").margin == 2.0


def test_a_damaged_template_is_told(laptop):
    path = laptop.home.objects.path(GATE_TEMPLATE, (NAMESPACE, "house"))
    path.write_text('{"kind": "GateTemplate"}')
    with raises(DamagedError, "CorruptFile", "house.json"):
        laptop.home.in_force(wanted("v2", **BORROWED).spec)


def test_a_template_that_a_deployment_names_is_kept(laptop):
    with raises(SpecError, "TemplateInUse", "GateTemplate house", NAME):
        laptop.home.delete_template(TemplateKind.GATE_TEMPLATE, "house")
    assert laptop.home.in_force(wanted("v2", **BORROWED).spec).gate("errors")


def test_a_template_that_nobody_names_any_more_is_forgotten(laptop):
    laptop.home.apply(wanted("v1"))
    laptop.home.delete_template(TemplateKind.GATE_TEMPLATE, "house")
    with raises(SpecError, "MissingTemplate", "GateTemplate", "'house'"):
        laptop.home.in_force(wanted("v2", **BORROWED).spec)


def test_a_deployment_that_is_being_taken_down_keeps_no_template(laptop):
    laptop.home.delete(NAME)
    laptop.home.delete_template(TemplateKind.GATE_TEMPLATE, "house")
    laptop.run(30)
    assert list(laptop.home.deployments()) == []


def test_a_template_of_another_kind_is_another_template(laptop):
    with raises(SpecError, "ObjectNotFound", "house", "ClusterGateTemplate"):
        laptop.home.delete_template(TemplateKind.CLUSTER_GATE_TEMPLATE, "house")
    with raises(SpecError, "ObjectNotFound", "home", "GateTemplate", "house"):
        laptop.home.delete_template(TemplateKind.GATE_TEMPLATE, "home")
