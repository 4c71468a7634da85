"""Comparison of the installed Sluice and Seldon CRDs with the expected ones."""

from copy import deepcopy
from typing import Any

import pytest
from sluice.services.doctor import crds
from sluice.services.doctor.crds import find_differences
from sluice.services.doctor.result import CheckStatus
from sluice_core.api.crd import MODEL_DEPLOYMENT, build_definition
from support.kube.canned_api import (
    APPS,
    FORBIDDEN,
    examine,
    listing,
    operator_deployment,
)
from support.messages import assert_message

SELDON_2 = ("models.mlops.seldon.io", "experiments.mlops.seldon.io", "servers.mlops.seldon.io")
SELDON_1 = "seldondeployments.machinelearning.seldon.io"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
WANTED = build_definition(MODEL_DEPLOYMENT)
NAME = "customresourcedefinition modeldeployments.sluice.dev"
ACCEPTED = [{"type": kind, "status": "True"} for kind in ("NamesAccepted", "Established")]


def installed() -> dict[str, Any]:
    return deepcopy(WANTED) | {"status": {"conditions": deepcopy(ACCEPTED)}}


def schema(definition: dict[str, Any]) -> dict[str, Any]:
    found: dict[str, Any] = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return found


@pytest.fixture(autouse=True)
def _check_one_kind(monkeypatch):
    """Save the time that building all other CRDs takes."""
    monkeypatch.setattr(crds, "RESOURCES", [MODEL_DEPLOYMENT])


def judged(seen: Any, *workloads: Any) -> tuple[CheckStatus, str, str]:
    answers = {f"{CRDS}/modeldeployments.sluice.dev": seen} if seen else {}
    found = examine("kinds", answers | {f"{APPS}/deployments": listing(*workloads)})[0]
    assert found.object == NAME
    return found.status, found.message, found.next_command


def test_the_crd_of_this_version_is_ok():
    assert judged(installed())[0] is CheckStatus.OK


def test_a_missing_crd_suggests_installing_the_release():
    verdict, said, step = judged(None)
    assert verdict is CheckStatus.FAILURE
    assert_message(said)
    assert step.startswith("helm upgrade --install sluice helm/sluice")


def test_a_crd_missing_from_a_release_suggests_upgrading_it():
    step = judged(None, operator_deployment())[2]
    assert step.startswith("helm upgrade --install sluice helm/operator --reset-then-reuse-values")


def test_the_first_difference_of_a_schema_is_reported():
    seen = installed()
    del schema(seen)["properties"]["spec"]["properties"]["suspend"]
    verdict, said, step = judged(seen)
    assert verdict is CheckStatus.FAILURE
    assert_message(said, "properties.spec.properties.suspend")
    assert step.startswith("kubectl apply --server-side --force-conflicts -f manifests/crd")


def test_a_field_that_only_the_cluster_has_is_a_difference_too():
    seen = installed()
    schema(seen)["properties"]["spec"]["properties"]["later"] = {"type": "string"}
    assert_message(judged(seen)[1], "properties.later")


def test_a_changed_description_is_only_a_warning():
    seen = installed()
    schema(seen)["description"] = "As it was before."
    verdict, said, _ = judged(seen)
    assert verdict is CheckStatus.WARNING
    assert_message(said.partition("'As it was before.'")[0])
    assert "'As it was before.'" in said


def test_a_field_named_description_is_a_schema_difference():
    seen = installed()
    schema(seen)["properties"]["description"] = {"type": "string"}
    assert judged(seen)[0] is CheckStatus.FAILURE


def test_the_remedy_upgrades_the_release_that_owns_the_crd():
    seen = installed()
    schema(seen)["required"] = []
    names = {"release-name": "rollouts", "release-namespace": "ml"}
    seen["metadata"]["annotations"] = {f"meta.helm.sh/{k}": v for k, v in names.items()}
    step = judged(seen)[2]
    assert step.startswith("helm upgrade --install rollouts helm/")
    assert "--namespace ml" in step


def test_a_crd_name_conflict_is_a_failure():
    seen = installed()
    seen["status"]["conditions"][0] |= {"status": "False", "message": "mdep is in use"}
    verdict, said, step = judged(seen)
    assert verdict is CheckStatus.FAILURE
    assert_message(said, "NamesAccepted", "False", "mdep is in use")
    assert step == "kubectl describe customresourcedefinition modeldeployments.sluice.dev"


@pytest.mark.parametrize("switch", ["served", "storage"])
def test_a_version_that_is_not_served_and_stored_is_a_failure(switch):
    seen = installed()
    seen["spec"]["versions"][0][switch] = False
    assert judged(seen)[0] is CheckStatus.FAILURE


def test_an_unreadable_crd_neither_passes_nor_fails():
    verdict, said, step = judged(FORBIDDEN)
    assert (verdict, said) == (CheckStatus.NOT_ASKED, "forbidden")
    assert step == "kubectl auth can-i --list --namespace sluice"


def test_differences_follow_the_order_of_the_expected_schema():
    wanted, seen = {"a": 1, "b": [{"c": 2}], "d": 4}, {"a": 1, "b": [{"c": 3}], "e": 5}
    found = list(find_differences(wanted, seen, "v"))
    assert [one.partition(":")[0] for one in found] == ["v.b[0].c", "v.d", "v.e"]
    assert_message("\n".join(found), 3, 2)


def seldon(*there: str) -> dict[str, CheckStatus]:
    results = examine("kinds", {f"{CRDS}/{name}": {} for name in there})
    found = {one.object: one for one in results[1:]}
    for one in found.values():
        assert one.status is not CheckStatus.FAILURE or "seldon-core-v2-crds" in one.next_command
    return {name.removeprefix("customresourcedefinition "): f.status for name, f in found.items()}


def test_either_generation_of_seldon_is_enough():
    assert set(seldon(*SELDON_2).values()) == {CheckStatus.OK}
    assert seldon(SELDON_1) == {
        "Seldon Core 2": CheckStatus.NOT_INSTALLED,
        SELDON_1: CheckStatus.OK,
    }


def test_no_seldon_installation_is_a_failure():
    assert seldon() == {SELDON_2[0]: CheckStatus.FAILURE}


def test_an_incomplete_seldon_core_2_is_a_failure():
    assert seldon(*SELDON_2[:2])[SELDON_2[2]] is CheckStatus.FAILURE
