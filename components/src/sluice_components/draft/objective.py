"""The objective of a new project, and the settings that follow from it."""

import re
from collections import Counter
from dataclasses import dataclass

from sluice_base.labels import TRUE
from sluice_package.objective import (
    RARE_SHARE,
    Goal,
    choose_positive,
    find_rare_class,
)
from sluice_package.schema import ColumnType

from sluice_components.draft.target import Goal as TargetGoal
from sluice_components.draft.yaml_text import write_value
from sluice_components.objective import (
    choose_detected_class,
    require_fit,
)
from sluice_components.project.config import as_parameter
from sluice_components.project.target import StatedObjective


@dataclass(frozen=True, slots=True, kw_only=True)
class DraftedObjective:
    """The `objective` section, and the class counts behind it."""

    section: StatedObjective
    rows: dict[str, int]
    """The row count of each class. Empty for a numeric target."""

    @property
    def detects(self) -> bool:
        """Whether the goal is to detect one class."""
        return self.section.goal is Goal.DETECT

    @property
    def positive(self) -> str | None:
        """The class of interest, if there are two."""
        return choose_detected_class(self.rows) if self.detects else choose_positive(self.rows)

    @property
    def has_threshold(self) -> bool:
        """Whether training chooses a threshold."""
        return self.detects or self.section.costs is not None

    @property
    def is_borderline(self) -> bool:
        """Whether similar data could be on the other side of the limit for a rare class."""
        if self.positive is None:
            return False
        return RARE_SHARE / 2 <= min(self.rows.values()) / sum(self.rows.values()) < 2 * RARE_SHARE

    def write(self) -> str:
        """Return the section as YAML."""
        choices = "" if self.positive is None else " (detect, classify or score)"
        return (
            f"# what the model is for{choices}, which decides how it is judged\n"
            f"objective: {write_value(as_parameter(self.section))}"
        )

    def describe(self) -> str:
        """Return the finding for the user."""
        text = f"objective: {self.section.goal}"
        if not self.has_threshold or self.positive is None:
            return text
        share = self.rows[self.positive] / sum(self.rows.values())
        return f"{text}; the class of interest is {self.positive!r} ({share:.2%} of the rows)"


def draft_objective(target: TargetGoal, stated: StatedObjective | None) -> DraftedObjective:
    """Infer the objective from the target's classes, unless one is stated.

    Raises:
        TargetError: The stated objective does not fit the target.
    """
    counts, kind = Counter[str](), target.column.type
    for value, count in target.column.values if target.classes else ():
        if value not in target.rare:
            counts[_name_class(value, kind)] += count
    rows = {name: counts[name] for name in sorted(counts, key=lambda name: _rank(name, kind))}
    if stated is not None:
        require_fit(stated, len(rows) or target.classes)
    usual = Goal.CLASSIFY if target.classes else Goal.AMOUNT
    goal = usual if find_rare_class(rows) is None else Goal.DETECT
    return DraftedObjective(section=stated or StatedObjective(goal=goal), rows=rows)


def _name_class(cell: str, kind: ColumnType) -> str:
    """Return the class that a cell becomes in training."""
    if kind is ColumnType.BOOLEAN:
        return str(int(cell.strip().lower() in TRUE))
    whole = kind is ColumnType.INTEGER and re.fullmatch(r"\s*([-+]?\d+)([.,]0{1,2})?\s*", cell)
    return str(int(whole[1])) if whole else cell


def _rank(name: str, kind: ColumnType) -> tuple[int, str]:
    is_number = kind is ColumnType.INTEGER and name.removeprefix("-").isdecimal()
    return (int(name) if is_number else 0), name
