"""Adds reviewed rows to the training rows, except those that would leak the hold-out."""

import json
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Annotated, Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from pydantic import AfterValidator, Field, FiniteFloat, TypeAdapter, ValidationError
from sluice_ledger.label_parser import LabelParser
from sluice_ledger.monitoring import ReviewRow
from sluice_package.review_policy import HIDDEN
from sluice_package.schema import Column, ColumnType

from sluice_components.dataset import Dataset, read_frame, write_frame
from sluice_components.model_inputs import class_text, select_inputs
from sluice_components.owners import identify_owners
from sluice_components.parameter import unpack
from sluice_components.reviewed_rows import RECORDED, REPORT_KEY, REVIEWED_BY, ReviewReport
from sluice_components.reviews.ledger import read_reviews, read_served_views
from sluice_components.reviews.plan import ReviewPlan
from sluice_components.step_failure import report_permanent_failure

_NULLABLE: Final = {"int64": "Int64", "bool": "boolean"}


def add_reviews(
    train: pd.DataFrame,
    holdout: pd.DataFrame | Dataset,
    rows: Mapping[str, ReviewRow],
    plan: ReviewPlan,
    served_views: Mapping[str, Mapping[str, str]] | None = None,
) -> tuple[pd.DataFrame, ReviewReport]:
    """Append the reviewed rows to the training rows, and report those that are excluded.

    `served_views` is the result of `read_served_views` for the revisions of the rows.
    """
    parser = RowParser(plan.features, train[plan.target], plan.number)
    groups, left_out = defaultdict(list), Counter[str]()
    for row in rows.values():
        try:
            _require_same_views(plan.views, (served_views or {}).get(row.revision, {}))
            values = parser.parse(row)
            groups[tuple(values)].append(values)
        except UnfitRowError as error:
            left_out[str(error)] += 1
    source = _allow_missing(train, plan.target)
    parts, lacking = [source], Counter[str]()
    for names, records in groups.items():
        part = pd.DataFrame(records, columns=source.columns, dtype=object).astype(source.dtypes)
        known = [one.name for one in plan.features if one.name in names]
        leaks = _is_held_out(part, train, holdout, known)
        if plan.owner and set(plan.owner) <= set(known):
            leaks |= _is_held_out(part, train, holdout, plan.owner)
        copies = _is_in_source(part, train, known) & ~leaks
        parts.append(part[~leaks & ~copies])
        # Stored identifier: do not reword. `sluice verify` compares it with a model's lineage.
        left_out["in the hold-out"] += int(leaks.sum())
        left_out["in the source"] += int(copies.sum())
        lacking.update({one.name: len(parts[-1]) for one in plan.features if one.name not in names})
    whole = pd.concat(parts, ignore_index=True)
    report = ReviewReport(
        by=_rank(Counter(whole[REVIEWED_BY].dropna())),
        left_out=_rank(left_out),
        lacking=_rank(lacking),
        keys=" ".join(rows),
        latest=max((row.at for row in rows.values()), default=0)
        if plan.reviewed.recorded
        else None,
    )
    whole.attrs = {**train.attrs, REPORT_KEY: report.model_dump_json()}
    return whole, report


@report_permanent_failure()
def add_reviews_plain(
    paths: Mapping[str, str],
    base: str,
    plan: dict[str, Any],
    keys: Sequence[str] | None = None,
    ledger_token: str = "",
) -> dict[str, Any]:
    """Run `add_reviews` with plain pipeline arguments.

    Args:
        paths: Paths of the inputs `rows` and `holdout` from `split`, and of the output `train`.
        base: Directory of the project file.
        plan: A `ReviewPlan`.
        keys: To reproduce a model, the keys of the rows listed in its report.
        ledger_token: Replaces the token in the environment.

    Raises:
        SourceError: The ledger cannot be read.
    """
    wanted = ReviewPlan.model_validate(unpack(plan))
    rows = read_reviews(base, wanted.reviewed, keys, ledger_token) if keys is None or keys else {}
    train, holdout = read_frame(paths["rows"]), Dataset.open(paths["holdout"])
    revisions = {row.revision for row in rows.values()} if wanted.views else set()
    served = read_served_views(base, wanted.reviewed, revisions, ledger_token)
    whole, report = add_reviews(train, holdout, rows, wanted, served)
    return {"digest": write_frame(whole, paths["train"]).digest, "reviewed": report.rows}


def _require_same_views(wanted: Mapping[str, str], served: Mapping[str, str]) -> None:
    """Reject a row with an outdated feature. It has no key to compute the feature again."""
    for name, digest in sorted(wanted.items()):
        if served.get(name, digest) != digest:
            raise UnfitRowError(f"{name}: its view has changed")


def _allow_missing(train: pd.DataFrame, target: str) -> pd.DataFrame:
    """Make the dtypes nullable, for rows that have only features, a target and a reviewer."""
    types = train.dtypes.drop(target).map(lambda kind: _NULLABLE.get(str(kind), kind))
    return train.astype(types).assign(**{REVIEWED_BY: pd.Series(index=train.index, dtype="str")})


def _is_held_out(
    part: pd.DataFrame, train: pd.DataFrame, holdout: pd.DataFrame | Dataset, names: Sequence[str]
) -> NDArray[np.bool_]:
    """Return a mask of the rows that are in the hold-out, as past requests often are.

    Values that also occur in training do not identify a row, as in a table with few categories.
    """
    asked, is_held = _hash_inputs(part, names), np.zeros(len(part), dtype=bool)
    for frame in holdout.iter_frames(names) if isinstance(holdout, Dataset) else [holdout]:
        is_held |= np.isin(asked, _hash_inputs(frame, names))
    return is_held & ~np.isin(asked, _hash_inputs(train, names))


def _is_in_source(
    part: pd.DataFrame, train: pd.DataFrame, names: Sequence[str]
) -> NDArray[np.bool_]:
    """Mark the recorded rows that equal a unique training row, and would count twice."""
    is_recorded = (part[REVIEWED_BY] == RECORDED).to_numpy(dtype=bool)
    if not is_recorded.any():
        return is_recorded
    hashes, counts = np.unique(_hash_inputs(train, names), return_counts=True)
    return is_recorded & np.isin(_hash_inputs(part, names), hashes[counts == 1])


def _hash_inputs(frame: pd.DataFrame, names: Sequence[str]) -> NDArray[np.uint64]:
    """Hash each row's inputs at 32-bit precision, so that a row sent as FP32 still matches."""
    floats = [name for name in names if pd.api.types.is_float_dtype(frame[name].dtype)]
    with np.errstate(over="ignore"):
        return identify_owners(select_inputs(frame, names).astype(dict.fromkeys(floats, "float32")))


def _rank(counts: Counter[str]) -> dict[str, int]:
    return dict((+counts).most_common())


def _to_utc(moment: datetime) -> datetime:
    return moment.astimezone(UTC).replace(tzinfo=None) if moment.tzinfo else moment


_TYPES: Final[dict[ColumnType, TypeAdapter[Any]]] = {
    ColumnType.INTEGER: TypeAdapter(Annotated[int, Field(ge=-(2**63), lt=2**63)]),
    ColumnType.FLOAT: TypeAdapter(FiniteFloat),
    ColumnType.STRING: TypeAdapter(str),
    ColumnType.BOOLEAN: TypeAdapter(bool),
    ColumnType.TIMESTAMP: TypeAdapter(Annotated[datetime, AfterValidator(_to_utc)]),
}


class UnfitRowError(Exception):
    """The row is unusable for training. The message gives the reason without any row values.

    The messages are stored identifiers: do not reword them. They are the keys of
    `ReviewReport.left_out`, which `sluice verify` compares with a model's lineage.
    """


class RowParser:
    """Parses rows that were served by an earlier model, possibly with a different schema."""

    def __init__(
        self, features: Sequence[Column], truth: "pd.Series[Any]", number: Column | None
    ) -> None:
        """Take the target values as `truth` and, for regression, their schema as `number`."""
        self._features = features
        self._target = str(truth.name)
        self._number = number
        self._classes = {} if number else {class_text(one): one for one in truth.unique()}
        are_texts = not pd.api.types.is_numeric_dtype(truth.dtype)
        self._labels = LabelParser(tuple(self._classes), are_texts=are_texts)

    def parse(self, row: ReviewRow) -> dict[str, Any]:
        """Return the values by column, omitting features that were not recorded.

        Raises:
            UnfitRowError: A value or the label is invalid.
        """
        inputs = json.loads(row.inputs)
        values = {
            one.name: _parse_value(one, inputs[one.name])
            for one in self._features
            if one.name in inputs and not (one.personal and inputs[one.name] == HIDDEN)
        }
        if row.labelled_by == RECORDED and len(values) < len(self._features):
            # So many rows without a feature would change what the model learns from it.
            lacking = next(one.name for one in self._features if one.name not in values)
            raise UnfitRowError(f"{lacking}: not recorded")
        if not values:
            raise UnfitRowError("without any of the features")
        return values | {self._target: self._parse_label(row), REVIEWED_BY: row.labelled_by}

    def _parse_label(self, row: ReviewRow) -> Any:
        text = self._labels.find_class(row.label or "")
        if text is None:
            raise UnfitRowError(
                f"label is no {'number' if self._number else 'class of the source'}"
            )
        return _check_range(self._number, float(text)) if self._number else self._classes[text]


def _parse_value(column: Column, given: Any) -> Any:
    if given is None:
        if not column.nullable:
            raise UnfitRowError(f"{column.name}: missing")
        return None
    try:
        value = _TYPES[column.type].validate_python(given)
    except ValidationError:
        raise UnfitRowError(f"{column.name}: not of type {column.type}") from None
    if column.categories is not None and value not in column.categories:
        raise UnfitRowError(f"{column.name}: not one of the categories")
    return _check_range(column, value)


def _check_range(column: Column, value: Any) -> Any:
    if column.minimum is not None and value < column.minimum:
        raise UnfitRowError(f"{column.name}: below its minimum")
    if column.maximum is not None and value > column.maximum:
        raise UnfitRowError(f"{column.name}: above its maximum")
    return value
