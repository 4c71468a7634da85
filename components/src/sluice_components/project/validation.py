"""Semantic checks within and between the sections of a project.

Each check declares the sections it needs and runs if those are valid, so that an error in one
section does not hide errors in the others. `CHECKS` lists all checks.
"""

from collections.abc import Callable, Iterator, Mapping
from datetime import timedelta
from difflib import get_close_matches
from inspect import Parameter
from typing import Any

from sluice_base.errors import InvalidValueError
from sluice_package.objective import (
    Goal,
)
from sluice_package.schema import Column, ColumnType

from sluice_components.environment import digest_json, environment
from sluice_components.errors import KeyPath, Problem
from sluice_components.project.checks import (
    Acceptance,
    BaselineCheck,
    Champion,
    Checks,
    FairnessCheck,
    ServingTest,
)
from sluice_components.project.comparison import parse_comparison
from sluice_components.project.config import REASONS, UNREADABLE, Join, Window
from sluice_components.project.estimator import Estimator, Tune
from sluice_components.project.estimator_class import (
    explain_absence,
    find_estimator_class,
    list_parameters,
    takes_any,
)
from sluice_components.project.features import Features
from sluice_components.project.metrics import PERCENTILES, Metric, RegressionMetric, ServingMetric
from sluice_components.project.privacy_checks import (
    check_replaced,
    check_replaced_inputs,
    check_replaced_rules,
    check_subject,
)
from sluice_components.project.quality import Quality
from sluice_components.project.split import GroupedSplit, Reserve, Split, TemporalSplit
from sluice_components.project.target import StatedObjective, Target, Task, find_task
from sluice_components.project.view_checks import check_view_leaks, check_view_names, check_views

Sections = Mapping[str, Any]
Columns = tuple[Column, ...]
Names = tuple[str, ...]
Found = Iterator[Problem]

DRAFTED = "drafted"
"""Marks an estimator that Sluice has just chosen itself. Training checks it in any case."""
_ESTIMATOR = ("estimator", "class")
_OPEN_KINDS = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
_ORDERED = (ColumnType.INTEGER, ColumnType.FLOAT)
_NAME_TIME = "set `time` to a timestamp column of the schema"
NUMBERS = (ColumnType.INTEGER, ColumnType.FLOAT, ColumnType.BOOLEAN)
CLASSES = (ColumnType.STRING, ColumnType.INTEGER, ColumnType.BOOLEAN)
_FEATURE_TYPES = {
    "numeric": NUMBERS,
    "categorical": CLASSES,
    "dates": (ColumnType.TIMESTAMP,),
    "text": (ColumnType.STRING,),
}


def find_conflicts(sections: Sections, passed: str = "") -> Found:
    """Run every check whose sections are valid, and yield the problems.

    The checks that import an estimator's library are slow. They are skipped if `passed` is the
    result of `digest_estimators` for the same sections, or `DRAFTED`.
    """
    is_known = passed == DRAFTED or (passed and passed == digest_estimators(sections))
    skipped = {check_estimator, check_task, check_search} if is_known else ()
    for needs, check in CHECKS:
        if check not in skipped and all(need in sections for need in needs):
            yield from check(*(sections[need] for need in needs))


def digest_estimators(sections: Sections) -> str:
    """Return a digest of everything that the checks of the estimators depend on."""
    read = [sections.get(name) for name in ("columns", "target", "estimator", "tune")]
    return digest_json([repr(read), environment()])


def check_schema(columns: tuple[Column, ...]) -> Iterator[Problem]:
    """Check that column names are unique and that constraints match the column types."""
    seen = set[str]()
    for position, column in enumerate(columns):
        yield from _check_column(column, seen, ("schema", position))
        seen.add(column.name)


def _check_column(column: Column, seen: set[str], path: KeyPath) -> Found:
    if column.name in seen:
        message = f"{column.name!r} is listed twice in the schema; keep only one"
        yield Problem(path=(*path, "name"), code="DuplicateColumn", message=message)
    if column.name == REASONS or column.name.startswith(UNREADABLE):
        message = f"{column.name!r} is reserved for the quarantine table; rename the column"
        yield Problem(path=(*path, "name"), code="ReservedName", message=message)
    for key, limit in (("minimum", column.minimum), ("maximum", column.maximum)):
        if limit is not None and column.type not in _ORDERED:
            message = f"`{key}` applies only to integer and float columns, not to {column.type}"
            yield Problem(path=(*path, key), code="UnsupportedConstraint", message=message)
    if column.categories is not None and column.type is not ColumnType.STRING:
        message = f"`categories` applies only to string columns, not to {column.type}"
        yield Problem(path=(*path, "categories"), code="UnsupportedConstraint", message=message)


def check_features(columns: Columns, features: Features) -> Found:
    """Check that each feature is a schema column of a suitable type and is listed once."""
    seen = set[str]()
    for path, name in _list_features(features):
        yield from _check_exists(columns, name, path)
        yield from _check_type(columns, name, _FEATURE_TYPES[str(path[1])], path)
        if name in seen:
            yield Problem(
                path=path,
                code="DuplicateFeature",
                message=f"{name!r} is already a feature; list it only once",
            )
        seen.add(name)


def check_personal(columns: Columns, features: Features, target: Target, time: str | None) -> Found:
    """Check that no personal value would be exposed in the model, predictions or messages."""
    named = {
        column.name
        for column in columns
        if column.personal and column.type is not ColumnType.BOOLEAN and column.categories is None
    }
    held = {"categorical": "values as categories", "text": "words"}
    for path, name in _list_features(features):
        if name in named and path[1] in held:
            message = (
                f"{name!r} is personal, and the model would store its {held[str(path[1])]}; "
                "remove it from `features`, or list the `categories` that may be disclosed "
                "(string columns only)"
            )
            yield Problem(path=path, code="PersonalFeature", message=message)
    if target.column in named and target.above is None:
        message = (
            f"{target.column!r} is personal, so every prediction would expose personal data; "
            "predict whether it is `above` a limit, or remove `personal`"
        )
        yield Problem(path=("target", "column"), code="PersonalTarget", message=message)
    if time in named:
        message = (
            f"{time!r} is personal, but values of the time column appear in messages; remove "
            "`personal`"
        )
        yield Problem(path=("time",), code="PersonalTime", message=message)


def check_quality(columns: Columns, quality: Quality | None, time: str | None) -> Found:
    """Check that quality rules refer to schema columns of a suitable type."""
    if quality is None:
        return
    for place, key in enumerate(quality.unique):
        for name in key:
            yield from _check_exists(columns, name, ("quality", "unique", place))
    yield from _check_comparisons(columns, quality.compare)
    figures = (
        ("mean", quality.mean, _ORDERED),
        ("std", quality.std, _ORDERED),
        ("shares", quality.shares, CLASSES),
    )
    for kind, names, types in figures:
        for name in names:
            yield from _check_exists(columns, name, ("quality", kind, name))
            yield from _check_type(columns, name, types, ("quality", kind, name))
    for rule in ("freshness", "frequency"):
        if time is None and getattr(quality, rule) is not None:
            message = f"needs the key 'time'; {_NAME_TIME}"
            yield Problem(path=("quality", rule), code="MissingTimeColumn", message=message)


def _check_comparisons(columns: Columns, rules: Names) -> Found:
    types = {column.name: column.type for column in columns}
    for place, rule in enumerate(rules):
        try:
            parse_comparison(rule, types)
        except InvalidValueError as error:
            yield Problem(path=("quality", "compare", place), code=error.code, message=str(error))


def check_target(columns: Columns, target: Target) -> Found:
    """Check that the target column exists with a supported type and the target name is unused."""
    path = ("target", "column")
    yield from _check_exists(columns, target.column, path)
    is_regression = find_task(target, columns) is Task.REGRESSION
    if is_regression or target.above is not None:
        yield from _check_type(columns, target.column, _ORDERED, path)
    else:
        hint = "; set `above` to make a numeric target binary, or set `task: regression`"
        yield from _check_type(columns, target.column, CLASSES, path, hint)
    ceiling = next((one.maximum for one in columns if one.name == target.column), None)
    if target.floor is not None and not (
        is_regression and (ceiling is None or target.floor < ceiling)
    ):
        message = "requires regression, and must be below the column's `maximum`"
        yield Problem(path=("target", "floor"), code="ConflictingFields", message=message)
    if target.interval and not is_regression:
        message = (
            "prediction intervals require regression; remove `interval`, or set `task: regression`"
        )
        yield Problem(
            path=("target", "interval"), code="IntervalRequiresRegression", message=message
        )
    renamed = target.name != target.column or target.above is not None
    if renamed and any(column.name == target.name for column in columns):
        yield Problem(
            path=("target", "name"),
            code="DuplicateColumn",
            message=f"{target.name!r} is already a column of the schema; choose another name",
        )


def check_positive_class(columns: Columns, target: Target) -> Found:
    """Check that a positive class or a threshold belongs to a classification."""
    for key in ("positive", "threshold"):
        if getattr(target, key) is not None and find_task(target, columns) is Task.REGRESSION:
            message = "requires two classes; remove it, or use `above` to derive two classes"
            yield Problem(path=("target", key), code="RequiresTwoClasses", message=message)


def check_objective(columns: Columns, target: Target, objective: StatedObjective | None) -> Found:
    """Check that the goal and the costs fit the task."""
    if objective is None:
        return
    if objective.weight:
        yield from _check_exists(columns, objective.weight, ("objective", "weight"))
        yield from _check_type(columns, objective.weight, _ORDERED, ("objective", "weight"))
    task = find_task(target, columns)
    if (objective.goal is Goal.AMOUNT) != (task is Task.REGRESSION):
        goals = "`amount`" if task is Task.REGRESSION else "`detect`, `classify` or `score`"
        message = f"`{objective.goal}` does not fit a {task}; use {goals}, or change `target`"
        yield Problem(path=("objective", "goal"), code="InvalidObjective", message=message)
    elif objective.costs and task is Task.REGRESSION:
        message = "requires two classes; remove it"
        yield Problem(path=("objective", "costs"), code="RequiresTwoClasses", message=message)


def check_leaks(target: Target, features: Features) -> Found:
    """Check that the target is not used as a feature."""
    for path, name in _list_features(features):
        if name in {target.column, target.name}:
            message = (
                f"{name!r} is the target, so it cannot be a feature; remove it from `features`"
            )
            yield Problem(path=path, code="TargetIsFeature", message=message)


def check_time(columns: Columns, time: str | None, window: Window | None, split: Split) -> Found:
    """Check that windows and temporal splits have a non-nullable timestamp column."""
    if time is None:
        yield from _check_without_time(window, split)
        return
    yield from _check_exists(columns, time, ("time",))
    yield from _check_type(columns, time, (ColumnType.TIMESTAMP,), ("time",))
    if any(column.name == time and column.nullable for column in columns):
        yield Problem(
            path=("time",),
            code="NullableTime",
            message=(
                f"{time!r} is nullable in the schema, but every row needs a time; remove `nullable`"
            ),
        )


def check_owner(columns: Columns, target: Target, split: Split) -> Found:
    """Check that a grouped split uses schema columns other than the target."""
    if not isinstance(split, GroupedSplit):
        return
    for name in split.by:
        yield from _check_exists(columns, name, ("split", "by"))
        if name == target.column:
            message = (
                f"{name!r} is the target, so it cannot define groups; use a column that "
                "identifies the group of a row, or use `method: random`"
            )
            yield Problem(path=("split", "by"), code="TargetIsGroup", message=message)


def check_reserve(
    columns: Columns, target: Target, split: Split, mask: Names, reserve: Reserve | None
) -> Found:
    """Check that the reserve depends on no label, and that it keeps groups together."""
    path = ("reserve", "by")
    for name in (reserve.by or ()) if reserve else ():
        yield from _check_exists(columns, name, path)
        if name in {target.column, *mask}:
            message = f"{name!r} is the target or is masked; choose a column that identifies a row"
            yield Problem(path=path, code="InvalidReserve", message=message)
        elif isinstance(split, GroupedSplit) and name not in split.by:
            message = f"{name!r} would divide the groups of `split.by`; remove `reserve.by`"
            yield Problem(path=path, code="InvalidReserve", message=message)


def _check_without_time(window: Window | None, split: Split) -> Found:
    if isinstance(split, TemporalSplit):
        yield Problem(
            path=("split", "method"),
            code="MissingTimeColumn",
            message=f"a temporal split needs the key 'time'; {_NAME_TIME}",
        )
    if window is not None:
        yield Problem(
            path=("window",),
            code="MissingTimeColumn",
            message=f"a window needs the key 'time'; {_NAME_TIME}",
        )


def check_refit_window(window: timedelta | str | None, time: str | None, refit: bool) -> Found:
    """Check that a fixed window can be applied. `auto` uses all rows otherwise."""
    if isinstance(window, timedelta) and not (time and refit and window.days > 0):
        message = "it must be at least 1d, and it needs the keys 'time' and 'refit: true'"
        yield Problem(path=("refit_window",), code="ConflictingFields", message=message)


def _list_features(features: Features) -> Iterator[tuple[KeyPath, str]]:
    for kind, names in features.by_use.items():
        yield from ((("features", kind, place), name) for place, name in enumerate(names))


def _column_list_check(key: str) -> Callable[[Columns, Names], Found]:
    def check(columns: Columns, names: Names) -> Found:
        for position, name in enumerate(names):
            yield from _check_exists(columns, name, (key, position))

    return check


def _check_exists(columns: Columns, name: str, path: KeyPath) -> Found:
    names = [column.name for column in columns]
    if name in names:
        return
    near = get_close_matches(name, names, n=1)
    hint = f"did you mean {near[0]!r}?" if near else "add it there, or remove it here"
    yield Problem(
        path=path, code="UnknownColumn", message=f"{name!r} is not a column of the schema; {hint}"
    )


def _check_type(
    columns: Columns, name: str, types: tuple[ColumnType, ...], path: KeyPath, hint: str = ""
) -> Found:
    for column in columns:
        if column.name == name and column.type not in types:
            wanted = " or ".join(types)
            yield Problem(
                path=path,
                code="ColumnTypeMismatch",
                message=(
                    f"{name!r} has type {column.type} in the schema, but must be {wanted}{hint}"
                ),
            )


def check_estimator(estimator: Estimator) -> Iterator[Problem]:
    """Check that the estimator class exists and accepts the parameters."""
    if estimator.function:
        return
    found = find_estimator_class(estimator.class_)
    if found is None:
        yield Problem(
            path=_ESTIMATOR, code="EstimatorNotFound", message=explain_absence(estimator.class_)
        )
    elif hasattr(found, "fit"):  # the other requirements depend on the target
        yield from _check_parameters(estimator, found)


def check_training_function(
    columns: Columns, features: Features, target: Target, estimator: Estimator, tune: Tune | None
) -> Found:
    """Check the columns of a training function, and the settings that it replaces."""
    if estimator.function is None:
        if any(one.function for one in (tune.estimators if tune else ())):
            message = "a search cannot try a `function`; name a `class`"
            yield Problem(path=("tune", "estimators"), code="ConflictingFields", message=message)
        return
    replaced: dict[KeyPath, object] = {
        ("tune",): tune,
        ("features", "function"): features.function,
        ("features", "select"): features.select,
    }
    for path in filter(replaced.get, replaced):
        message = "does not apply with `estimator.function`; remove it, and do this in the function"
        yield Problem(path=path, code="ConflictingFields", message=message)
    if estimator.function.libraries:
        message = "a training function uses the installed libraries; install them, and remove this"
        path = ("estimator", "function", "libraries")
        yield Problem(path=path, code="ConflictingFields", message=message)
    for key in ("sample_weight", "groups"):
        if name := getattr(estimator, key):
            yield from _check_exists(columns, name, ("estimator", key))
        if name and name == target.column:
            message = "must not be the target; derive it from `y` in the function"
            yield Problem(path=("estimator", key), code="ConflictingFields", message=message)


def check_task(columns: Columns, target: Target, estimator: Estimator) -> Found:
    """Check that the estimator is a classifier or a regressor, as the task requires."""
    from sklearn.base import ClassifierMixin, RegressorMixin  # noqa: PLC0415 - slow import

    found = find_estimator_class(estimator.class_)
    is_regression = find_task(target, columns) is Task.REGRESSION
    wanted = RegressorMixin if is_regression else ClassifierMixin
    if found is None or issubclass(found, wanted):
        return
    if getattr(found, "_estimator_type", "") == ("regressor" if is_regression else "classifier"):
        return  # used by libraries that do not subclass scikit-learn
    if is_regression:
        message = (
            f"{estimator.class_} is not a regressor, but the target {target.column!r} is numeric; "
            "choose a regressor such as sklearn.linear_model.Ridge, or set `target.above` to make "
            "the target binary"
        )
    else:
        message = (
            f"{estimator.class_} is not a classifier, but the target {target.name!r} has classes; "
            "choose a classifier such as sklearn.linear_model.LogisticRegression, or set "
            "`target.task: regression`"
        )
    yield Problem(path=_ESTIMATOR, code="EstimatorTaskMismatch", message=message)


def check_search(columns: Columns, target: Target, tune: Tune | None) -> Found:
    """Check that each search estimator is valid and that the metric applies to the task."""
    if tune is None:
        return
    for place, candidate in enumerate(tune.estimators):
        found = (*check_estimator(candidate), *check_task(columns, target, candidate))
        for problem in found:
            path = ("tune", "estimators", place, *problem.path[1:])
            yield Problem(path=path, code=problem.code, message=problem.message)
    task = find_task(target, columns)
    fitting = tuple(RegressionMetric if task is Task.REGRESSION else Metric)
    if tune.metric is not None and tune.metric not in fitting:
        message = f"{tune.metric} is not a {task} metric; use one of {', '.join(fitting)}"
        yield Problem(path=("tune", "metric"), code="MetricTaskMismatch", message=message)


def check_metrics(
    columns: Columns,
    target: Target,
    acceptance: tuple[Acceptance, ...],
    champion: Champion | BaselineCheck | None,
) -> Found:
    """Check that the acceptance and champion metrics apply to the task."""
    task = find_task(target, columns)
    fitting = tuple(RegressionMetric if task is Task.REGRESSION else Metric)
    rules: list[tuple[KeyPath, Acceptance | Champion | BaselineCheck]] = [
        (("acceptance", place), rule) for place, rule in enumerate(acceptance)
    ]
    if isinstance(champion, Champion) and champion.group:
        yield from _check_exists(columns, champion.group, ("champion", "group"))
    if champion is not None and champion.metric:
        rules.append((("champion",), champion))
    for path, rule in rules:
        if rule.metric not in (*fitting, *ServingMetric):
            message = f"{rule.metric} is not a {task} metric; use one of {', '.join(fitting)}"
            yield Problem(path=(*path, "metric"), code="MetricTaskMismatch", message=message)


def check_serving(acceptance: tuple[Acceptance, ...], load: ServingTest | None) -> Found:
    """Check that each serving limit has a load test under which it can both pass and fail."""
    for place, rule in enumerate(acceptance):
        if isinstance(rule.metric, ServingMetric):
            yield from _check_serving_rule(rule, PERCENTILES.get(rule.metric), load, place)


def _check_serving_rule(
    rule: Acceptance, percent: int | None, load: ServingTest | None, place: int
) -> Found:
    def problem(key: str, message: str, *, code: str) -> Problem:
        path = ("acceptance", place, key)
        return Problem(path=path, code=code, message=f"{rule.metric} {message}")

    if load is None:
        message = "requires a load test; add `serving_test: {requests_per_second: 20}`"
        yield problem("metric", message, code="MissingServingTest")
    elif rule.minimum is not None or rule.maximum is None:
        message = "cannot have a minimum, because lower is better; set only `maximum`"
        yield problem("minimum", message, code="MaximumRequired")
    elif percent is None:
        if not 0 <= rule.maximum < 1:
            message = "needs a limit from 0 to below 1; use 0.01 for 1%"
            yield problem("maximum", message, code="OutOfRange")
    elif not 0 < rule.maximum < (timeout := load.timeout.total_seconds() * 1000):
        message = f"needs a limit between 0 and `serving_test.timeout` ({timeout:,.0f} ms)"
        yield problem("maximum", message, code="OutOfRange")
    elif load.requests < (least := 100 // (100 - percent)):
        remedy = "increase its `duration` or `requests_per_second`"
        message = (
            f"needs at least {least} requests, but `serving_test` sends {load.requests}; {remedy}"
        )
        yield problem("metric", message, code="TooFewRequests")


def check_checks(
    columns: Columns, target: Target, protected: Names, checks: Checks | None
) -> Found:
    """Check that each model check applies to the task and that fairness has groups to compare."""
    if checks is None:
        return
    if checks.baseline is not None:
        for problem in check_metrics(columns, target, (), checks.baseline):
            yield Problem(
                path=("checks", "baseline", "metric"), code=problem.code, message=problem.message
            )
    if checks.fairness is not None:
        if not protected:
            message = "there are no groups to compare; list their columns under `protected`"
            yield Problem(path=("checks", "fairness"), code="NoProtectedColumns", message=message)
        yield from _check_gaps(checks.fairness, find_task(target, columns))


def check_forecast(
    columns: Columns, target: Target, features: Features, checks: Checks | None
) -> Found:
    """Check that lags and a baseline column are numbers that predict a numeric target."""
    paths: list[KeyPath] = [("features", "lags")] if features.lags else []
    if checks and checks.baseline and (column := checks.baseline.column):
        paths.append(("checks", "baseline", "column"))
        yield from _check_exists(columns, column, paths[-1])
        yield from _check_type(columns, column, (ColumnType.INTEGER, ColumnType.FLOAT), paths[-1])
    for path in paths if find_task(target, columns) is Task.CLASSIFICATION else ():
        message = "applies only to regression; remove it, or set `task: regression` on the target"
        yield Problem(path=path, code="ConflictingFields", message=message)


def _check_gaps(fairness: FairnessCheck, task: Task) -> Found:
    message = (
        "`mean_error` applies only to regression; limit `true_positive_rate`, `accuracy` or "
        "another rate"
    )
    if task is Task.REGRESSION:
        message = "this limit applies only to classification; limit `mean_error` instead"
    for name in fairness.limits:
        if (name == "mean_error") is not (task is Task.REGRESSION):
            yield Problem(
                path=("checks", "fairness", name), code="MetricTaskMismatch", message=message
            )


def _check_parameters(estimator: Estimator, found: type[Any]) -> Iterator[Problem]:
    takes = list_parameters(found)
    short = found.__name__
    for name in estimator.parameters:
        if name not in takes and not takes_any(takes):
            near = get_close_matches(name, takes, n=1)
            hint = f"did you mean {near[0]!r}?" if near else f"it accepts {', '.join(takes)}"
            yield Problem(
                path=("estimator", "parameters", name),
                code="UnknownParameter",
                message=f"{short} has no parameter {name!r}; {hint}",
            )
    for name, parameter in takes.items():
        is_needed = parameter.default is parameter.empty and parameter.kind not in _OPEN_KINDS
        if is_needed and name not in estimator.parameters:
            yield Problem(
                path=("estimator", "parameters"),
                code="MissingParameter",
                message=f"{short} needs the parameter {name!r}",
            )


def check_joins(columns: tuple[Column, ...], joins: tuple[Join, ...]) -> Iterator[Problem]:
    """Check that joined columns have unique names, are used, and are renamed correctly."""
    wanted = {column.name for column in columns}
    taken = set[str]()
    for position, join in enumerate(joins):
        keys_to_come = {key for later in joins[position + 1 :] for key in later.on}
        yield from _check_renames(position, join)
        yield from _check_names(position, join, taken)
        yield from _check_use(position, join, wanted | keys_to_come)
        taken.update(join.names)


def _check_renames(position: int, join: Join) -> Iterator[Problem]:
    for old in join.rename:
        if old not in join.columns:
            yield Problem(
                path=("joins", position, "rename", old),
                code="UnknownJoinColumn",
                message=f"{old!r} is not among the columns of this join; add it to `columns`",
            )


def _check_names(position: int, join: Join, taken: set[str]) -> Iterator[Problem]:
    names = set(taken) | set(join.on)
    for place, (old, new) in enumerate(zip(join.columns, join.names, strict=True)):
        if new in names:
            renamed = old in join.rename
            yield Problem(
                path=("joins", position, *(("rename", old) if renamed else ("columns", place))),
                code="JoinColumnConflict",
                message=f"the name {new!r} is already in use; choose another with `rename`",
            )
        names.add(new)


def _check_use(position: int, join: Join, wanted: set[str]) -> Iterator[Problem]:
    for place, name in enumerate(join.names):
        if name not in wanted:
            yield Problem(
                path=("joins", position, "columns", place),
                code="UnusedJoinColumn",
                message=f"{name!r} is not in the schema, so it would be dropped;"
                " add it to the schema or remove it here",
            )


CHECKS: tuple[tuple[Names, Callable[..., Found]], ...] = (
    (("columns",), check_schema),
    (("columns", "joins"), check_joins),
    (("columns", "views", "time"), check_views),
    (("views", "joins", "time", "target"), check_view_names),
    (("columns", "views", "source", "target", "time"), check_view_leaks),
    (("columns", "target"), check_target),
    (("columns", "target"), check_positive_class),
    (("columns", "target", "objective"), check_objective),
    (("columns", "features"), check_features),
    (("target", "features"), check_leaks),
    (("columns", "time", "window", "split"), check_time),
    (("refit_window", "time", "refit"), check_refit_window),
    (("columns", "target", "split"), check_owner),
    (("columns", "target", "split", "mask", "reserve"), check_reserve),
    (("columns", "entity"), _column_list_check("entity")),
    (("columns", "slices"), _column_list_check("slices")),
    (("columns", "protected"), _column_list_check("protected")),
    (("estimator",), check_estimator),
    (("columns", "target", "estimator"), check_task),
    (("columns", "features", "target", "estimator", "tune"), check_training_function),
    (("columns", "target", "acceptance", "champion"), check_metrics),
    (("acceptance", "serving_test"), check_serving),
    (("columns", "features", "target", "time"), check_personal),
    (("columns", "subject", "views"), check_subject),
    (("columns", "mask", "pseudonymize"), check_replaced),
    (("mask", "pseudonymize", "features", "target", "slices", "protected"), check_replaced_inputs),
    (("mask", "pseudonymize", "time", "split", "quality"), check_replaced_rules),
    (("columns", "quality", "time"), check_quality),
    (("columns", "target", "tune"), check_search),
    (("columns", "target", "protected", "checks"), check_checks),
    (("columns", "target", "features", "checks"), check_forecast),
)
