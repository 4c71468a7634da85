import json

import numpy as np
import pandas as pd
import pytest
from sluice_components.parameter import (
    LONGEST,
    LONGEST_PACKED,
    pack,
    packed_size,
    shorten_names,
    unpack,
)
from sluice_components.project.config import as_parameter
from sluice_pipelines.train import training_graph
from support.messages import assert_message
from support.models.stages import build_project

TYPED = "{{$.pipeline_job_resource_name}}"


@pytest.mark.parametrize(
    "value",
    [
        {"categories": ["low", TYPED], "seed": 7},
        [{"name": TYPED}],
        {"categories": ["$", "$$", "$$$"]},
        ["$(HOME)"],
        {"schema": [{"name": f"column {number}", "minimum": 1} for number in range(1600)]},
    ],
)
def test_values_that_kubeflow_would_change_or_refuse_survive_packing(value) -> None:
    packed = pack(value)
    assert type(packed) is type(value)
    assert "{{" not in json.dumps(packed)
    assert "$" not in json.dumps(packed)
    assert len(json.dumps(packed)) <= LONGEST
    assert unpack(packed) == value


@pytest.mark.parametrize("value", [{}, [], {"a": 1}, ["x", "y"], [{"name": "age"}, {"name": "y"}]])
def test_other_values_are_not_packed(value) -> None:
    assert pack(value) is value
    assert unpack(value) is value
    assert packed_size(value) == len(json.dumps(value))


def test_names_in_metadata_are_limited_and_contain_no_placeholders() -> None:
    names = shorten_names([TYPED, *(f"c{number}" for number in range(500))])
    assert (names[0][:4], len(names)) == ("{ {$", 101)
    assert_message(names[-1], 401)


@pytest.mark.parametrize("value", [{"version": 0}, {"ids": [3_051_729_675_574_597_004]}])
def test_a_table_version_and_a_long_integer_do_not_become_floats(value):
    received = json.loads(json.dumps(pack(value)), parse_int=float)

    assert repr(unpack(received)) == repr(value)


def test_no_step_of_a_wide_project_with_a_time_exceeds_the_limit_of_an_argument():
    names = [f"f{one:08x}" for one in np.random.default_rng(0).integers(2**32, size=6000)]
    rows = pd.DataFrame(np.eye(2, len(names) + 1), columns=[*names, "y"])
    project = build_project(rows.assign(time=pd.Timestamp("2024-01-01")), "y", time="time")
    assert packed_size(as_parameter(project)) <= LONGEST_PACKED

    for task in training_graph(project).tasks:
        assert len(json.dumps(task.arguments, default=str)) <= LONGEST_PACKED, task.name
