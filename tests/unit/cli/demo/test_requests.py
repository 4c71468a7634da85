"""Conversion of traffic table rows to requests with delayed labels."""

import json

import pandas as pd
import pytest
from sluice.services.demo.load_generator import build_requests
from sluice.services.demo.scenario import Traffic

PLAN = Traffic.model_validate(
    {
        "file": "traffic.parquet",
        "id": "number",
        "asked": "asked_at",
        "label": "late",
        "known": "known_at",
        "per_second": 1,
    }
)


@pytest.fixture
def asked(tmp_path):
    times = pd.to_datetime(["2013-06-02", "2013-06-01", "2013-06-03"])
    table = pd.DataFrame(
        {
            "number": ["b", "a", "c"],
            "asked_at": times,
            "known_at": times + pd.Timedelta(hours=2),
            "late": pd.array([1, 0, None], dtype="Int64"),
            "distance": [1.5, None, 3.0],
            "seats": pd.array([10, None, 30], dtype="Int64"),
            "carrier": ["AA", "BB", None],
            "weekend": [True, False, True],
        }
    )
    table.to_parquet(tmp_path / "traffic.parquet", index=False)
    return list(build_requests(PLAN, tmp_path))


def test_requests_are_ordered_by_time(asked):
    assert [one.id for one in asked] == ["a", "b", "c"]
    assert [one.asked for one in asked] == sorted(one.asked for one in asked)
    assert {one.known - one.asked for one in asked} == {7200.0}
    assert asked[0].asked == pd.Timestamp("2013-06-01").timestamp()


def test_labels_are_canonical_and_absent_without_ground_truth(asked):
    assert [one.label for one in asked] == ["0", "1", None]


def test_every_other_column_is_a_typed_input_with_null_for_missing_values(asked):
    bodies = [json.loads(one.body) for one in asked]
    assert [body["id"] for body in bodies] == ["a", "b", "c"]
    inputs = {one["name"]: one for one in bodies[0]["inputs"]}
    assert list(inputs) == ["distance", "seats", "carrier", "weekend"]
    types = {name: one["datatype"] for name, one in inputs.items()}
    assert types == {"distance": "FP64", "seats": "INT64", "carrier": "BYTES", "weekend": "BOOL"}
    assert [one["data"] for one in inputs.values()] == [[None], [None], ["BB"], [False]]
    assert {tuple(one["shape"]) for one in inputs.values()} == {(1,)}
    last = {one["name"]: one["data"] for one in bodies[2]["inputs"]}
    assert last == {"distance": [3.0], "seats": [30], "carrier": [None], "weekend": [True]}
