"""A revision keeps the package with which it was judged. A cluster runs the same controller."""

import shutil
from dataclasses import dataclass, field, replace

import pytest
from sluice.services.installation.local.stable_packages import warn_if_unavailable
from sluice_components.predict.model import choose_stable
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.migration import migrate
from sluice_operator.local_mode.rejected_packages import RejectedPackages
from sluice_operator.simulation.behaviour import Traffic
from sluice_operator.simulation.world import World
from sluice_package.errors import PackageError
from sluice_package.manifest import read_manifest
from sluice_package.package import ModelPackage
from support.local.simulated import FAILING, NAME, SimulatedLaptop, revision_name, uri, wanted
from support.local.world import region_package

DIGESTS = "digests"


@dataclass
class PackageWorld(World):
    """Each server opens the package that its URI has when it starts, and rewords its errors."""

    stored: dict = field(default_factory=dict)
    loaded: dict = field(default_factory=dict)
    refused: dict = field(default_factory=dict)

    def route(self, name, routing):
        super().route(name, routing)
        self.loaded = {key: one for key, one in self.loaded.items() if key in self.running}
        self.refused = {}
        for one in (one for one in routing.revisions if one.name not in self.loaded):
            try:
                package = ModelPackage.open(self.stored[one.uri], routing.pin(one).digest or None)
                self.loaded[one.name] = package.digest
            except PackageError as error:
                self.refused[one.name] = str(error).replace("was expected", "is required")

    def observe(self, name):
        serving = super().observe(name)
        ready = serving.ready.intersection(self.loaded)
        identities = {one: f"{self.loaded[one]}#" for one in ready}
        return replace(serving, ready=ready, failed=dict(self.refused), identities=identities)


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    root = tmp_path_factory.mktemp("packages")
    region_package(root / "judged", knows_rare=True)
    region_package(root / "other", knows_rare=False)
    return root / "judged", root / "other"


@pytest.fixture
def laptop(tmp_path, packages):
    """Provide an installation whose stable model has loaded the first package."""
    stored = {uri(f"v{number}"): packages[0] for number in range(1, 5)}
    world = PackageWorld(traffic=Traffic(per_second=100), stored=stored)
    laptop = SimulatedLaptop(home=Home(root=tmp_path / "home"), world=world)
    return laptop.wants("v1").until(Phase.HEALTHY).run(1)


def loads(laptop, version, package):
    """Overwrite a version, restart its server, and return whether that has loaded the package."""
    laptop.world.stored[uri(version)] = package
    laptop.world.loaded.pop(revision_name(version), None)
    laptop.world.route(NAME, laptop.status.routing)
    return laptop.world.loaded.get(revision_name(version)) == read_manifest(package).digest


def read_condition(laptop):
    conditions = laptop.run(6).home.rollouts.find(NAME)["status"]["conditions"]
    return next(one for one in conditions if one["type"] == "ModelUnchanged")


def test_stable_refuses_another_package_until_its_own_is_back(laptop, packages):
    assert not loads(laptop, "v1", packages[1])
    condition = read_condition(laptop)
    assert (condition["status"], condition["reason"]) == ("False", "PackageReplaced")
    names = uri("v1"), read_manifest(packages[0]).digest, "restore", "spec.model.digest"
    assert all(one in condition["message"] for one in names)
    assert loads(laptop, "v1", packages[0])
    assert read_condition(laptop)["status"] == "True"


def test_a_pin_changes_neither_the_revision_nor_the_attempt(laptop):
    status = laptop.run(10).status
    assert (status.stable.name, status.stable.digest) == (revision_name("v1"), "")
    assert (status.attempt, status.routing.pins.keys()) == (1, {status.stable.name})


def test_batches_require_the_pin(laptop, packages):
    assert (
        choose_stable(laptop.home.rollouts.find(NAME)).digest == read_manifest(packages[0]).digest
    )


def test_a_start_warns_of_a_replaced_stable_model(laptop, packages, tmp_path, monkeypatch):
    module, warnings = warn_if_unavailable.__module__, []
    monkeypatch.setattr(f"{module}.warn", warnings.append)
    for package in packages:
        monkeypatch.setattr(f"{module}.build_resolver", lambda _, one=package: lambda _: one)
        warn_if_unavailable(laptop.home, tmp_path)
    (warning,) = warnings
    assert f"set spec.model.digest to {read_manifest(packages[1]).digest}" in warning


def test_a_candidate_with_evidence_keeps_its_package_and_a_retry_does_not(laptop, packages):
    laptop.wants("v2", FAILING).until(Phase.PROGRESSING)
    assert not loads(laptop, "v2", packages[1])

    laptop.until(Phase.ROLLED_BACK).run(1).ask(ActionVerb.RETRY, "v2")
    laptop.until(Phase.PROGRESSING)
    assert not loads(laptop, "v2", packages[0])
    assert loads(laptop, "v2", packages[1])


def test_a_rolled_back_package_is_remembered_by_its_pin(laptop, packages):
    laptop.world.stored[uri("v2")] = packages[1]
    status = laptop.wants("v2", FAILING).until(Phase.ROLLED_BACK).status
    RejectedPackages(laptop.home, lambda _: packages[1]).find(wanted("v2").spec, status)
    (file,) = (laptop.home.root / "rejected" / NAME).iterdir()
    assert f"sha256:{file.name}" == read_manifest(packages[1]).digest


@pytest.mark.parametrize("later", [["v2"], ["v2", "v3", "v4"]])
def test_a_former_stable_model_keeps_its_package_when_it_returns(laptop, packages, later):
    for version in later:
        laptop.wants(version).until(Phase.PROGRESSING).until(Phase.HEALTHY).run(1)
    laptop.world.stored[uri("v1")] = packages[1]
    laptop.wants("v1").until(Phase.ROLLED_BACK)
    assert read_manifest(packages[0]).digest in laptop.status.message


def test_a_deployment_that_is_created_again_takes_any_package(laptop, packages):
    store_pin(laptop, read_manifest(packages[0]).digest.encode())
    laptop.home.delete(NAME)
    laptop.world.stored[uri("v1")] = packages[1]
    laptop.run(4).wants("v1").until(Phase.HEALTHY)
    assert loads(laptop, "v1", packages[1])


def store_pin(laptop, content):
    (laptop.home.root / DIGESTS).mkdir(exist_ok=True)
    (laptop.home.root / DIGESTS / revision_name("v1")).write_bytes(content)


@pytest.mark.parametrize("record", ["intact", "damaged", "missing"])
def test_an_upgrade_keeps_the_stored_pin_or_else_the_package_that_it_finds(
    tmp_path, packages, record
):
    earlier = SimulatedLaptop.at(tmp_path / "home").wants("v1").until(Phase.HEALTHY)
    store_pin(
        earlier, read_manifest(packages[0]).digest.encode() if record == "intact" else b"\xff"
    )
    if record == "missing":
        shutil.rmtree(earlier.home.root / DIGESTS)
    world = PackageWorld(stored={uri("v1"): packages[1]}, now=earlier.now)
    migrate(earlier.home)
    assert not (earlier.home.root / DIGESTS).exists()
    laptop = SimulatedLaptop(home=earlier.home, world=world).run(6)
    assert bool(world.loaded) == (record != "intact")
    assert loads(laptop, "v1", packages[0]) == (record == "intact")


def test_a_rollout_whose_pin_was_migrated_continues_and_replays(tmp_path, packages):
    laptop = SimulatedLaptop.at(tmp_path / "home").wants("v1").until(Phase.HEALTHY)
    laptop.wants("v2").until(Phase.PROGRESSING)
    store_pin(laptop, read_manifest(packages[0]).digest.encode())
    migrate(laptop.home)
    laptop.restart()
    status = laptop.until(Phase.HEALTHY).run(1).status
    assert status.routing.pins[revision_name("v1")] == read_manifest(packages[0]).digest
    assert {one.equal for one in laptop.home.replay(NAME, 2)} == {True}
