"""Generation of the project file's text from the findings, with explanatory comments."""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, Final

import numpy as np
from sluice_base.text import Text, join_names
from sluice_core.text import format_count
from sluice_package.objective import find_rare_class
from sluice_package.schema import ColumnType

from sluice_components.draft.changes import find_entity, remove_overwritten, warn_of_updates
from sluice_components.draft.columns import Role, Use, assign_roles
from sluice_components.draft.estimator import prefers_trees, write_estimator
from sluice_components.draft.giveaways import find_hints
from sluice_components.draft.objective import DraftedObjective, draft_objective
from sluice_components.draft.outcome_dates import warn_of_outcome_dates
from sluice_components.draft.own_inputs import OwnInputs, warn_of_features
from sluice_components.draft.owner import find_owner, suggest_group
from sluice_components.draft.related import RelatedTables, adjust_roles, tell_related, write_related
from sluice_components.draft.sample import Sample
from sluice_components.draft.target import Goal, find_target, set_goal
from sluice_components.draft.yaml_text import list_source_keys, quote, write_comment, write_value
from sluice_components.draft.years import find_year_hint, use_year_as_time
from sluice_components.errors import TargetError
from sluice_components.project.quality import MAX_QUARANTINED
from sluice_components.project.source import Source
from sluice_components.project.target import AUTO, DEFAULT_COVERAGE, StatedObjective
from sluice_components.table.profile import ColumnProfile, TableProfile

_FEATURES: Final = {
    Use.NUMBER: "numbers",
    Use.CATEGORY: "categories",
    Use.DATE: "dates",
    Use.TEXT: "free text",
}
"""Display name of each type of feature."""
_SHOWN: Final = 5
_MONTHS: Final = frozenset(
    {"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"}
)
_WEEKDAYS: Final = frozenset({"mon", "tue", "wed", "thu", "fri", "sat", "sun"})
_BETTER_THAN_CHANCE: Final = 0.05
_DRAWN: Final = "holdout: 0.2, portable: true"
_REFIT_WINDOW: Final = (
    "\n# or on the newest ones, if that did better in past periods\nrefit_window: auto"
)
_LEAST_TIMES: Final = 5
_TWO: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Draft:
    """A drafted project file and the findings to show to the user."""

    text: str
    findings: tuple[str, ...]
    objective: DraftedObjective | None = None
    """None if the text was not drafted from a table."""
    file: str = ""
    """The name of the user's file that has exactly this text, if there is one."""
    other_classes: frozenset[str] = frozenset()
    """For a target such as yes/no, the classes that were not chosen: its words, or 0 and 1."""
    words: Mapping[str, str] = field(default_factory=dict)
    """The words, such as `No/Yes`, in which own code expects each Boolean column."""

    def add_words(self, estimator: Mapping[str, Any]) -> dict[str, Any]:
        """Return an `estimator` section whose function gets these words instead of Booleans."""
        dtypes = dict(estimator.get("dtypes", {}))
        for name, words in self.words.items():
            dtypes[name] = f"{'category' if name in dtypes else 'str'}[{words}]"
        return {**estimator, "dtypes": dtypes} if dtypes else dict(estimator)


def draft_project(  # noqa: PLR0913 - the options of `sluice init`
    name: str,
    source: Source,
    profile: TableProfile,
    target: str | None,
    now: datetime | None = None,
    *,
    related: RelatedTables | None = None,
    objective: StatedObjective | None = None,
    known: Collection[str] = (),
    own: OwnInputs | None = None,
) -> Draft:
    """Draft a project that predicts the target from all usable columns.

    Args:
        name: Name of the model.
        source: Location of the table, as written in the project file.
        profile: Profile of the table.
        target: Name of the target column, or None to guess it.
        now: The current time in UTC, used to detect future dates. None skips this check.
        related: The other tables, whose features `profile` already includes.
        objective: What the model is for, or None to infer it.
        known: The columns that the user declares to be known at prediction time.
        own: What the team's code needs, if that replaces the estimator.

    Raises:
        TargetError: There is no usable target or no usable feature.
    """
    column, sample = find_target(profile, related.target if related else target), Sample(profile)
    goal = own.set_goal(column) if own else set_goal(column)
    roles, purpose = _assign_roles(sample, goal, now, related), draft_objective(goal, objective)
    roles = remove_overwritten(sample, roles, goal.column, known)
    roles, passed = own.assign(roles) if own else (roles, [])
    personal = {role.column.name for role in roles if role.use is Use.PERSONAL}
    doubts = tuple(doubt for doubt in profile.doubts if doubt.column not in personal)
    profile = replace(profile, doubts=doubts)
    inputs = {role.use for role in roles} & {*_FEATURES, Use.TIME}
    if not inputs:
        reasons = "; ".join(
            [
                *(f"{role.column.name}: {_tell_use(role)}" for role in roles),
                *(f"{name}: several columns have this name" for name in profile.repeated),
                *(f"{name}: {reason}" for name, reason in _list_incomplete(profile)),
                *(tell_related(related, roles) if related else ()),
            ]
        )
        raise TargetError(
            f"no usable feature columns to predict {goal.column.name!r}: {reasons}",
            code="NoFeatures",
        )
    owner = [role.column for role in roles if role.use is Use.OWNER]
    features = [role.column for role in roles if role.use in {Use.NUMBER, Use.CATEGORY}]
    hints = (
        *find_hints(sample, goal.column, features, owner),
        *warn_of_outcome_dates(sample, goal.column, roles),
        *find_year_hint(roles, now),
        *warn_of_updates(sample, roles),
        *warn_of_features(passed),
    )
    # Trees learn season and hour from the time column. A linear model would extrapolate a trend.
    has_trees = not own and prefers_trees(goal, has_text=Use.TEXT in inputs)
    learns_time = (inputs == {Use.TIME} and not passed) or (_is_temporal(roles) and has_trees)
    listed = [*(one for one in roles if one.use not in _FEATURES), *passed] if own else roles
    sections = [
        f"# Created from {source.title}. See docs/guides/project-file.md for more settings.",
        f"name: {name}",
        *write_source(source, profile),
        *(write_related(related, roles) if related else ()),
        *write_schema(roles, goal, profile),
        _write_target(goal, purpose),
        purpose.write(),
        *_write_features(listed, hints, learns_time=learns_time),
        _write_split(roles, goal),
        write_estimator(
            goal,
            has_text=Use.TEXT in inputs,
            is_rare=purpose.detects or find_rare_class(purpose.rows) is not None,
        ),
        "# after the evaluation, the model is refitted on all rows\nrefit: true"
        + _REFIT_WINDOW * (has_trees and _is_temporal(roles)),
        *_write_rules(goal, is_temporal=_is_temporal(roles)),
    ]
    rows = _describe_rows(sample, roles, goal)
    findings = (
        f"{profile.rows:,} rows, {len(profile.columns)} columns; {rows}",
        *tell_format(profile),
        f"target: {goal.column.name}, {_tell_goal(goal)}"
        + ("" if target else Text(" (guessed; choose another with {--target})")),
        purpose.describe(),
        *_tell_columns(listed, learns_time=learns_time),
        *(tell_related(related, roles) if related else ()),
        *hints,
        *suggest_group(roles),
        *map(str, profile.doubts),
    )
    return Draft(text="\n\n".join(sections) + "\n", findings=findings, objective=purpose)


def _assign_roles(
    sample: Sample, goal: Goal, now: datetime | None, related: RelatedTables | None
) -> list[Role]:
    """Return the role of each column. With a time column, only versions of a row form a group."""
    added = related.added if related else ()
    roles = use_year_as_time(sample, assign_roles(sample, goal.column, now, added=added), now)
    has_time = any(role.use is Use.TIME for role in roles)
    owner = () if has_time else find_owner(sample, roles, goal)
    if owner := owner or find_entity(sample, goal.column):
        roles = assign_roles(sample, goal.column, now, owner, added)
    return adjust_roles(roles, related) if related else roles


def write_source(source: Source, profile: TableProfile) -> Iterator[str]:
    """Yield the `source` section."""
    keys = list_source_keys(source, profile.format)
    body = "\n".join(f"  {key}: {write_value(value)}" for key, value in keys.items())
    doubts = "".join(f"\n  {write_comment(str(doubt))}" for doubt in profile.doubts)
    yield f"source:\n{body}{doubts}"


def write_schema(roles: Sequence[Role], goal: Goal, profile: TableProfile) -> Iterator[str]:
    """Yield the `schema` section, and `max_quarantined` if rare classes need it."""
    lines = [
        "# to reject impossible values, add `minimum`, `maximum` or `categories` to a column",
        "schema:",
    ]
    for role in roles:
        if role.use is Use.NONE:
            lines.append(write_comment(f"{quote(role.column.name)} is not used: {role.reason}"))
        else:
            keys = {key: write_value(value) for key, value in _describe(role, goal)}
            lines.append(f"- {{{', '.join(f'{key}: {value}' for key, value in keys.items())}}}")
    lines += [
        write_comment(f"{quote(name)} is not used: {reason}")
        for name, reason in _list_incomplete(profile)
    ]
    yield "\n".join(lines)
    rare = sum(count for value, count in goal.column.values if value in goal.rare)
    if (share := rare / goal.column.rows) > MAX_QUARANTINED / 2:
        yield (
            f"# {share:.0%} of the rows are left out, because their classes are too rare\n"
            f"max_quarantined: {min(1.0, round(share + MAX_QUARANTINED, 2)):g}"
        )


def _list_incomplete(profile: TableProfile) -> Iterator[tuple[str, str]]:
    """Yield the columns that only some files have, each with the reason for leaving it out."""
    for name, file in profile.incomplete.items():
        yield name, f"{file} lacks it; to use it, add it to every file, even if empty"


def _describe(role: Role, goal: Goal) -> Iterator[tuple[str, Any]]:
    """Yield the schema keys of a column. It gets no range, because an outlier may be the fraud."""
    column = role.column
    yield "name", column.name
    if role.use is Use.PERSONAL:
        # Use a nullable string, so that this column never causes a row to be quarantined.
        yield from (("type", "string"), ("nullable", True), ("personal", True))
        return
    yield "type", column.type.value
    if role.is_added and role.use is not Use.TARGET:
        # A sample gives no safe limits, and callers cannot correct a value that is looked up.
        yield "nullable", True
        return
    if column.missing or role.is_added:
        yield "nullable", True
        yield "max_missing", min(1.0, round(1.5 * column.missing / column.rows + 0.05, 2))
    if role.use is Use.TARGET and goal.rare:
        yield "categories", [value for value, _ in column.values if value not in goal.rare]
    if role.use is Use.CATEGORY and column.type is ColumnType.STRING and _is_settled(column):
        yield "categories", sorted(value for value, _ in column.values)


def _is_settled(column: ColumnProfile) -> bool:
    """Return whether the categories are all months or weekdays. Any other set can grow."""
    starts = sorted(value[:3].lower() for value, _ in column.values)
    return starts in (sorted(_MONTHS), sorted(_WEEKDAYS))


def _write_target(goal: Goal, purpose: DraftedObjective) -> str:
    column, missing = quote(goal.column.name), goal.column.missing
    without = f"# {missing:,} of {goal.column.rows:,} rows have no target and are not used\n"
    left_out = without if missing else ""
    if purpose.has_threshold:
        aim = "minimize the costs" if purpose.section.costs else "flag as many rows as are positive"
        keys = f"column: {column}, positive: {write_value(purpose.positive)}, threshold: {AUTO}"
        return f"{left_out}# cross-validation chooses the threshold, to {aim}\ntarget: {{{keys}}}"
    if goal.classes:
        return f"{left_out}target: {{column: {column}}}"
    is_count = goal.column.type is ColumnType.INTEGER and (goal.column.minimum or 0) >= 0
    keys = f"task: regression, interval: {DEFAULT_COVERAGE:g}{', floor: 0' * is_count}"
    return (
        f"{left_out}# each prediction comes with an interval that covers this share of values\n"
        f"target: {{column: {column}, {keys}}}"
    )


def _list_names(roles: Sequence[Role]) -> Mapping[Use, str]:
    return {
        use: ", ".join(quote(role.column.name) for role in roles if role.use is use) for use in Use
    }


def _write_features(
    roles: Sequence[Role], hints: Sequence[str], *, learns_time: bool
) -> Iterator[str]:
    names = _list_names(roles)
    dates = [names[Use.TIME] if learns_time else "", names[Use.DATE]]
    if names[Use.ID]:
        yield f"entity: [{names[Use.ID]}]"
    if names[Use.TIME]:
        yield (
            "# the time column must be known at prediction time, so the outcome must not set it\n"
            f"time: {names[Use.TIME]}"
        )
    lines = [*map(write_comment, hints), "features:"]
    if names[Use.NUMBER]:
        lines.append(f"  numeric: [{names[Use.NUMBER]}]")
    if names[Use.CATEGORY]:
        lines.append(f"  categorical: [{names[Use.CATEGORY]}]")
    if any(dates):
        lines.append(f"  dates: [{', '.join(filter(None, dates))}]")
    if learns_time and _is_temporal(roles):
        lines.append("  calendar: auto  # past periods show whether the trend and the month help")
    if names[Use.TEXT]:
        lines.append(f"  text: [{names[Use.TEXT]}]")
    yield "\n".join(lines)


def _is_temporal(roles: Sequence[Role]) -> bool:
    """Return whether the latest rows can be held out."""
    times = sum(role.column.distinct for role in roles if role.use is Use.TIME)
    return times >= _LEAST_TIMES and all(role.use is not Use.OWNER for role in roles)


def _write_split(roles: Sequence[Role], goal: Goal) -> str:
    names, drawn = _list_names(roles), "stratified" if goal.can_stratify else "random"
    if _is_temporal(roles):
        return (
            "# the latest rows are held out, because the model will predict the future\n"
            "split: {method: temporal, holdout: 0.2}"
        )
    if names[Use.OWNER]:
        owner = names[Use.OWNER]
        why = write_comment(
            f"rows with the same {owner} are similar, so each group is held out as a whole"
        )
        other = (
            f"# if the model will predict for these same groups: {{method: {drawn}, holdout: 0.2}}"
        )
        return f"{why}\n{other}\nsplit: {{method: grouped, by: [{owner}], {_DRAWN}}}"
    return f"split: {{method: {drawn}, {_DRAWN}}}"


def _write_rules(goal: Goal, *, is_temporal: bool) -> Iterator[str]:
    if not goal.classes and is_temporal:
        limit = _choose_rank_correlation(goal.column.rows - goal.column.missing)
        rule = f"{{metric: rank_correlation, minimum: {limit:g}}}  # tolerates a level shift"
    elif not goal.classes:
        rule = f"{{metric: r2, minimum: {_BETTER_THAN_CHANCE:g}}}"
    elif goal.classes == _TWO:
        rule = f"{{metric: roc_auc, minimum: {0.5 + _BETTER_THAN_CHANCE:g}}}"
    else:
        least = 1 / goal.classes + _BETTER_THAN_CHANCE
        rule = f"{{metric: balanced_accuracy, minimum: {least:.2f}}}"
    yield (
        "# a constant prediction fails this rule; raise the minimum to what you need\n"
        f"acceptance:\n- {rule}"
    )
    yield (
        "# a model that the rollout's gates prove worse than the champion is rejected\n"
        "champion: {reject: worse}"
    )
    yield (
        "# a model that is constant or worse than a constant is rejected\nchecks: {constant: true}"
    )
    yield "seed: 7"


def _choose_rank_correlation(rows: int) -> float:
    """Return a limit two standard errors above a random ranking of the hold-out, within bounds.

    A level shift in the latest rows ruins the r2 of the evaluated fit, which has not seen them.
    A rule on r2 would therefore reject the very retraining that learns the new level.
    """
    return round(min(max(2 / math.sqrt(0.2 * rows), 0.2), 0.5), 2)


def _tell_columns(roles: Sequence[Role], *, learns_time: bool) -> Iterator[str]:
    for use, what in _FEATURES.items():
        names = [role.column.name for role in roles if role.use is use]
        if names:
            yield f"{what}: {join_names(names, _SHOWN)}"
    features = {role.column.name for role in roles if role.use in _FEATURES}
    for role in roles:
        if role.use is Use.PERSONAL and role.column.name in features:
            yield f"{role.column.name}: looks like personal data, but your code gets it"
        elif role.use is Use.TIME:
            held = "; the latest rows are held out" if _is_temporal(roles) else ""
            yield (
                f"{role.column.name}: the time column{', and a feature' * learns_time}{held}; it"
                " must be known at prediction time"
            )
        elif role.use in {Use.ID, Use.KEY, Use.OWNER, Use.PERSONAL, Use.NONE}:
            yield f"{role.column.name}: " + _tell_use(role)
        if role.column.odd and role.use not in {Use.NONE, Use.PERSONAL}:
            cell, count = role.column.odd[0]
            yield (
                f"{role.column.name}: {cell!r} is not a valid {role.column.type} "
                f"({format_count(count, 'row')})"
            )


def tell_format(profile: TableProfile) -> Iterator[str]:
    """Yield the findings about the header."""
    for name in profile.repeated:
        yield f"{name}: not used, because several columns have this name; rename them in the file"
    for name, reason in _list_incomplete(profile):
        yield f"{name}: not used, because {reason}"
    if profile.unnamed:
        what = "a column" if profile.unnamed == 1 else f"{profile.unnamed} columns"
        yield f"{what} without a name in the header: not used"
    if profile.format.header:
        yield "no header found, so the columns are numbered; name them in `header` and `schema`"


def _tell_goal(goal: Goal) -> str:
    if not goal.classes:
        return "numeric (regression with a prediction interval)"
    rare = f"; too few rows of {', '.join(goal.rare)}" if goal.rare else ""
    return f"{goal.classes} classes{rare}"


def _tell_use(role: Role) -> str:
    if role.use is Use.NONE:
        return "not used, " + role.reason
    return {
        Use.ID: "an ID, not a feature",
        Use.KEY: f"{role.reason or 'links another table'}, not a feature",
        Use.OWNER: "identifies groups of similar rows; each group is held out as a whole",
        Use.PERSONAL: "looks like personal data, not a feature; `personal: true` hides it",
    }.get(role.use, "the target")


def _describe_rows(sample: Sample, roles: Sequence[Role], goal: Goal) -> str:
    """Describe the number of usable rows and the number excluded for each reason."""
    rows, seen = sample.profile.rows, sample.profile.sample.num_rows
    lost = dict(_find_losses(sample, roles, goal))
    is_guess = seen < rows
    if not lost:
        return "all rows can be used" + (f", based on a sample of {seen:,}" if is_guess else "")
    kept = f"{'about ' if is_guess else ''}{rows - sum(lost.values()):,} rows can be used"
    return f"{kept}; excluded: {', '.join(f'{count:,} {why}' for why, count in lost.items())}"


def _find_losses(sample: Sample, roles: Sequence[Role], goal: Goal) -> Iterator[tuple[str, int]]:
    """Yield each reason for excluding rows with its row count. No row is counted twice."""
    target = goal.column
    if target.missing:
        yield f"without {target.name}", target.missing
    if goal.rare:
        rare = sum(count for value, count in target.values if value in goal.rare)
        yield f"of a class with too few rows ({', '.join(goal.rare)})", rare
    is_left = ~sample.find_empty(target) & ~sample.read(target).isin(goal.rare).to_numpy()
    unreadable = np.zeros(len(is_left), dtype=bool)
    names = []
    for role in roles:
        if role.use not in {Use.NONE, Use.PERSONAL}:
            found = sample.find_unreadable(role.column) & is_left
            names += [role.column.name] if found.any() else []
            unreadable |= found
    if names:
        count = round(unreadable.mean() * sample.profile.rows)
        yield f"with a value of the wrong type ({', '.join(names)})", count
