"""Derive the target column, and reject a target that cannot be learned."""

from collections.abc import Collection, Iterable
from typing import Any, Final

import pandas as pd
from sluice_base.labels import fold_class, is_number
from sluice_core.text import format_count
from sluice_package.portable.problems import format_names

from sluice_components.errors import TargetError
from sluice_components.project.target import Target, Task

_CODE_LENGTH: Final = 2


def add_target(frame: pd.DataFrame, target: Target) -> pd.DataFrame:
    """Return the rows with a known target, with the target as the last column.

    If `above` is set, the target is 1 above that value and 0 otherwise. Booleans become 1 and 0,
    and a regression target becomes a float.

    Raises:
        TargetError: No row has a target.
    """
    labelled = derive_target(frame, target)
    if labelled.empty:
        raise refuse_empty_target(target, len(frame))
    return labelled


def refuse_empty_target(target: Target, rows: int) -> TargetError:
    """Return the error for a target that is missing in all rows."""
    return TargetError(
        f"the target {target.column!r} is missing in all {rows:,} rows",
        hint="choose another `target.column`, or a `window` in which the outcome is known",
        code="EmptyTarget",
    )


def derive_target(frame: pd.DataFrame, target: Target) -> pd.DataFrame:
    """Return the result of `add_target`, even if it has no rows."""
    known = frame[frame[target.column].notna()]
    values = known[target.column]
    if target.above is not None:
        values = (values > target.above).astype("int64")
    elif target.task is Task.REGRESSION:
        values = values.astype("float64")
    elif pd.api.types.is_bool_dtype(values.dtype) or pd.api.types.is_integer_dtype(values.dtype):
        values = values.astype("int64")
    return known.drop(columns=target.name, errors="ignore").assign(**{target.name: values})


def require_positive_class(frame: pd.DataFrame, target: Target) -> None:
    """Check `positive` and `threshold` against the classes in the data.

    Raises:
        TargetError: There are more than two classes, or `positive` is not one of them.
    """
    if target.positive is None and target.threshold is None:
        return
    classes = sorted(map(str, frame[target.name].unique()))
    if len(classes) > 2:  # noqa: PLR2004 - a positive and a negative class
        raise TargetError(
            f"`target.positive` and `target.threshold` require two classes, but {target.name!r}"
            f" has {len(classes):,}: {format_names(classes)}",
            hint="remove these keys",
            code="RequiresTwoClasses",
        )
    if target.positive not in {None, *classes}:
        raise TargetError(
            f"target.positive: {target.positive!r} is not a class of {target.name!r}",
            hint=f"choose one of {format_names(classes)}",
            code="InvalidPositiveClass",
        )


def require_one_spelling(classes: Iterable[Any], target: Target) -> None:
    """Reject classes such as `Refund` and `refund`. Codes such as `Aa` and `aa` may differ.

    Raises:
        TargetError: A class has two spellings.
    """
    first = dict[object, str]()
    for name in sorted(one for one in classes if isinstance(one, str) and len(one) > _CODE_LENGTH):
        if not is_number(name) and (other := first.setdefault(fold_class(name), name)) != name:
            raise TargetError(
                f"the target {target.name!r} has both {other!r} and {name!r}",
                hint="use one spelling in the source, or distinct names if the classes differ",
                code="UnmatchedClass",
            )


def require_two_classes(classes: Collection[Any], rows: int, target: Target, where: str) -> None:
    """Require at least two distinct classes or values in one side of the split.

    Raises:
        TargetError: All its rows have the same target.
    """
    if len(classes) == 1:
        limit = (
            "" if target.above is None else f" (column {target.column!r} above {target.above:.15g})"
        )
        what = "value" if target.task is Task.REGRESSION else "class"
        raise TargetError(
            f"the target {target.name!r}{limit} has only the {what} {next(iter(classes))} in the"
            f" {format_count(rows, 'row')} of the {where}",
            hint="change `target`, `window` or `split`",
            code="SingleClass",
        )
