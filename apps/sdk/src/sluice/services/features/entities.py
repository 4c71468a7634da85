"""Reads and erases the features of one entity. Only the store is needed."""

import json
from collections.abc import Iterable, Mapping
from datetime import datetime
from itertools import compress
from typing import Any

from sluice_base.labels import FALSE, TRUE
from sluice_base.text import USE_CLUSTER, Text
from sluice_features.definition import ViewSpec
from sluice_features.online import OnlineStore, ViewStatus
from sluice_features.online.keys import parse_part, to_datetime
from sluice_features.online.writer import read_clock
from sluice_package.portable.spelling import Spelling, has_lost_digits
from sluice_package.subjects import list_paddings

from sluice.errors import InvalidInputError, NotFoundError
from sluice.services.features.arguments import parse_moment
from sluice.services.features.expiry import warn_if_expired
from sluice.services.features.results import FeatureValues, describe_view
from sluice.services.features.store_access import open_target_store
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn
from sluice.services.monitor.objects import suggest_names


def get_features(
    target: Target,
    url: str,
    key: Mapping[str, Any],
    view: str = "",
    at: datetime | str | None = None,
) -> list[FeatureValues]:
    """Return an entity's features in each stored view whose key columns are all given.

    Raises:
        NotFoundError: The store has no such view.
        InvalidInputError: A value is not valid for the type of its key.
    """
    now, moment = read_clock(), parse_moment(at)
    with open_target_store(target, url) as store:
        stored = _list_filled(store)
        if view and view not in (names := {status.spec.name for status in stored}):
            raise NotFoundError(
                f"the online store has no view {view!r}",
                hint=suggest_names(view, names),
                code="ViewNotFound",
            )
        stored = [status for status in stored if view in {"", status.spec.name}]
        found = [
            _read(store, status, columns, now if moment is None else moment, now)
            for status in stored
            if (columns := _match_key(status.spec, key))
        ]
    if not found:
        raise _build_key_error(", ".join(key), stored)
    if moment is not None and any(one.at > to_datetime(moment) for one in found):
        warn("the store has no history, so a time before a view's fill gets the values at the fill")
    return found


def forget_entity(target: Target, url: str, name: str, value: Any) -> dict[str, int]:
    """Erase an entity from every view, and return the number of deleted keys for each view name.

    Raises:
        NotFoundError: No stored view has a key of this name.
        InvalidInputError: The value is not valid for the type of that key.
    """
    text = _to_text(value)
    with open_target_store(target, url) as store:
        stored = _list_filled(store)
        kinds = {kind for status in stored if (kind := status.find_key_type(name))}
        if not kinds:
            raise _build_key_error(name, stored)
        if len(kinds) == 1:
            spec = next(status.spec for status in stored if status.find_key_type(name))
            text = _read_key(spec, min(kinds), value)
        if all(parse_part(kind, text) is None for kind in kinds):
            raise _build_type_error(name, min(kinds))
        counts = store.forget(name, text)
        for spec in (
            one.spec
            for one in stored
            if one.find_key_type(name) and not counts.get(one.spec.digest)
        ):
            _warn_of_zeros(store, spec, text)
    _erase_logged_rows(target, [parse_part(kind, text) for kind in kinds])
    deleted: dict[str, int] = {}
    for spec in (status.spec for status in stored if status.spec.digest in counts):
        deleted[spec.name] = deleted.get(spec.name, 0) + counts[spec.digest]
    return deleted


def allow_entity(target: Target, url: str, name: str, value: Any) -> None:
    """Let the next fill store an erased entity again.

    Raises:
        NotFoundError: The entity was not erased.
    """
    with open_target_store(target, url) as store:
        kinds = ((one.spec, one.find_key_type(name)) for one in store.list_views())
        texts = {_to_text(value), *(_read_key(spec, kind, value) for spec, kind in kinds if kind)}
        if not [text for text in texts if store.allow(name, text)]:
            raise NotFoundError(
                f"this {name} was not erased from {store.address}",
                hint="use the same key name and value as for the erasure",
                code="ErasureNotFound",
            )


def _list_filled(store: OnlineStore) -> list[ViewStatus]:
    if stored := store.list_views():
        return stored
    raise NotFoundError(
        f"the online store {store.address} is empty",
        hint=Text("run {sluice features fill}, or {} for a cluster", USE_CLUSTER),
        code="ViewNotFound",
    )


def _match_key(spec: ViewSpec, given: Mapping[str, Any]) -> dict[str, list[Any]] | None:
    columns = {}
    for key in spec.keys:
        name, kind = key.name if key.name in given else key.column, spec.types[key.column]
        if name not in given:
            return None
        if (value := parse_part(kind, _read_key(spec, kind, given[name]))) is None:
            raise _build_type_error(name, kind)
        columns[key.name] = [value]
    return columns


def _read(
    store: OnlineStore, status: ViewStatus, columns: Mapping[str, list[Any]], at: int, now: int
) -> FeatureValues:
    spec = status.spec
    reading = store.read(spec, columns, at)
    warn_if_expired(status, reading.times[0])
    if not reading.found[0]:
        _warn_of_zeros(store, spec, next(iter(columns.values()))[0])
    values = {name: cell for name, (cell,) in reading.columns.items()}
    for name, kind in spec.features.items():
        if kind == "timestamp" and values[name] is not None:
            values[name] = to_datetime(values[name])
    return FeatureValues(
        view=describe_view(spec, reading.status, now),
        found=reading.found[0],
        at=to_datetime(reading.times[0]),
        values=values,
    )


def _warn_of_zeros(store: OnlineStore, spec: ViewSpec, text: Any) -> None:
    """Point to a code such as 0007. Only a model's package records whether 7 stands for it."""
    key = spec.keys[0]
    if (
        len(spec.keys) == 1
        and spec.types[key.column] == "string"
        and (codes := list_paddings(text))
    ):
        for code in compress(codes, store.read(spec, {key.name: codes}, 0).found):
            warn(f"view {spec.name} has no {key.name} {text}; did you mean {code}?")


def _erase_logged_rows(target: Target, values: Iterable[Any]) -> None:
    """Delete the entity's rows from the local ledger. A cluster's requires its own token."""
    if (file := choose_installation(target).locate_file("ledger.db")) and file.exists():
        from sluice_ledger.sqlite.store import SqliteLedger  # noqa: PLC0415 - slow to import

        with SqliteLedger(file) as ledger:
            for value in (one for one in values if one is not None):
                ledger.erase_served(str(value))


def _read_key(spec: ViewSpec, kind: str, value: Any) -> str:
    """Return a key in plain notation. As in a request, it can be spelled like its source."""
    stated = json.loads(spec.source or "{}") if kind == "timestamp" else {}
    spelling = Spelling(
        true=TRUE, false=FALSE, dates=stated.get("dates"), timezone=stated.get("timezone")
    )
    found = spelling.read(text := _to_text(value), kind)
    return text if found is None else _to_text(found)


def _to_text(value: Any) -> str:
    """Return a value as it would be typed. In pandas, integers with gaps are floats."""
    if isinstance(value, float) and has_lost_digits(float(value)):
        raise InvalidInputError(
            f"the key {value} is a float that has lost digits",
            hint="pass it as an integer or a string",
            code="KeyTypeMismatch",
        )
    return str(int(value) if isinstance(value, float) and value.is_integer() else value)


def _build_key_error(given: str, stored: list[ViewStatus]) -> NotFoundError:
    keys = sorted({" and ".join(key.name for key in status.spec.keys) for status in stored})
    return NotFoundError(
        f"no view in the online store has the key {given}; the keys are: {', '.join(keys)}",
        code="ViewKeyNotFound",
    )


def _build_type_error(name: str, kind: str) -> InvalidInputError:
    return InvalidInputError(
        f"the key {name} has the type {kind}",
        hint="specify a value of that type",
        code="KeyTypeMismatch",
    )
