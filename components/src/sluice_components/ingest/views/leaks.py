"""Rejects a view that would show training rows something from after their time."""

from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from sluice_features.definition import ViewSpec
from sluice_features.sql.events import quote_table, select_duplicate_key, to_microseconds
from sluice_features.sql.session import SqlSession
from sluice_topics.metadata import ALL_METADATA
from sqlglot import exp

from sluice_components.errors import JoinError
from sluice_components.project.views import View
from sluice_components.table.file import TableFile
from sluice_components.table.local_times import find_offsets
from sluice_components.table.topic_file import has_lost_history

_DAY: Final = 86_400 * 10**6
_QUARTER_HOUR: Final = 900 * 10**6
"""Midnight in every time zone is a multiple of this, in microseconds."""
PERIODS: Final = ((365, 366), (89, 92), (28, 31), (7, 7), (1, 1))
"""The least and the greatest number of days in a year, a quarter, a month, a week and a day."""
_LEAST_PERIODS: Final = 6
"""Fewer dates can be weeks apart by chance."""


def require_history(view: View, files: Sequence[TableFile], where: str) -> None:
    """Require that a topic still has the records that earlier rows saw.

    Raises:
        JoinError: Compaction may have removed some.
    """
    if view.time and not view.allow_gaps and any(map(has_lost_history, files)):
        raise JoinError(
            f"{where}: compaction may have removed records that older rows saw, and their absence"
            " would reveal which keys changed later",
            hint="use a topic that keeps them, or set `allow_gaps: true` on the view if no training"
            " row needs them",
            code="ViewHistoryLost",
        )


def require_delay(
    session: SqlSession, view: View, spec: ViewSpec, *, rows: str, events: str, time: str | None
) -> None:
    """Require a `delay` if most events have only a date, and a row lies within such a day.

    Dates that are all a week, a month, a quarter or a year apart stand for that whole period.

    Raises:
        JoinError: The view states none.
    """
    clock = spec.known_at or spec.time
    if time is None or clock is None or clock in ALL_METADATA or view.delay is not None:
        return
    known, counts = _count_times(session, events, clock)
    offsets = find_offsets(pa.chunked_array([], pa.null()), known / 1e6, view.source.timezone)
    is_date = (known % _DAY == 0) | ((known + offsets.astype(np.int64) * 10**6) % _DAY == 0)
    if 2 * counts[is_date].sum() <= counts.sum():
        return
    days, times = known[is_date], _count_times(session, rows, time)[0]
    since = times - days[np.maximum(np.searchsorted(days, times, "right") - 1, 0)]
    gaps = np.round(np.diff(days) / _DAY)
    gap = max(gaps.min(), 1) if len(days) >= _LEAST_PERIODS else 1
    least, most = next((one for one in PERIODS if one[0] <= gap <= one[1]), PERIODS[-1])
    length = least * _DAY - 4 * _QUARTER_HOUR * offsets.any()  # a clock change can shorten it
    if not ((since > 0) & (since < length)).any():
        return
    # A table with one row per key describes an entity, which exists before its rows.
    if spec.aggregates or len(session.read(select_duplicate_key(spec, events)).read_all()):
        remedy = "remove `known_at`" if view.source.is_topic else f"set `delay: {most}d`"
        period = "day" if most == 1 else f"period of {most} days"
        raise JoinError(
            f"view {spec.name!r}: the column {clock!r} has dates without a time, so a row would see"
            f" the later events of its own {period}",
            hint=f"{remedy} on the view, or set `delay: 0s` if each event is known when its day"
            " begins",
            code="ViewSeesSameDay",
        )


def _count_times(
    session: SqlSession, table: str, column: str
) -> tuple[NDArray[np.int64], NDArray[Any]]:
    """Count the rows by quarter hour. Those within a quarter get its start plus 1 microsecond."""
    time = exp.paren(to_microseconds(column))
    rest = exp.paren(time % _QUARTER_HOUR)
    moment = exp.cast(time - rest + exp.func("sign", rest), "BIGINT")
    moments = exp.select(moment.as_("moment")).from_(quote_table(table)).subquery("moments")
    query = exp.select("moment", "COUNT(*) AS total").from_(moments).group_by("moment")
    found = session.read(query).read_all().drop_null().sort_by("moment")
    return found["moment"].to_numpy(), found["total"].to_numpy()
