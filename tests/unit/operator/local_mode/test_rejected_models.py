"""A rolled-back model does not serve under any name until a user retries it."""

from collections import defaultdict

import pytest
from sluice_cli.main import app
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_operator.local_mode.controller import Controller
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.local_mode.rejected_packages import RejectedPackages
from sluice_operator.registry.interface import ModelVersion, RegistryError
from sluice_operator.simulation.behaviour import Behaviour
from support.local.simulated import FAILING, NAME, SimulatedLaptop, uri, wanted
from typer.testing import CliRunner

DIGEST = f"sha256:{'c' * 64}"
IMMEDIATE = {"strategy": {"type": "Immediate"}, "gates": []}


class Registry:
    """Every alias points to version 2."""

    def __init__(self):
        self.tags, self.is_down = defaultdict(dict), False

    def get_alias(self, name, alias):
        return ModelVersion(number="2", digest=DIGEST, tags=self.get_tags(name, "2"))

    def get_tags(self, name, version):
        if self.is_down:
            raise RegistryError("the registry does not respond")
        return dict(self.tags[version])

    def get_source(self, name, version):
        return f"s3://models/{version}"

    def set_alias(self, name, alias, version):
        pass

    def set_tag(self, name, version, key, value):
        self.tags[version][key] = value


class Laptop(SimulatedLaptop):
    def restart(self):
        self.controller = Controller(
            self.home,
            self.world.clients,
            clock=lambda: self.seconds,
            registry=self.registry,
            find_rejection=RejectedPackages(self.home, lambda _: self.home.root).find,
        )

    def apply(self, model, name=NAME, **spec):
        self.home.apply(wanted("", name, model=model, **spec))
        return self.run(4)

    def recreate(self):
        self.home.delete(NAME)
        assert self.run(5).home.deployments() == ()
        self.restart()
        return self

    def retry(self):
        verb = ActionVerb.RETRY
        self.home.ask(NAME, verb, self.home.rollouts.revision_for(NAME, verb), "")
        return self.run(4)

    @property
    def loaded(self):
        return [one.uri for one in self.status.routing.revisions]


@pytest.fixture
def laptop(tmp_path):
    made = Laptop(home=Home(root=tmp_path), registry=Registry())
    return made.wants("1").until(Phase.HEALTHY)


def roll_back(laptop, behaviour=FAILING, **model):
    laptop.world.behaviours[uri("2")] = behaviour
    return laptop.apply({"uri": uri("2"), **model}).until(Phase.ROLLED_BACK).run(1)


NAMES = [
    {"uri": uri("2")},
    {"uri": f"models:/{NAME}@next", "requirements": ["numpy"]},
    {"uri": "s3://copies/2", "digest": DIGEST},
]


@pytest.mark.parametrize("model", NAMES)
@pytest.mark.parametrize("place", ["same", "first", "candidate"])
def test_a_rolled_back_model_waits_for_a_retry_under_every_name(laptop, model, place):
    roll_back(laptop, digest=DIGEST)
    if place != "same":
        laptop.recreate()
    if place == "candidate":
        laptop.wants("1").until(Phase.HEALTHY)
    laptop.apply(model, **IMMEDIATE if place == "same" else {}).restart()
    assert laptop.run(4).loaded == ([] if place == "first" else [uri("1")])
    assert laptop.retry().status.attempt == {"same": 3, "first": 1, "candidate": 2}[place]


@pytest.mark.parametrize("has_stable", [False, True])
def test_users_see_the_rejection_and_its_remedy(laptop, has_stable):
    roll_back(laptop).recreate()
    if has_stable:
        laptop.wants("1").until(Phase.HEALTHY)
    laptop.apply({"uri": uri("2")})
    with hold_lock(laptop.home):
        words = ["rollout", "get", NAME, "--exit-code", "--home", str(laptop.home.root)]
        shown = CliRunner().invoke(app, words)
    assert shown.exit_code == 2
    text = " ".join(shown.output.split())
    assert all(one in text for one in ("ended as RolledBack", "rollout retry")), text
    assert laptop.home.rollouts.find(NAME)["status"]["message"].count("ended as") == 1
    assert laptop.apply({"uri": uri("3")}).loaded[-1] == uri("3")


def test_another_deployment_judges_the_version_itself_unless_it_has_no_gates(laptop):
    roll_back(laptop)
    for name, spec, attempts in (("gated", {}, 2), ("ungated", IMMEDIATE, 1)):
        laptop.apply({"uri": uri("1")}, name).apply({"uri": uri("2")}, name, **spec)
        assert laptop.home.status(name).attempt == attempts


def test_other_requirements_need_no_retry_after_a_failed_load(laptop):
    roll_back(laptop, Behaviour(broken="a module is missing"))
    assert laptop.apply({"uri": uri("2"), "requirements": ["numpy"]}).status.attempt == 3


def test_no_version_starts_while_its_outcomes_cannot_be_read(laptop):
    laptop.registry.is_down = True
    assert laptop.apply({"uri": uri("3")}).loaded == [uri("1")]
    assert "does not respond" in laptop.home.rollouts.find(NAME)["status"]["message"]
    laptop.registry.is_down = False
    assert laptop.run(2).loaded == [uri("1"), uri("3")]


@pytest.mark.parametrize("model", [NAMES[0], NAMES[2]])
def test_an_undone_model_waits_for_a_retry_although_later_attempts_filled_the_history(
    laptop, model
):
    limit = {"revisionHistoryLimit": 3}
    laptop.apply({"uri": uri("2"), "digest": DIGEST}, **IMMEDIATE).until(Phase.HEALTHY)
    for version in "345":
        laptop.world.behaviours[uri(version)] = Behaviour(broken="a module is missing")
        laptop.apply({"uri": uri(version)}, **limit).until(Phase.ROLLED_BACK)
    laptop.home.ask(NAME, ActionVerb.UNDO, laptop.status.stable.name, "")
    assert laptop.run(8).loaded == [uri("1")]
    assert laptop.recreate().apply(model).loaded == []
