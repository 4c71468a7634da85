"""Checks of the release's images against the version of the CLI."""

from importlib.metadata import version as package_version
from itertools import pairwise
from typing import Any

import pytest
from sluice.services.doctor.result import CheckStatus
from support.kube.canned_api import (
    APPS,
    NAMESPACED,
    examine,
    listing,
    site_of,
)

MINE = package_version("sluice-cli")
DIGEST = f"registry:5000/sluice-mlflow@sha256:{'0' * 64}"


def judged(*images: str) -> list[CheckStatus]:
    workloads = (build_workload(str(number), image) for number, image in enumerate(images))
    found = examine("versions", {f"{APPS}/deployments": listing(*workloads)})
    assert all(one.next_command for one in found if one.status is CheckStatus.FAILURE)
    return [one.status for one in found]


@pytest.mark.parametrize(
    ("image", "tag"),
    [
        ("sluice-operator:0.1.0", "0.1.0"),
        ("registry:5000/ml/sluice-ledger:0.1.0", "0.1.0"),
        ("registry:5000/ml/sluice-ledger", "latest"),
    ],
)
def test_the_name_and_tag_of_an_image_are_parsed_without_its_registry(image, tag):
    workloads = build_workload("a", image), build_workload("b", "sluice-console:9.9.9")
    _, other = examine("versions", {f"{APPS}/deployments": listing(*workloads)})
    assert other.message.endswith(f" version {tag}")


def test_images_of_this_version_are_ok():
    assert judged(f"sluice-operator:{MINE}", f"sluice-ledger:{MINE}") == [
        CheckStatus.OK,
        CheckStatus.OK,
    ]


def test_a_release_entirely_of_another_version_is_a_warning():
    assert judged("sluice-operator:0.1.0", "sluice-ledger:0.1.0") == [CheckStatus.WARNING] * 2


def test_a_mixed_release_fails_for_images_of_another_version():
    assert judged(f"sluice-operator:{MINE}", "sluice-ledger:0.1.0") == [
        CheckStatus.OK,
        CheckStatus.FAILURE,
    ]


def test_an_image_pinned_by_digest_has_no_version_to_check():
    assert judged(DIGEST) == [CheckStatus.NOT_ASKED]


def build_workload(chart: str, image: str) -> dict[str, Any]:
    pod = {"containers": [{"name": chart, "image": image}]}
    return {
        "metadata": {"name": f"sluice-{chart}", "labels": {"app.kubernetes.io/name": chart}},
        "spec": {"template": {"spec": pod}, "podSpec": pod},
    }


def suggest_upgrade(*workloads: tuple[str, str, str], pods: tuple[Any, ...] = ()) -> str:
    """Return the upgrade of a release of these charts, given each workload's kind and image."""
    groups = {"Deployment": "apps/v1", "Job": "batch/v1", "Server": "mlops.seldon.io/v1alpha1"}
    answers = {f"{NAMESPACED}/pods": listing(*pods)}
    for chart, kind, image in workloads:
        path = f"/apis/{groups[kind]}/namespaces/sluice/{kind.lower()}s"
        answers.setdefault(path, listing())["items"].append(build_workload(chart, image))
    with site_of(answers) as site:
        return site.upgrade()


def unpulled(image: str) -> dict[str, Any]:
    waiting = {"waiting": {"reason": "ImagePullBackOff"}}
    return {
        "metadata": {"name": "one"},
        "spec": {"containers": [{"name": "main", "image": image}]},
        "status": {"containerStatuses": [{"name": "main", "state": waiting}]},
    }


def test_an_upgrade_does_not_deploy_a_wrong_tag_again():
    words = suggest_upgrade(
        ("operator", "Deployment", f"sluice-operator:{MINE}"),
        ("ledger", "Deployment", "sluice-ledger:9.9.9"),
        ("object-store", "Job", "registry.example.com/sluice-mlflow:nightly"),
        pods=(unpulled("sluice-ledger:9.9.9"),),
    ).split()
    given = [after for word, after in pairwise(words) if word == "--set"]
    assert given == ["ledger.image.tag=", "object-store.buckets.image.tag="]


def test_the_upgrade_of_a_standalone_chart_uses_its_own_value_names():
    step = suggest_upgrade(("ledger", "Deployment", "sluice-ledger:9.9.9"))
    assert "helm/ledger --reset-then-reuse-values --set image.tag= --namespace" in step


def test_values_with_an_unpullable_image_are_shown_instead_of_reused():
    image = f"registry.example.invalid/sluice-ledger:{MINE}"
    step = suggest_upgrade(("ledger", "Deployment", image), pods=(unpulled(image),))
    assert step == "helm get values sluice --namespace sluice"


def test_the_upgrade_also_resets_the_image_tag_of_model_servers():
    step = suggest_upgrade(
        ("operator", "Deployment", f"sluice-operator:{MINE}"),
        ("ledger", "Deployment", f"sluice-ledger:{MINE}"),
        ("seldon", "Server", "sluice-serving:nightly"),
    )
    assert "--set seldon.server.image.tag= " in step
