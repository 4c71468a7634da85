"""Real packages on a real MLServer behind the double, as Sluice users on Seldon run them."""

from collections.abc import Iterator

import pytest
from sluice_client import Predictor
from sluice_core.types import DesiredTraffic, Revision
from sluice_kube.resources import SELDON_SERVER
from support.eventually import START_SECONDS, eventually
from support.local.engine_world import LOAN
from support.models.packages import loan_package
from support.seldon.double_engine import Driven
from support.seldon.double_world import GIVE_UP_SECONDS, SeldonWorld
from support.seldon_double.double import SeldonDouble

OK = 200
CAPABILITY = "sluice"


@pytest.fixture(scope="module")
def server(shared: SeldonWorld) -> Iterator[None]:
    """A real MLServer that only packages require."""
    metadata = {"name": "real", "namespace": shared.namespace}
    spec = {"serverConfig": "real", "capabilities": [CAPABILITY]}
    shared.cluster.create(SELDON_SERVER, {"metadata": metadata, "spec": spec})
    yield
    shared.cluster.delete(SELDON_SERVER, shared.namespace, "real")


@pytest.fixture
def driven(server: None, world: SeldonWorld, double: SeldonDouble) -> Iterator[Driven]:
    driven = Driven(world=world)
    yield driven
    driven.report.close()


def test_packages_replace_one_another_on_a_real_mlserver(driven: Driven):
    one, two = _packaged(driven, "a"), _packaged(driven, "b")
    driven.settle(DesiredTraffic(stable=one), START_SECONDS)
    assert _asked(driven) == (OK, {one.name})
    with Predictor(driven.world.url, driven.name) as model:
        assert "amount" in model.metadata().inputs
    driven.settle(DesiredTraffic(stable=one, candidate=two, weight=50), START_SECONDS)
    assert _asked(driven) == (OK, {one.name, two.name})
    driven.settle(DesiredTraffic(stable=one), START_SECONDS)
    assert _asked(driven) == (OK, {one.name})


def test_a_package_other_than_the_requested_one_fails(driven: Driven):
    one, two = _packaged(driven, "a"), _packaged(driven, "b", digest=f"sha256:{0:064x}")
    driven.settle(DesiredTraffic(stable=one), START_SECONDS)
    wanted = DesiredTraffic(stable=one, candidate=two, weight=50, epoch=driven.epoch + 1)
    eventually(lambda: two.name in driven.tell(wanted).failed, GIVE_UP_SECONDS, every=0.2)
    assert _asked(driven) == (OK, {one.name})


def _packaged(driven: Driven, letter: str, digest: str = "") -> Revision:
    name = f"{driven.name}-{letter * 8}"
    folder = driven.world.folder / name
    real = loan_package(folder)
    return Revision(name=name, uri=str(folder), digest=digest or real, requirements=(CAPABILITY,))


def _asked(driven: Driven, requests: int = 40) -> tuple[int, set[str]]:
    """Send requests and return the worst status and the revisions that responded."""
    url = f"{driven.world.url}/v2/models/{driven.name}/infer"
    answers = [driven.world.client.post(url, json=LOAN) for _ in range(requests)]
    internal = {answer.json()["model_name"] for answer in answers}
    return max(a.status_code for a in answers), {name.rpartition("_")[0] for name in internal}
