"""Runs a team's step, and checks that its table can neither skew serving nor leak labels.

Steps do not run in serving. Before training, a step may therefore drop and reorder rows, but it
may not add rows or change features. Rows are matched by their values, because a merge resets the
index.
"""

from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
from sluice_package.portable.problems import format_names

from sluice_components.dataset import find_dtype, read_frame, write_frame
from sluice_components.own_code.call import LoadedFunction, load_function
from sluice_components.own_steps.plan import StepPlan
from sluice_components.parameter import shorten_names, unpack
from sluice_components.project.config import UNREADABLE
from sluice_components.project.own_code import OwnStep
from sluice_components.step_failure import report_permanent_failure
from sluice_components.table.origin import ORIGIN_KEY, select_rows

Plain = dict[str, Any]
_SAMPLE_ROWS: Final = 1000
_IN_MODEL: Final = "`features.function`, which is packaged with the model"


@report_permanent_failure()
def run_step_plain(rows: str, code: Plain, plan: Plain, table: str) -> Plain:
    """Write the step's table. Return its digest, and the rows before and after the step."""
    given = read_frame(rows)
    written = write_frame(run_step(given, code, plan), table)
    found: Plain = {"digest": written.digest, "input_rows": len(given), "rows": written.rows}
    wanted = StepPlan.model_validate(unpack(plan))
    if computed := wanted.computed_features:
        found["warning"] = (
            f"clients must compute and send {format_names(shorten_names(computed))}, because steps"
            f" do not run in serving; to avoid that, use {_IN_MODEL}"
        )
    return found | {"is_final": wanted.is_final}


def run_step(rows: pd.DataFrame, code: Plain, plan: Plain) -> pd.DataFrame:
    """Return the table of a step, given the result of `plan_step`.

    Raises:
        OwnCodeError: The function failed, is random, or returned a table that cannot be used.
    """
    step, wanted = OwnStep.model_validate(unpack(code)), StepPlan.model_validate(unpack(plan))
    rows = rows.reset_index(drop=True)
    # Rows with a cell that could not be parsed go around the step, into the quarantine.
    texts = [name for name in rows.columns if name.startswith(UNREADABLE)]
    is_unreadable = rows[texts].notna().any(axis=1)
    given = rows.loc[~is_unreadable].drop(columns=texts)
    given.attrs = {"personal": {name: [] for name in wanted.personal if name in given}}
    with load_function(step, wanted.seed) as function:
        made = function.call_repeatedly(
            lambda: _conform(function, function(given), given, wanted),
            pd.DataFrame.equals,
            repeats=1,
        )
        if wanted.is_final:
            return made
        kept = [name for name in dict.fromkeys([*wanted.features, wanted.label]) if name in given]
        has_index = _keeps_index(given[kept], made[kept])
        if not has_index:
            _require_known_rows(function, given[kept], made[kept])
        _require_no_leak(function, given, made, wanted)
    table = pd.concat([made, rows.loc[is_unreadable]]) if is_unreadable.any() else made
    if wanted.label and has_index and made.index.is_monotonic_increasing:
        # Validation follows, and its quarantine can still name the line of each row.
        table = table.sort_index()
        table.attrs = select_rows(rows.iloc[:, :0], rows.index.isin(table.index)).attrs
    else:
        table.attrs = {key: value for key, value in rows.attrs.items() if key != ORIGIN_KEY}
    return table.reset_index(drop=True)


def _conform(
    function: LoadedFunction, made: object, given: pd.DataFrame, plan: StepPlan
) -> pd.DataFrame:
    """Return the function's result with the columns and types that the next step expects."""
    if not isinstance(made, pd.DataFrame):
        problem = f"returned {describe_type(made)} instead of a pandas DataFrame"
        raise function.build_error(problem, code="InvalidFunctionResult")
    if plan.is_final:
        return _make_storable(function, made)
    types: dict[Any, Any] = {**given.dtypes.to_dict()}
    types |= {one.name: find_dtype(one, nullable=True) for one in plan.computes}
    if lacking := [name for name in types if list(made.columns).count(name) != 1]:
        raise function.build_error(
            f"returned a table that lacks or repeats {format_names(lacking)}",
            hint="return every column of the input and of `computes` once",
            code="InvalidFunctionResult",
        )
    if made.empty:
        raise function.build_error("returned no rows", code="InvalidFunctionResult")
    columns = {name: _cast(function, made[name], kind).array for name, kind in types.items()}
    return pd.DataFrame(columns, index=made.index)


def describe_type(value: object) -> str:
    """Return a phrase such as `a value of type Series`, which does not reveal the value."""
    return "None" if value is None else f"a value of type {type(value).__name__}"


def _make_storable(function: LoadedFunction, made: pd.DataFrame) -> pd.DataFrame:
    try:
        table = made.reset_index(drop=not any(made.index.names))  # a groupby names its index
        table = table.set_axis(list(map(str, table.columns)), axis=1)
        pa.Table.from_pandas(table)
    except (pa.ArrowException, TypeError, ValueError) as error:
        raise function.build_error(
            f"returned a table that cannot be stored ({type(error).__name__})",
            hint="give each column its own name, and values of one type",
            code="InvalidFunctionResult",
        ) from None
    return table


def _cast(function: LoadedFunction, values: "pd.Series[Any]", kind: Any) -> "pd.Series[Any]":
    try:
        cast: pd.Series[Any] = values.astype(kind)
        if values.dtype.kind != "f" or cast.dtype.kind not in "iub" or (cast == values).all():
            return cast
    except (TypeError, ValueError):
        pass
    raise function.build_error(
        f"returned the column {values.name!r} as {values.dtype}, but it must be {kind}",
        hint="convert it, or change its `type` in `schema`",
        code="InvalidFunctionResult",
    )


def _keeps_index(given: pd.DataFrame, made: pd.DataFrame) -> bool:
    """Return whether the index proves that every row is a different row of the input."""
    is_subset = made.index.nlevels == 1 and made.index.isin(given.index).all()
    return bool(is_subset and made.index.is_unique and made.equals(given.loc[made.index]))


def _require_known_rows(function: LoadedFunction, given: pd.DataFrame, made: pd.DataFrame) -> None:
    before, after = (_hash_rows(one).value_counts() for one in (given, made))
    if after.le(before.reindex(after.index, fill_value=0)).all():
        return
    if after.index.isin(before.index).all():
        raise function.build_error(
            "repeats rows, whose copies could be both in training and in the hold-out or in"
            " another fold",
            hint="check its merges, or weight rows instead of copying them",
            code="StepRepeatsRows",
        )
    names = list(given.columns)
    changed = [name for name in names if not _is_among(made[[name]], given[[name]])]
    raise function.build_error(
        f"adds rows or changes {format_names(changed or names)}, but requests and live"
        " labels do not pass through steps",
        hint=f"derive features in {_IN_MODEL}, or return a new column and list it in `computes`",
        code="StepChangesInputs",
    )


def _require_no_leak(
    function: LoadedFunction, given: pd.DataFrame, made: pd.DataFrame, plan: StepPlan
) -> None:
    """Compute the features of some rows again, without the other rows and without their labels.

    With a time these are the earliest rows, so a feature may use earlier rows but no later ones.
    """
    if not (computed := plan.computed_features):
        return
    size = max(1, min(_SAMPLE_ROWS, len(given) // 2))
    if plan.time in given:
        some = given[given[plan.time].rank(method="min") <= size]
    else:
        some = given.sample(size, random_state=0).sort_index()
    trials = {"other rows, which include the hold-out": some}
    if plan.label in some:
        labels = some[plan.label].sample(frac=1, random_state=0).set_axis(some.index)
        trials["the label"] = some.assign(**{plan.label: labels})
    key = [name for name in given if name != plan.label and _is_among(made[[name]], given[[name]])]
    for source, rows in trials.items():
        again = function(rows)
        if isinstance(again, pd.DataFrame) and again.empty:
            continue
        again = _conform(function, again, rows, plan)
        again = again[_hash_rows(again[key]).isin(_hash_rows(made[key])).to_numpy()]
        if not _is_among(again[[*key, *computed]], made[[*key, *computed]]):
            names = [n for n in computed if not _is_among(again[[*key, n]], made[[*key, n]])]
            raise function.build_error(
                f"computes {format_names(names or computed)} from {source}, or at random",
                hint="use `views` for aggregates and earlier labels, or fit it in the estimator",
                code="StepLeaksData",
            )


def _is_among(rows: pd.DataFrame, others: pd.DataFrame) -> bool:
    return bool(_hash_rows(rows).isin(_hash_rows(others)).all())


def _hash_rows(rows: pd.DataFrame) -> "pd.Series[int]":
    """Hash floats in single precision, because a sum of fewer rows is rounded differently."""
    with np.errstate(over="ignore"):
        rounded = {
            str(n): one.astype("float32") + 0 for n, one in rows.items() if one.dtype.kind == "f"
        }
    if rows.columns.empty:
        return pd.Series(0, index=rows.index)
    return pd.util.hash_pandas_object(rows.assign(**rounded), index=False)
