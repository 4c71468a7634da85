"""Recorded inputs for tests."""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from sluice_ledger.recorded_inputs import InputBlock, RecordingPolicy

POLICY = RecordingPolicy(sample_rate=1, max_bytes=1 << 30, retention_seconds=90 * 86_400)
_TYPES = {bool: "boolean", int: "integer", float: "float"}


def record_inputs(
    store,
    deployment: str,
    columns: Mapping[str, Sequence[Any]],
    *,
    ids: Sequence[str] = (),
    at: float = 1.0,
    policy: RecordingPolicy | None = POLICY,
    **fields: Any,
) -> int:
    """Set the policy, and store one row for each request ID. `fields` override the block's."""
    store.set_recording(deployment, policy)
    defaults = {
        "revision": "v1",
        "requests": [(one, at, [0]) for one in ids],
        "types": {name: _TYPES.get(type(cells[0]), "string") for name, cells in columns.items()},
        "body": json.dumps(columns),
    }
    return store.append_inputs(InputBlock(deployment=deployment, **defaults | fields))
