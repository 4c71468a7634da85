"""The results of the operations on feature views."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Final, Literal

from sluice_components.materialize.fill_warnings import list_copy_warnings
from sluice_features.definition import ViewSpec
from sluice_features.online import ViewStatus
from sluice_features.online.keys import MICROSECOND, to_datetime
from sluice_features.online.status import shorten_digest

State = Literal["ok", "stale", "missing", "incomplete", "refused"]
STOPPED_AFTER: Final = 60 * 1_000_000
"""The age in microseconds from which a followed view without `max_lag` is stale."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FeatureView:
    """One definition of a feature view, and its copy in the online store.

    Attributes:
        name: The name of the view. Each change of its definition has the same name.
        digest: Identifies the definition.
        state: `missing` if the store has no copy, `stale` if the copy is older than `max_lag`,
            `refused` if the last fill found a source that had shrunk sharply,
            `incomplete` if it lacks events from the future, and otherwise `ok`.
            Without `max_lag`, its default applies, or one minute for a followed view.
        owner: The team or person who maintains the view.
        key: The names of the key columns.
        features: The names of the features.
        source: The location from which the copy was filled.
        as_of: The copy has the events that were known at this time.
        max_lag: The age after which model servers treat the copy as unavailable.
        newest_event: The time of the most recent event in the copy.
        keys: The number of entities in the copy.
        events: The number of source rows that were known at `as_of`.
        late_events: The events from before the previous fill that were missing in that fill.
            For a topic, the events that arrived over a minute after their time.
        followed: Whether the last update came from a job that follows the view's topic.
        skipped_records: The records of the topic that are unreadable, or lack a key or a time.
        last_skipped: The position and the problem of the last of them.
        used_by: The project file, the deployed revisions and the registered models that use it.
        future_events: The events that were left out because their time is in the future.
        warnings: The problems of the copy, or of the fill that returned it, with their remedies.
    """

    name: str
    digest: str
    state: State
    owner: str | None
    key: tuple[str, ...]
    features: tuple[str, ...]
    source: str | None = None
    as_of: datetime | None = None
    max_lag: timedelta | None = None
    newest_event: datetime | None = None
    keys: int | None = None
    events: int | None = None
    late_events: int | None = None
    followed: bool = False
    skipped_records: int | None = None
    last_skipped: str | None = None
    used_by: tuple[str, ...] = ()
    future_events: int | None = None
    warnings: tuple[str, ...] = ()

    @property
    def short_digest(self) -> str:
        """The first 12 digits of the digest."""
        return shorten_digest(self.digest)


@dataclass(frozen=True, slots=True, kw_only=True)
class FeatureValues:
    """The features of one entity in one view. Its display omits them, as they may be personal.

    Attributes:
        view: The view and its copy.
        found: Whether the view has any event of the entity. If not, counts and sums are 0.
        at: The time for which windows and `max_age` were evaluated.
        values: The value of each feature, or None if it is missing.
    """

    view: FeatureView
    found: bool
    at: datetime
    values: dict[str, Any] = field(repr=False)


def describe_view(
    spec: ViewSpec,
    status: ViewStatus | None,
    now: int,
    *,
    owner: str | None = None,
    max_lag: int | None = None,
) -> FeatureView:
    """Describe a view. An owner or a `max_lag` that is given overrides the stored one."""
    copy: dict[str, Any] = {"state": "missing"}
    if status:
        owner, max_lag = owner or status.owner, max_lag or status.max_lag
        newest, stream = status.newest_event, status.stream
        limit = max_lag or (STOPPED_AFTER if stream and stream.is_followed else spec.default_lag)
        copy = status.model_dump(include={"source", "keys", "events", "late_events"}) | {
            "state": _find_state(status, now, limit),
            "future_events": status.future_events if status.lead else 0,
            "warnings": tuple(list_copy_warnings(status)),
            "as_of": to_datetime(status.as_of),
            "newest_event": None if newest is None else to_datetime(newest),
        }
        if stream:
            copy["followed"], copy["skipped_records"] = stream.is_followed, stream.skipped
            copy["last_skipped"] = stream.last_skipped or None
    return FeatureView(
        name=spec.name,
        digest=spec.digest,
        owner=owner,
        key=tuple(key.name for key in spec.keys),
        features=tuple(spec.features),
        max_lag=max_lag * MICROSECOND if max_lag else None,
        **copy,
    )


def _find_state(status: ViewStatus, now: int, max_age: int | None) -> State:
    if max_age and now - status.as_of > max_age:
        return "stale"
    if status.shrinkage:
        return "refused"
    return "incomplete" if status.lead else "ok"
