"""Which differences between two models break clients, and which are routine."""

import numpy as np
import pandas as pd
import pytest
from sluice_operator.rollout.model_interface import (
    InputInterface,
    ModelInterface,
    find_input_changes,
    find_output_changes,
    shares_labels,
)
from sluice_package.contract import Contract
from sluice_package.interface import describe_interface
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, Schema

ROWS = pd.DataFrame(
    {
        "age": np.arange(1000) % 100,
        "spend": [np.nan] * 100 + [1.5] * 900,
        "region": ["north"] * 865 + ["south"] * 130 + ["island"] * 5,
        "visits": 1,
    }
)
COLUMNS = {
    "age": {"type": "integer", "minimum": 0, "maximum": 150},
    "spend": {"type": "float", "nullable": True},
    "region": {"type": "string", "categories": ("north", "south", "island")},
}
OUTPUTS = {"prediction": "BYTES", "confidence": "FP64"}


def model(classes=(("no", 700), ("yes", 300)), outputs=OUTPUTS, **changes):
    merged = {name: COLUMNS.get(name, {}) | (changes.get(name) or {}) for name in COLUMNS | changes}
    columns = [Column(name=n, **one) for n, one in merged.items() if changes.get(n, {}) is not None]
    contract = Contract(
        input=Schema(columns=tuple(columns)), target="y", classes=tuple(dict(classes))
    )
    labels = [name for name, count in classes for _ in range(count)] or 1.0
    profile = profile_frame(ROWS.assign(y=labels), contract.profiled)
    return ModelInterface.model_validate(describe_interface(contract, profile, outputs))


def find_breaking(candidate, stable=None, renamed=()):
    stable = stable or model()
    inputs = find_input_changes(stable, candidate)
    changes = (*inputs, *find_output_changes(stable, candidate, dict(renamed)))
    return {one.name: one.detail for one in changes if one.is_breaking}


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({"visits": {"type": "integer", "nullable": True}}, "input/visits"),
        ({"age": {"type": "string"}}, "type/age"),
        ({"age": {"maximum": 80}}, "range/age"),
        ({"age": {"minimum": 18}}, "range/age"),
        ({"spend": {"nullable": False}}, "missing/spend"),
        ({"region": {"categories": ("north", "island")}}, "categories/region"),
        ({"classes": ()}, "task"),
        ({"classes": (("stays", 700), ("leaves", 300))}, "classes"),
        ({"classes": (("no", 600), ("yes", 300), ("maybe", 100))}, "classes"),
        ({"outputs": {"prediction": "BYTES"}}, "output/confidence"),
        ({"outputs": OUTPUTS | {"prediction": "INT64"}}, "output/prediction"),
    ],
)
def test_a_breaking_change_is_named(changes, name):
    assert list(find_breaking(model(**changes))) == [name]


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"spend": None},
        {"age": {"type": "float"}},
        {"age": {"maximum": 120}},
        {"region": {"categories": ("north", "south")}},
        {"region": {"categories": ("north", "south", "island", "east")}},
        {"classes": (("no", 695), ("yes", 300), ("maybe", 5))},
        {"outputs": OUTPUTS | {"probabilities": "FP64"}},
    ],
)
def test_routine_retraining_is_compatible(changes):
    assert find_breaking(model(**changes)) == {}
    assert shares_labels(model(), model(**changes))


def test_a_complete_mapping_resolves_renamed_classes_but_labels_still_differ():
    renamed = model(classes=(("stays", 700), ("leaves", 300)))
    assert find_breaking(renamed, renamed={"stays": "no", "leaves": "yes"}) == {}
    assert list(find_breaking(renamed, renamed={"stays": "no"})) == ["classes"]
    assert list(find_breaking(renamed, renamed={"stays": "no", "leaves": "no"})) == ["classes"]
    assert find_breaking(renamed, stable=renamed, renamed={"stays": "no", "leaves": "yes"}) == {}
    assert not shares_labels(model(), renamed)


def test_only_categories_that_are_not_personal_are_compared():
    detail = find_breaking(model(region={"categories": ("north",)}))["categories/region"]
    assert "south" in detail
    assert "13.5%" in detail
    assert find_breaking(model(region={"categories": ("north",), "personal": True})) == {}


def test_a_list_of_categories_breaks_an_input_that_accepted_any_value():
    old = InputInterface(name="region", type="string")
    new = InputInterface(name="region", type="string", categories=("north",))
    found = find_breaking(ModelInterface(inputs=(new,)), ModelInterface(inputs=(old,)))
    assert list(found) == ["categories/region"]
