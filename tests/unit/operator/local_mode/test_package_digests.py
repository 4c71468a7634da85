"""A revision keeps the package with which it was judged."""

import shutil

import pytest
from sluice_core.errors import ModelNotFoundError
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb, Revision
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.local_mode.home import DIGESTS, NAMESPACE
from sluice_operator.local_mode.package_digests import require_same_package
from sluice_package.manifest import read_manifest
from support.local.simulated import FAILING, NAME, SimulatedLaptop, revision_name, uri
from support.local.world import region_package
from support.messages import raises


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    root = tmp_path_factory.mktemp("packages")
    region_package(root / "judged", knows_rare=True)
    region_package(root / "other", knows_rare=False)
    return root / "judged", root / "other"


@pytest.fixture
def laptop(tmp_path, packages):
    """Provide an installation whose stable model has loaded the first package."""
    laptop = SimulatedLaptop.at(tmp_path / "home").wants("v1")
    load(laptop, "v1", packages[0])
    return laptop.run(4)


def load(laptop, version, package):
    """Resolve a version as a starting server does, while its URI has this package."""
    revision = Revision(name=revision_name(version), uri=uri(version))
    assert require_same_package(lambda _: package, laptop.home)(revision) == package


def assert_refused(laptop, version, package):
    with pytest.raises(ModelNotFoundError) as refusal:
        load(laptop, version, package)
    assert refusal.value.code == "PackageReplaced"


def test_stable_refuses_another_package_until_its_own_is_back(laptop, packages):
    judged, other = (read_manifest(one).digest for one in packages)
    names = (uri("v1"), judged[:19], other, "spec.model.digest")
    with raises(ModelNotFoundError, "PackageReplaced", *names, mask=["sha256:[0-9a-f]+"]):
        load(laptop, "v1", packages[1])
    load(laptop, "v1", packages[0])


def test_a_candidate_with_evidence_keeps_its_package_and_a_retry_does_not(laptop, packages):
    laptop.wants("v2", FAILING).until(Phase.PREPARING)
    load(laptop, "v2", packages[0])
    laptop.until(Phase.PROGRESSING)
    assert_refused(laptop, "v2", packages[1])

    laptop.until(Phase.ROLLED_BACK).ask(ActionVerb.RETRY, "v2")
    laptop.until(Phase.PREPARING)
    load(laptop, "v2", packages[1])
    laptop.until(Phase.PROGRESSING)
    assert_refused(laptop, "v2", packages[0])


def test_a_former_stable_model_keeps_its_package_when_it_returns(laptop, packages):
    laptop.wants("v2").until(Phase.PROGRESSING).until(Phase.HEALTHY)
    laptop.wants("v1").until(Phase.PREPARING)
    assert_refused(laptop, "v1", packages[1])


def test_a_deployment_that_is_created_again_takes_any_package(laptop, packages):
    laptop.home.delete(NAME)
    laptop.run(4).wants("v1").until(Phase.INITIALIZING)
    load(laptop, "v1", packages[1])


def test_a_stable_model_from_an_earlier_release_keeps_the_package_that_it_finds(laptop, packages):
    shutil.rmtree(laptop.home.root / DIGESTS)
    load(laptop, "v1", packages[1])
    assert_refused(laptop, "v1", packages[0])


def test_a_damaged_deployment_keeps_its_package(laptop, packages):
    laptop.home.objects.path(MODEL_DEPLOYMENT, (NAMESPACE, NAME)).write_text("{")
    assert_refused(laptop, "v1", packages[1])
    load(laptop, "v1", packages[0])


def test_a_damaged_record_refuses_only_its_revision(laptop, packages):
    (laptop.home.root / DIGESTS / revision_name("v1")).write_bytes(b"\xff\xfe")
    assert_refused(laptop, "v1", packages[0])
    assert laptop.home.read_digests().keys() == {revision_name("v1")}
