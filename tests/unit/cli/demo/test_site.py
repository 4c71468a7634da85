"""The demo in a cluster replaces only its own deployment."""

import pytest
from sluice.services.demo.site import ClusterSite
from sluice_core.api.load import load
from sluice_kube.errors import ExternalError
from sluice_operator.local_mode.home import Home
from support.house import ROOT
from support.messages import raises

WANTED = load(ROOT / "examples/flights/rollouts/v1.yaml")
NAME = WANTED.metadata.name


@pytest.fixture
def home(tmp_path):
    found = Home(root=tmp_path)
    found.create()
    return found


def test_the_deployment_of_an_earlier_demo_is_deleted(home):
    site = ClusterSite(rollouts=home.rollouts)
    site.apply(WANTED)
    assert home.rollouts.names() == (NAME,)
    site.delete_earlier_demo(NAME)
    assert home.rollouts.names() == ()


def test_a_deployment_of_the_user_is_kept(home):
    home.apply(WANTED)
    with raises(ExternalError, "DeploymentExists", NAME):
        ClusterSite(rollouts=home.rollouts).delete_earlier_demo(NAME)
    assert home.rollouts.names() == (NAME,)
