"""Reads attempt records in the format of version 0.1, which has one JSON line per pass."""

import json
from collections.abc import Iterator
from pathlib import Path

from sluice_core.errors import SpecError

from sluice_operator.rollout.replay import Entry, entry_from_dict


def read_record(path: Path) -> Iterator[Entry]:
    """Yield the passes in chronological order, skipping an incomplete last line.

    Raises:
        SpecError: A line is corrupt. The message includes its number.
    """
    for number, line in enumerate(path.read_bytes().split(b"\n")[:-1], start=1):
        try:
            yield entry_from_dict(json.loads(line))
        except (ValueError, KeyError, TypeError) as error:
            raise SpecError(
                f"{path}:{number}: the rollout record is corrupt ({type(error).__name__}), so this"
                " decision cannot be replayed",
                code="CorruptRecord",
            ) from error
