"""Checks of the release's images against the version of the CLI."""

from importlib.metadata import version as package_version
from itertools import pairwise
from typing import Any

import pytest
from sluice.services.doctor.images import parse_image_name, parse_image_tag
from sluice.services.doctor.installation import CHART_NAME, Installation
from sluice.services.doctor.result import CheckStatus
from sluice.services.doctor.versions import check_images
from support.kube.canned_api import site_at

SITE = site_at("http://127.0.0.1:9")
SITE.__dict__["workloads"] = []
DIGEST = f"registry:5000/sluice-mlflow@sha256:{'0' * 64}"


def judged(*images: str) -> list[CheckStatus]:
    found = list(check_images({f"deployment {n}": i for n, i in enumerate(images)}, "0.2.0", SITE))
    assert all(one.next_command for one in found if one.status is CheckStatus.FAILURE)
    return [one.status for one in found]


@pytest.mark.parametrize(
    ("image", "name", "tag"),
    [
        ("sluice-operator:0.1.0", "sluice-operator", "0.1.0"),
        ("registry:5000/ml/sluice-ledger:0.1.0", "sluice-ledger", "0.1.0"),
        ("registry:5000/ml/sluice-ledger", "sluice-ledger", "latest"),
        (DIGEST, "sluice-mlflow", ""),
    ],
)
def test_the_name_and_tag_of_an_image_are_parsed_without_its_registry(image, name, tag):
    assert (parse_image_name(image), parse_image_tag(image)) == (name, tag)


def test_images_of_this_version_are_ok():
    assert judged("sluice-operator:0.2.0", "sluice-ledger:0.2.0") == [
        CheckStatus.OK,
        CheckStatus.OK,
    ]


def test_a_release_entirely_of_another_version_is_a_warning():
    assert judged("sluice-operator:0.1.0", "sluice-ledger:0.1.0") == [CheckStatus.WARNING] * 2


def test_a_mixed_release_fails_for_images_of_another_version():
    assert judged("sluice-operator:0.2.0", "sluice-ledger:0.1.0") == [
        CheckStatus.OK,
        CheckStatus.FAILURE,
    ]


def test_an_image_pinned_by_digest_has_no_version_to_check():
    assert judged(DIGEST) == [CheckStatus.NOT_ASKED]


def release(*workloads: tuple[str, str, str]) -> Installation:
    """Build a release of these charts, given the workload kind and the image of each."""
    site = site_at("http://127.0.0.1:9")
    site.__dict__["workloads"] = [
        {
            "kind": kind,
            "metadata": {"name": f"sluice-{chart}", "labels": {CHART_NAME: chart}},
            "spec": {"template": {"spec": {"containers": [{"name": chart, "image": image}]}}},
        }
        for chart, kind, image in workloads
    ]
    site.__dict__ |= {"pods": [], "server_pods": [], "model_servers": []}
    return site


def unpulled(image: str) -> dict[str, Any]:
    waiting = {"waiting": {"reason": "ImagePullBackOff"}}
    return {
        "metadata": {"name": "one"},
        "spec": {"containers": [{"name": "main", "image": image}]},
        "status": {"containerStatuses": [{"name": "main", "state": waiting}]},
    }


MINE = package_version("sluice-cli")


def test_an_upgrade_does_not_deploy_a_wrong_tag_again():
    site = release(
        ("operator", "Deployment", f"sluice-operator:{MINE}"),
        ("ledger", "Deployment", "sluice-ledger:9.9.9"),
        ("object-store", "Job", "registry.example.com/sluice-mlflow:nightly"),
    )
    site.__dict__["pods"] = [unpulled("sluice-ledger:9.9.9")]
    words = site.upgrade().split()
    given = [after for word, after in pairwise(words) if word == "--set"]
    assert given == ["ledger.image.tag=", "object-store.buckets.image.tag="]


def test_the_upgrade_of_a_standalone_chart_uses_its_own_value_names():
    site = release(("ledger", "Deployment", "sluice-ledger:9.9.9"))
    assert "helm/ledger --reset-then-reuse-values --set image.tag= --namespace" in site.upgrade()


def test_values_with_an_unpullable_image_are_shown_instead_of_reused():
    site = release(("ledger", "Deployment", f"registry.example.invalid/sluice-ledger:{MINE}"))
    site.__dict__["pods"] = [unpulled(f"registry.example.invalid/sluice-ledger:{MINE}")]
    assert site.upgrade() == "helm get values sluice --namespace sluice"


def test_the_upgrade_also_resets_the_image_tag_of_model_servers():
    site = release(
        ("operator", "Deployment", f"sluice-operator:{MINE}"),
        ("ledger", "Deployment", f"sluice-ledger:{MINE}"),
    )
    other = release(("seldon", "Server", "sluice-serving:nightly")).workloads
    site.__dict__["model_servers"] = other
    assert "--set seldon.server.image.tag= " in site.upgrade()
