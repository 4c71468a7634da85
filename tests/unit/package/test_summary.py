from functools import reduce

import numpy as np
import pandas as pd
import pytest
from sluice_package.bins import MAX_SORTED_VALUES, NEW
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.reference import Reference
from sluice_package.schema import Column, Schema
from sluice_package.summary import Summary, summarize

RNG = np.random.default_rng(1)
COLUMNS = {
    "normal": ("float", RNG.normal(size=5000)),
    "mostly zero": ("float", RNG.exponential(size=5000) * (RNG.random(5000) < 0.03)),
    "up to zero": ("integer", RNG.integers(-4, 1, 500)),
    "constant": ("integer", [2013] * 10),
    "extreme": ("float", [-np.inf, -1.7e308, -0.0, 1e-320, 1.7e308, np.inf, np.nan]),
    "too many to sort": ("float", np.resize([-np.inf, -1, 0, 0.5, np.nan], MAX_SORTED_VALUES + 1)),
    "empty": ("float", [np.nan] * 10),
    "nullable": ("integer", pd.array([1, None, 3], dtype="Int64")),
    "flags": ("boolean", [1.0, 0.0, np.nan] * 2),
    "codes": ("string", ["007", "(new)", None] * 2),
    "many": ("string", [f"c{k % 100}" for k in range(500)]),
    "ids": ("string", [f"c{k}" for k in range(6000)]),
    "times": ("timestamp", pd.to_datetime(["2026-01-01", None])),
}


def build_reference(kind, values, **more):
    contract = Contract(input=Schema(columns=[Column(name="x", type=kind, **more)]), target="y")
    return Reference.from_profile(
        contract, profile_frame(pd.DataFrame({"x": values}), contract.input)
    )


def count(reference, values):
    return summarize(reference, pd.DataFrame({"x": values}), np.zeros(len(values)))


@pytest.mark.parametrize(("kind", "values"), COLUMNS.values(), ids=COLUMNS)
def test_the_training_rows_have_the_counts_of_the_reference_also_in_parts(kind, values):
    reference = build_reference(kind, values)
    bins = Reference.model_validate_json(reference.model_dump_json()).inputs["x"]
    merged = reduce(Summary.merge, (count(reference, values[k::3]) for k in range(3)))
    assigned = np.bincount(bins.assign(pd.Series(values)), minlength=len(bins.names))
    assert merged == count(reference, values)
    assert merged.inputs["x"] == bins.counts == tuple(assigned)


def test_numbers_that_were_sent_as_fp32_stay_in_their_bins():
    values = RNG.integers(-30, 30, 5000) / 10
    reference = build_reference("float", values)
    assert count(reference, values.astype("float32")) == count(reference, values)


def test_new_categories_are_expected_as_often_as_singletons_occurred():
    training, later = (RNG.zipf(1.5, 20_000).astype(str) for _ in range(2))
    reference = build_reference("string", training)
    expected = reference.inputs["x"].counts[NEW]
    assert count(reference, later).inputs["x"][NEW] == pytest.approx(expected, rel=0.15)


def test_new_categories_are_named_unless_they_are_personal():
    named = build_reference("string", ["a", "a"])
    hidden = build_reference("string", ["a", "a"], personal=True, categories=["a", "b"])
    assert count(named, ["a", "b"]).new_categories == {"x": {"b": 1}}
    assert count(hidden, ["a", "b"]).new_categories == {}


@pytest.mark.parametrize(
    ("users", "subjects", "is_named"),
    [
        ("abcde", "-----", True),
        ("-----", "abcde", True),
        ("-----", "-----", True),
        ("abcda", "-----", False),
        ("a----", "-----", False),
        ("aaaaa", "abcde", False),
        ("abcde", "aaaaa", False),
    ],
)
def test_a_new_category_is_not_named_if_few_people_sent_it(users, subjects, is_named):
    people = [[None if one == "-" else one for one in f"{ids}vwxyz"] for ids in (users, subjects)]
    rows, reference = {"x": np.array(["b"] * 5 + ["a"] * 5)}, build_reference("string", ["a", "a"])
    summary = summarize(reference, rows, np.zeros(10), people=people)
    assert summary.new_categories == ({"x": {"b": 5}} if is_named else {})
    assert summary.inputs["x"][NEW] == 5
