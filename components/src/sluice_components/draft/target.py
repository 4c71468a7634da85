"""Selection of the target column, and of classification or regression."""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from difflib import get_close_matches
from typing import Final

from sluice_base.labels import FALSE, TRUE
from sluice_base.text import Text
from sluice_package.schema import ColumnType

from sluice_components.errors import TargetError
from sluice_components.table.layout import respell_header
from sluice_components.table.profile import ColumnProfile, TableProfile

_USUAL_NAME: Final = re.compile(
    r"target|label|class|outcome|y|churn(?:ed)?|exited|left|survived|default|is[_ ]?fraud|fraud"
    r"|response|diagnosis|species|result",
    re.IGNORECASE,
)
_FEW_CLASSES: Final = 50
_MOST_CLASSES: Final = 200
_ROWS_PER_CLASS: Final = 20
"""Average rows per class required of a string target with many distinct values."""
_MOST_NUMBERS: Final = 10
"""An integer target with more distinct values than this is a regression target."""
_BOOLEAN_CLASSES: Final = frozenset({"0", "1"})
_LEAST_PER_CLASS: Final = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class Goal:
    """The target column and its classes."""

    column: ColumnProfile
    classes: int
    """Number of classes, or 0 for a numeric target."""
    rare: tuple[str, ...] = ()
    """Classes with too few rows to learn and to test."""

    @property
    def smallest_class(self) -> int:
        """The row count of the smallest class, excluding rare classes."""
        counts = (count for value, count in self.column.values if value not in self.rare)
        return min(counts, default=0)

    @property
    def can_stratify(self) -> bool:
        """Whether every class can have a row on both sides of a split."""
        return self.classes > 0 and self.smallest_class > 1


def find_target(profile: TableProfile, name: str | None) -> ColumnProfile:
    """Return the named column or, without a name, the most likely target column.

    Raises:
        TargetError: There is no such column, or some files lack it.
    """
    columns = {" ".join(column.name.split()): column for column in profile.columns}
    if name is None:  # a target that some files lack is an error, not a reason to guess another
        name = next(filter(_USUAL_NAME.fullmatch, profile.incomplete), None)
    if name is not None and (file := profile.incomplete.get(name.strip())):
        raise TargetError(
            f"{file}: the file lacks the target column {name!r}, which other files have",
            hint=Text(
                "add it, select the other files with a pattern, or choose another column with"
                " {--target}"
            ),
            code="UnknownColumn",
        )
    if name is None:
        return _guess_target(profile.columns)
    columns = dict(
        zip(respell_header(list(columns), [name.strip()]), columns.values(), strict=True)
    )
    if name.strip() not in columns:
        inner = [column for column in columns if column.endswith(f".{name.strip()}")]
        near = inner or get_close_matches(name, columns, n=1)
        hint = f"did you mean {near[0]!r}?" if near else f"the columns are {', '.join(columns)}"
        raise TargetError(
            f"the target column {name!r} was not found", hint=hint, code="UnknownColumn"
        )
    return columns[name.strip()]


def choose_classes(
    profile: TableProfile,
    name: str | None,
    previous: Collection[str],
    *,
    keep: bool,
    is_typed: bool,
) -> tuple[TableProfile, frozenset[str]]:
    """Read a target such as yes/no as text or as 0 and 1, and also return the other classes.

    Args:
        profile: The table.
        name: The target, or None to guess it.
        previous: The classes of the previous version, which take precedence.
        keep: Whether to keep the words that pandas loads as text.
        is_typed: Whether the file has types, so that pandas also loads `true` as text.
    """
    target = find_target(profile, name)
    if target.type is not ColumnType.BOOLEAN or not target.example:
        return profile, frozenset()
    words = frozenset(value for value, _ in target.values)
    keep = keep and _has_words(target, is_typed=is_typed) and len(words) == len(_BOOLEAN_CLASSES)
    if {*previous} == _BOOLEAN_CLASSES or not (keep or {*previous} == words):
        return profile, words
    as_text = replace(target, type=ColumnType.STRING)
    columns = tuple(as_text if one is target else one for one in profile.columns)
    return replace(profile, columns=columns), _BOOLEAN_CLASSES


def list_boolean_words(profile: TableProfile, *, is_typed: bool) -> dict[str, str]:
    """Return the words, such as `No/Yes`, of each Boolean column that pandas loads as text."""

    def choose(column: ColumnProfile, words: Collection[str], default: str) -> str:
        return next((value for value, _ in column.values if value.lower() in words), default)

    return {
        one.name: f"{choose(one, FALSE, 'no')}/{choose(one, TRUE, 'yes')}"
        for one in profile.columns
        if _has_words(one, is_typed=is_typed)
    }


def _has_words(column: ColumnProfile, *, is_typed: bool) -> bool:
    """Return whether pandas loads a Boolean column as text."""
    plain = {""} if is_typed else {"", "true", "false"}
    return column.type is ColumnType.BOOLEAN and column.example.lower() not in plain


def set_goal(target: ColumnProfile) -> Goal:
    """Determine the task and classes of a target column.

    Raises:
        TargetError: The column is constant, free text or a date, or has an ambiguous number.
    """
    if target.ambiguous and target.type in {ColumnType.INTEGER, ColumnType.FLOAT}:
        raise TargetError(
            f"the point in {target.ambiguous!r} of the target {target.name!r} can mark decimals or"
            " thousands",
            hint=Text(
                "use {--source decimal=.} for decimals, or {--source decimal=,} for thousands"
            ),
            code="AmbiguousNumber",
        )
    if target.distinct <= 1 or target.type is ColumnType.TIMESTAMP:
        what = "a date" if target.type is ColumnType.TIMESTAMP else "the same in all rows"
        raise TargetError(
            f"{target.name!r} cannot be the target because it is {what}",
            hint=Text("choose another column with {--target}"),
            code="UnusableTarget",
        )
    if target.type is ColumnType.FLOAT or (
        target.type is ColumnType.INTEGER and target.distinct > _MOST_NUMBERS
    ):
        return Goal(column=target, classes=0)
    cells = target.rows - target.missing
    most = min(_MOST_CLASSES, max(_FEW_CLASSES, cells // _ROWS_PER_CLASS))
    if target.distinct > most:
        raise TargetError(
            f"the target {target.name!r} has {target.distinct:,} distinct values, which is too"
            f" many classes for {cells:,} rows (at most {most})",
            hint=Text("merge some classes, or choose another column with {--target}"),
            code="TooManyClasses",
        )
    rare = tuple(value for value, count in target.values if count < _LEAST_PER_CLASS)
    if target.type is not ColumnType.STRING or len(target.values) - len(rare) <= 1:
        rare = ()
    return Goal(column=target, classes=target.distinct - len(rare), rare=rare)


def _guess_target(columns: Sequence[ColumnProfile]) -> ColumnProfile:
    for column in reversed(columns):
        if _USUAL_NAME.fullmatch(column.name) and column.distinct > 1:
            return column
    few = [column for column in (columns[-1], columns[0]) if 1 < column.distinct <= _MOST_NUMBERS]
    return few[0] if few else columns[-1]
