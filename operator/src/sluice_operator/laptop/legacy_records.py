"""Records of attempts as version 0.1 wrote them: a line of JSON for each pass."""

import json
from collections.abc import Iterator
from pathlib import Path

from sluice_operator.errors import SpecError
from sluice_operator.rollout.replay import Entry, entry_from_dict


def read_record(path: Path) -> Iterator[Entry]:
    """The passes in the order in which they happened; a torn last line is left out.

    Raises:
        SpecError: A line is damaged; the message has its number.
    """
    for number, line in enumerate(path.read_bytes().split(b"\n")[:-1], start=1):
        try:
            yield entry_from_dict(json.loads(line))
        except (ValueError, KeyError, TypeError) as damaged:
            raise SpecError(
                f"{path}:{number}: is no line of a record ({type(damaged).__name__}); what was"
                " decided there cannot be replayed",
                code="CorruptRecord",
            ) from damaged
