"""Checks of `subject`, `mask` and `pseudonymize`."""

import re
from collections.abc import Iterator, Mapping

from sluice_package.schema import Column, ColumnType

from sluice_components.errors import KeyPath, Problem
from sluice_components.project.features import Features
from sluice_components.project.quality import Quality
from sluice_components.project.split import GroupedSplit, Split
from sluice_components.project.target import Target
from sluice_components.project.views import View

Columns = tuple[Column, ...]
Names = tuple[str, ...]
Found = Iterator[Problem]

_IDENTIFIERS = (ColumnType.STRING, ColumnType.INTEGER)


def check_subject(columns: Columns, subject: str | None, views: tuple[View, ...]) -> Found:
    """Check that the subject is a personal identifier from the main table or a join."""
    if subject is None:
        return
    yield from _check_column(columns, subject, ("subject",), is_identifier=True)
    if any(subject in view.names for view in views):
        message = f"{subject!r} is a feature of a view; take it from the main table or a join"
        yield Problem(path=("subject",), code="InvalidSubject", message=message)


def check_replaced(columns: Columns, mask: Names, pseudonymize: Names) -> Found:
    """Check that each masked or pseudonymized column is personal and has no rules on its values."""
    constrained = {
        one.name for one in columns if (one.minimum, one.maximum, one.categories) != (None,) * 3
    }
    seen = set[str]()
    for path, name in _list_replaced(mask, pseudonymize):
        yield from _check_column(columns, name, path, is_identifier=path[0] == "pseudonymize")
        if name in seen:
            message = f"{name!r} is already masked or pseudonymized; list it only once"
            yield Problem(path=path, code="DuplicateColumn", message=message)
        elif name in constrained:
            message = (
                f"the values of {name!r} are replaced before validation; remove its `minimum`, "
                "`maximum` and `categories`"
            )
            yield Problem(path=path, code="UnsupportedConstraint", message=message)
        seen.add(name)


def check_replaced_inputs(
    mask: Names,
    pseudonymize: Names,
    features: Features,
    target: Target,
    slices: Names,
    protected: Names,
) -> Found:
    """Check that nothing is learned from values that differ from those in requests."""
    uses = {
        "features": features.names,
        "target": (target.column,),
        "slices": slices,
        "protected": protected,
    }
    reason = "requests and labels have raw values, which training would never see"
    yield from _refuse_uses(mask, pseudonymize, uses, reason)


def check_replaced_rules(
    mask: Names, pseudonymize: Names, time: str | None, split: Split, quality: Quality | None
) -> Found:
    """Check that no rule needs the replaced values. Pseudonyms can still be compared."""
    rules = quality or Quality()
    uses = {"time": (time or "",), "quality": (*rules.mean, *rules.std, *rules.shares)}
    compared = tuple(side.strip() for text in rules.compare for side in re.split("[<>=!]+", text))
    reason = "that needs the raw values"
    yield from _refuse_uses(mask, pseudonymize, uses | {"quality.compare": compared}, reason)
    keys = {
        "split.by": split.by if isinstance(split, GroupedSplit) else (),
        "quality.unique": tuple(name for key in rules.unique for name in key),
    }
    yield from _refuse_uses(mask, (), keys, "all masked values are equal, unlike pseudonyms")


def _refuse_uses(mask: Names, pseudonymize: Names, uses: Mapping[str, Names], reason: str) -> Found:
    for path, name in _list_replaced(mask, pseudonymize):
        for key in (key for key, names in uses.items() if name in names):
            message = (
                f"{name!r} is also in `{key}`, but {reason}; remove it from `{key}` or from "
                f"`{path[0]}`"
            )
            yield Problem(path=path, code="ReplacedColumnUsed", message=message)


def _list_replaced(mask: Names, pseudonymize: Names) -> Iterator[tuple[KeyPath, str]]:
    for key, names in (("mask", mask), ("pseudonymize", pseudonymize)):
        yield from (((key, place), name) for place, name in enumerate(names))


def _check_column(columns: Columns, name: str, path: KeyPath, *, is_identifier: bool) -> Found:
    column = next((one for one in columns if one.name == name), None)
    if column is None:
        message = f"{name!r} is not in the schema; add it with `personal: true`"
        yield Problem(path=path, code="UnknownColumn", message=message)
    elif not column.personal:
        message = (
            f"add `personal: true` to {name!r} in the schema, so that reports, messages and "
            "packages hide its values"
        )
        yield Problem(path=path, code="NotPersonal", message=message)
    elif is_identifier and column.type not in _IDENTIFIERS:
        message = f"{name!r} has the type {column.type}; `{path[0]}` needs a string or an integer"
        yield Problem(path=path, code="NotAnIdentifier", message=message)
