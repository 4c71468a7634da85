"""The result of looking up the features of one request."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class ServedView:
    """What the online store returned for one view. Times are microseconds since 1970, in UTC."""

    name: str
    digest: str
    as_of: int
    """The time up to which the store had the view's events."""
    at: Sequence[int]
    """The time for which each row was looked up. It is never before `as_of`."""
    values: Mapping[str, Sequence[Any]]
    """The features that the model received, as `OnlineStore.read` returned them."""
    found: Sequence[bool]
    """Whether the store knew the entity of each row."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServedFeatures:
    """The looked-up inputs of a request, with everything needed to compute them again."""

    keys: Mapping[str, Sequence[Any]]
    """The values of each key field. A missing key is None, and a timestamp is in microseconds."""
    requested_at: Sequence[int]
    """Each row's value of the time field, or else the arrival time of the request."""
    views: tuple[ServedView, ...]
