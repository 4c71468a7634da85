"""Sums the increase of counters over processes that come, go and restart. No I/O."""

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from sluice_operator.streams.report import Report, parse_start_time

MAX_ABSENT = 8
"""Processes that stay in a cursor while they do not report. Any others lose those counts."""
CLOCK_SKEW_SECONDS = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordCursor:
    """The values up to which each process was counted."""

    since: float = 0.0
    """A process that started after this Unix time, and is not in `counted`, counts from zero."""
    counted: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    edges: tuple[float, ...] = ()
    """The latency edges that were chosen for a gate without a threshold."""

    @property
    def text(self) -> str:
        """The cursor as JSON without spaces."""
        return json.dumps([self.since, self.counted, self.edges], separators=(",", ":"))


def parse_cursor(text: str) -> RecordCursor | None:
    """Parse a cursor. Return None if it is empty or invalid, so that counting starts now."""
    try:
        since, counted, edges = json.loads(text)
        return RecordCursor(
            since=float(since),
            counted={name: Counter(dict(values)) for name, values in counted.items()},
            edges=tuple(map(float, edges)),
        )
    except (ValueError, TypeError, AttributeError):
        return None


def count_since(
    cursor: RecordCursor, reports: Sequence[Report], select: Callable[[Report], Counter[str]]
) -> tuple[Counter[str], RecordCursor]:
    """Return the increase of the selected counters since the cursor, and the next cursor."""
    current = {report.process: +select(report) for report in reports}
    gains = Counter[str]()
    for report in reports:
        values = current[report.process]
        is_new = report.started_at >= cursor.since - CLOCK_SKEW_SECONDS
        gains += values - Counter(cursor.counted.get(report.process, {} if is_new else values))
    absent = [item for item in cursor.counted.items() if item[0] not in current]
    counted = dict(absent[-MAX_ABSENT:]) | current
    # A forgotten process that reports again must not be counted from zero a second time.
    starts = (parse_start_time(process) for process, _ in absent[:-MAX_ABSENT])
    since = max([cursor.since, *(start + CLOCK_SKEW_SECONDS + 1 for start in starts)])
    return gains, RecordCursor(since=since, counted=counted, edges=cursor.edges)
