"""The columns of a drafted project whose estimator is a team's own code."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from sluice_package.schema import ColumnType

from sluice_components.draft.columns import Role, Use
from sluice_components.draft.target import Goal, set_goal
from sluice_components.table.profile import ColumnProfile

_FEATURES = frozenset({Use.NUMBER, Use.CATEGORY, Use.DATE, Use.TEXT})


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnInputs:
    """What a team's code shows about the columns that it needs."""

    words: frozenset[str]
    """The strings and attribute names in the code."""
    takes: Literal["named", "drafted", "all", "text"] = "drafted"
    """The columns that it gets: those that it names, also the usual ones, all, or strings."""
    sample_weight: str | None = None
    groups: str | None = None
    is_regression: bool | None = None

    def set_goal(self, target: ColumnProfile) -> Goal:
        """Return the task. Whole numbers are classes or amounts, as the estimator treats them."""
        if self.is_regression is None or target.type is not ColumnType.INTEGER:
            return set_goal(target)
        other = ColumnType.FLOAT if self.is_regression else ColumnType.STRING
        return replace(set_goal(replace(target, type=other)), column=target)

    def assign(self, roles: Sequence[Role]) -> tuple[list[Role], list[Role]]:
        """Return the role of each column, and the features, which can have a second role."""
        pairs = [self._assign(role) for role in roles]
        return [role for role, _ in pairs], [feature for _, feature in pairs if feature]

    def _assign(self, role: Role) -> tuple[Role, Role | None]:
        column, use = role.column, role.use
        if use is Use.TARGET or column.flaw or column.missing == column.rows:
            return role, None
        if self.takes == "drafted" and column.distinct == 1 and not column.missing:
            use = _choose_use(column)  # a network needs every pixel, even a constant one
            role = Role(column=column, use=use)
        is_wanted = column.name in self.words or self.takes == "all"
        if self.takes == "text":
            is_wanted = column.type is ColumnType.STRING and use in {*_FEATURES, Use.NONE}
        feature = role if use in _FEATURES else replace(role, use=_choose_use(column))
        if column.name == self.sample_weight:
            return Role(column=column, use=Use.KEY, reason="weights the training rows"), None
        if column.name == self.groups:
            is_named = self.takes == "named" and column.name in self.words
            owner = role if use is Use.TIME else Role(column=column, use=Use.OWNER)
            return owner, feature if is_named else None
        if is_wanted:
            return feature if use in {Use.NONE, Use.ID} else role, feature
        if use in _FEATURES and self.takes in {"named", "text"}:
            return Role(column=column, use=Use.NONE, reason="your estimator ignores it"), None
        return role, role if use in _FEATURES else None


def warn_of_features(features: Sequence[Role]) -> Iterator[str]:
    """Yield the reason why a draft would have left out a column that the code gets."""
    for role in features:
        if role.reason and role.use is not Use.TEXT:
            yield f"{role.column.name}: passed to your code, but check it: {role.reason}"


def _choose_use(column: ColumnProfile) -> Use:
    """Treat unusual strings as free text, whose values no package records."""
    uses = {ColumnType.STRING: Use.TEXT, ColumnType.TIMESTAMP: Use.DATE}
    return uses.get(column.type, Use.NUMBER)
