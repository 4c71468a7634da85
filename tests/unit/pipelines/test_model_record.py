"""What has changed since a model was trained."""

import pytest
from sluice_components.environment import environment, source_digest
from sluice_components.evaluation_report import FeatureChoice, FeatureSelection
from sluice_components.project.features import Features
from sluice_package.contract import Contract
from sluice_package.schema import Column, Schema
from sluice_pipelines.model_record import list_changes, list_other_features
from support.messages import assert_message


def recorded(**changes):
    return {"code": {"digest": source_digest()}, "environment": environment() | changes}


@pytest.mark.parametrize(
    ("lineage", "names"),
    [
        (recorded(), None),
        ({}, None),
        ({"code": {"digest": "sha256:0"}}, ["Sluice"]),
        (recorded(python="3.10.1"), ["Python", "3.10.1"]),
        (recorded(requirements=["pandas==1.5.0"]), ["pandas", "1.5.0"]),
        (recorded(requirements=["gone==1.5.0"]), ["gone", "1.5.0"]),
        (recorded(digest="sha256:0"), []),
    ],
)
def test_changed_versions_are_named(lineage, names):
    found = list(list_changes(lineage))
    assert len(found) == (names is not None)
    for line in found:
        assert_message(line, *names, mask=[r"\d+(\.\w+)+"])


def test_a_changed_feature_selection_is_named():
    columns = tuple(Column(name=name, type="float") for name in ("hour", "noise"))
    then = Contract(input=Schema(columns=columns), target="late")
    dropped = FeatureChoice(column="noise", kept=False, reason="chance")
    now = {"text": FeatureSelection(columns=(dropped,)).model_dump_json()}

    told = list(list_other_features(then, Features(numeric=("hour", "noise", "speed")), now))

    added, removed = told
    assert_message(added, "features.select", "speed")
    assert_message(removed, "features.select", "noise")
    assert not list(list_other_features(then, Features(numeric=("hour", "noise")), None))
