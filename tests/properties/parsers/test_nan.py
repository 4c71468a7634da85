"""A large body with NaN is read like a small one, although by a faster method."""

import json
import math

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from sluice_serving.flat_records import PART_BYTES
from sluice_serving.request_body import InvalidBodyError, parse_body

TEXTS = st.lists(st.sampled_from(["NaN", "N", "aN", '"', "\\", "\0"]), max_size=3).map("".join)
PADDING = b" " * PART_BYTES


@given(st.dictionaries(TEXTS, TEXTS | st.just(math.nan), min_size=1, max_size=4))
@example({"a": math.nan})
@example({"a": '"NaN', "b": math.nan})
@example({"a": "\\", "b": "NaN", "c": math.nan})
def test_nan_is_null_only_outside_of_strings(record):
    expected = {name: one if isinstance(one, str) else None for name, one in record.items()}
    assert parse_body(json.dumps([record]).encode() + PADDING, {}).tensors.records == [expected]


def test_a_large_v2_request_with_nan_is_rejected():
    tensor = {"name": "a", "shape": [1], "datatype": "FP64", "data": [math.nan]}
    with pytest.raises(InvalidBodyError, match="JSON has no NaN"):
        parse_body(json.dumps({"inputs": [tensor]}).encode() + PADDING, {})
