"""A revision runs in an image that the administrator has listed in the chart."""

import json
from dataclasses import replace

import pytest
import yaml
from sluice_core.api.backends import name_server
from sluice_core.types import DesiredTraffic
from sluice_kube.resources import DEPLOYMENT
from sluice_operator.kube.rbac import POD_TEMPLATE, SERVER_TEMPLATE
from support.charts.helm import WITHOUT_SELDON, HelmError, containers, named, profile, rendered
from support.kube.workloads import WorkloadWorld
from support.seldon.world import NAMESPACE, ONE, TWO, only

OLD, OTHER = (f"example.com/ml/old:1@sha256:{digit * 64}" for digit in "12")
REQUIRED = f"old@{'1' * 16}"
STABLE = replace(ONE, requirements=("sluice", REQUIRED))
ALONE = DesiredTraffic(stable=STABLE, epoch=1)


def render_template(images, *settings):
    objects = rendered(
        profile("kind", f"seldon.server.environments={json.dumps(images)}", *settings)
    )
    return named(objects, "PodTemplate", SERVER_TEMPLATE)


def allow(world, **images):
    template = render_template(images, WITHOUT_SELDON)

    def edit(one):
        one["metadata"]["annotations"] = template["metadata"]["annotations"]
        one["template"] = template["template"]

    world.cluster.edit(POD_TEMPLATE, NAMESPACE, SERVER_TEMPLATE, edit)
    world.watch()


def list_own_images(world, revision):
    found = containers(world.read_pod(revision))
    return {one["name"]: one["image"] for one in found if "sluice-serving" not in one["image"]}


@pytest.fixture
def world():
    world = WorkloadWorld()
    allow(world, old=OLD, other=OTHER)
    assert world.run(ALONE).routes == only(ONE.name)
    world.place, world.has_served = replace(world.place, candidate=TWO.name), True
    return world


def test_only_the_server_of_that_revision_gets_the_image(world):
    world.run(replace(ALONE, candidate=TWO, weight=10, epoch=2))
    assert list_own_images(world, STABLE) == {"model-server": OLD}
    assert list_own_images(world, TWO) == {}


@pytest.mark.parametrize(
    ("required", "problem"),
    [
        (("example.com/ml/old:1",), "server.environments"),
        ((REQUIRED, f"other@{'2' * 16}"), "keep only one"),
        (("old",), f"write {REQUIRED}"),
        (("old@1",), f"write {REQUIRED}"),
        ((f"old@{'2' * 16}",), f"write {REQUIRED}"),
    ],
)
def test_a_refused_candidate_leaves_stable_serving(world, required, problem):
    candidate = replace(TWO, requirements=required)
    assert problem in world.route(replace(ALONE, candidate=candidate, weight=10, epoch=2))
    assert world.list_revisions() == {"", ONE.name}


@pytest.mark.parametrize("images", [{}, {"old": OTHER}])
def test_stable_keeps_its_approved_image_when_the_chart_changes(world, images):
    allow(world, **images)
    assert world.run(ALONE).routes == only(ONE.name)
    assert list_own_images(world, STABLE) == {"model-server": OLD}


def test_the_api_server_accepts_the_objects(world, control_plane, namespace):
    workload = world.body(DEPLOYMENT, name_server(ONE.name))
    objects = [
        {"apiVersion": "apps/v1", "kind": "Deployment"} | workload,
        render_template({"old": OLD, "other": OTHER}, WITHOUT_SELDON),
    ]
    text = yaml.safe_dump_all(
        one | {"metadata": {key: one["metadata"][key] for key in ("name", "annotations")}}
        for one in objects
    )
    words = ("create", "-n", namespace, "--dry-run=server", "-o", "yaml", "-f", "-")
    done = control_plane.kubectl(*words, stdin=text)
    assert (done.returncode, done.stderr) == (0, "")
    assert "maxUnavailable: 0" in done.stdout, "a Pod that fails its check must not replace one"


def test_the_chart_requires_a_digest_and_the_kubernetes_backend():
    with pytest.raises(HelmError, match="pattern"):
        render_template({"old": "example.com/ml/old:latest"}, WITHOUT_SELDON)
    with pytest.raises(HelmError, match="needs the Kubernetes backend"):
        render_template({"old": OLD})
