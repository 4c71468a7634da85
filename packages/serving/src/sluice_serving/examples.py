"""Builds an example request in each body format, from a row that the model can predict."""

from collections.abc import Sequence
from typing import Any

from sluice_serving.json_rows import BodyFormat


def build_examples(tensors: Sequence[dict[str, Any]]) -> dict[BodyFormat, Any]:
    """Return the same request in every format. `tensors` are the inputs of a one-row request."""
    record = {tensor["name"]: tensor["data"][0] for tensor in tensors}
    split = {"columns": list(record), "data": [list(record.values())]}
    return {
        BodyFormat.RECORD: record,
        BodyFormat.RECORDS: [record],
        BodyFormat.DATAFRAME_RECORDS: {"dataframe_records": [record]},
        BodyFormat.DATAFRAME_SPLIT: {"dataframe_split": split},
        BodyFormat.INSTANCES: {"instances": [record]},
        BodyFormat.INPUTS: {"inputs": {name: [value] for name, value in record.items()}},
        BodyFormat.V2: {"inputs": list(tensors)},
    }
