"""Templates in local mode: they are applied like deployments, and a missing one is reported."""

import pytest
from sluice_core.api.load import parse_template
from sluice_core.api.v1alpha1 import TemplateKind
from sluice_core.errors import DamagedError, SpecError
from sluice_core.phase import Outcome, Phase
from sluice_kube.resources import GATE_TEMPLATE
from support.admission.objects import template
from support.local.simulated import FAILING, HEALTHY, NAME, SimulatedLaptop, uri, wanted
from support.messages import assert_message, raises

ERRORS = {"name": "errors", "metric": "ErrorRate", "margin": "2"}
BORROWED = {"gates": [], "gateTemplates": [{"name": "house"}]}


class Laptop(SimulatedLaptop):
    """A local mode instance whose deployment gets its gates from a template."""

    def write(self, *gates: dict) -> None:
        self.home.save_template(parse_template(template(*gates)))

    def borrows(self, version: str, behaviour=HEALTHY) -> "Laptop":
        self.world.behaviours[uri(version)] = behaviour
        self.home.apply(wanted(version, **BORROWED))
        return self

    def remove(self) -> None:
        self.home.objects.delete(GATE_TEMPLATE, "default", "house")

    def condition(self, name: str) -> dict:
        conditions = self.home.rollouts.find(NAME)["status"]["conditions"]
        return next(c for c in conditions if c["type"] == name)


@pytest.fixture
def laptop(tmp_path) -> Laptop:
    """Provide a local mode instance that serves v1 with the gates of a template."""
    laptop = Laptop.at(tmp_path)
    laptop.write(ERRORS)
    laptop.borrows("v1").run(4)
    assert laptop.status.phase is Phase.HEALTHY
    return laptop


@pytest.mark.slow
def test_gates_of_a_template_promote_and_roll_back(laptop):
    laptop.borrows("v2").until(Phase.PROGRESSING).until(Phase.HEALTHY)
    laptop.borrows("v3", FAILING).until(Phase.ROLLED_BACK)
    outcomes = [attempt.outcome for attempt in laptop.status.history]
    assert outcomes[1:] == [Outcome.PROMOTED, Outcome.ROLLED_BACK]


def test_the_record_contains_the_gates_so_a_replay_needs_no_template(laptop):
    laptop.borrows("v3", FAILING).until(Phase.ROLLED_BACK)
    laptop.remove()
    replay = list(laptop.home.replay(NAME, 2))
    assert {gate.name for replayed in replay for gate in replayed.spec.gates} == {"errors"}
    assert all(replayed.equal for replayed in replay)


def test_a_missing_template_blocks_new_rollouts_and_is_reported(laptop):
    laptop.remove()
    laptop.borrows("v2").run(30)
    assert (laptop.status.phase, laptop.status.attempt) == (Phase.HEALTHY, 1)
    assert laptop.condition("Stalled")["reason"] == "TemplateUnmet"
    assert_message(laptop.condition("Stalled")["message"], "GateTemplate", "'house'")
    laptop.write(ERRORS)
    laptop.until(Phase.PROGRESSING)
    assert laptop.condition("Stalled")["status"] == "False"


def test_a_running_rollout_continues_with_its_previous_gates(laptop):
    laptop.borrows("v2", FAILING).until(Phase.PROGRESSING)
    laptop.remove()
    laptop.until(Phase.ROLLED_BACK)


@pytest.mark.parametrize(
    ("behaviour", "end"), [(HEALTHY, Phase.HEALTHY), (FAILING, Phase.ROLLED_BACK)]
)
def test_a_restart_continues_with_the_gates_in_the_record(laptop, behaviour, end):
    laptop.borrows("v2", behaviour).until(Phase.PROGRESSING)
    laptop.remove()
    laptop.restart()
    laptop.until(end)


def test_an_edited_template_restarts_the_edited_gate(laptop):
    laptop.borrows("v2").until(Phase.PROGRESSING).run(3)
    before = laptop.status.gates["errors"]
    laptop.write(ERRORS | {"margin": "3"})
    laptop.run(1)
    after = laptop.status.gates["errors"]
    assert (before.test.margin, after.test.margin) == (2.0, 3.0)
    assert after.evidence.samples < before.evidence.samples


def test_templates_applied_with_a_deployment_override_stored_ones(laptop):
    spec = wanted("v2", **BORROWED).spec
    fresh = parse_template(template(ERRORS | {"margin": "4"}))
    given = {(TemplateKind.GATE_TEMPLATE, "house"): fresh.spec.gates}
    assert laptop.home.in_force(spec, given).gate("errors").margin == 4.0
    assert laptop.home.in_force(spec).gate("errors").margin == 2.0


def test_a_damaged_template_is_reported(laptop):
    path = laptop.home.objects.path(GATE_TEMPLATE, ("default", "house"))
    path.write_text('{"kind": "GateTemplate"}')
    with raises(DamagedError, "CorruptFile", "house.json"):
        laptop.home.in_force(wanted("v2", **BORROWED).spec)


def test_a_template_in_use_cannot_be_deleted(laptop):
    with raises(SpecError, "TemplateInUse", "GateTemplate house", NAME):
        laptop.home.delete_template(TemplateKind.GATE_TEMPLATE, "house")
    assert laptop.home.in_force(wanted("v2", **BORROWED).spec).gate("errors")


def test_an_unused_template_can_be_deleted(laptop):
    laptop.home.apply(wanted("v1"))
    laptop.home.delete_template(TemplateKind.GATE_TEMPLATE, "house")
    with raises(SpecError, "MissingTemplate", "GateTemplate", "'house'"):
        laptop.home.in_force(wanted("v2", **BORROWED).spec)


def test_a_terminating_deployment_does_not_block_deleting_its_template(laptop):
    laptop.home.delete(NAME)
    laptop.home.delete_template(TemplateKind.GATE_TEMPLATE, "house")
    laptop.run(30)
    assert list(laptop.home.deployments()) == []


def test_deleting_a_template_with_the_wrong_kind_or_name_fails(laptop):
    with raises(SpecError, "ObjectNotFound", "house", "ClusterGateTemplate"):
        laptop.home.delete_template(TemplateKind.CLUSTER_GATE_TEMPLATE, "house")
    with raises(SpecError, "ObjectNotFound", "home", "GateTemplate", "house"):
        laptop.home.delete_template(TemplateKind.GATE_TEMPLATE, "home")
