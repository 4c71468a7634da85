"""Checks whether a model depends on the UTC offsets of times, which a package does not receive."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

import pandas as pd
from sluice_package.imported.model import ImportedModel
from sluice_package.schema import ColumnType

from sluice_components.imported.comparison import ask_model, count_differences, try_asking
from sluice_components.imported.request import ModelImportError
from sluice_components.imported.sample import Feature
from sluice_components.imported.schema import with_inputs

_REMEDY = "use a Parquet sample in which the column has the time zone that it had in training"


def check_local_times(
    model: ImportedModel,
    features: Sequence[Feature],
    rows: pd.DataFrame,
    offsets: "Mapping[str, pd.Series[float]]",
) -> Iterator[str]:
    """Yield a warning for each column whose single offset affects the predictions.

    Raises:
        ModelImportError: The predictions depend on a time zone that the sample does not show.
    """
    for one in (one for one in features if one.column.type is ColumnType.TIMESTAMP):
        name = one.column.name
        if name not in offsets or not offsets[name].any():
            continue
        zone = getattr(pd.api.types.pandas_dtype(one.input.dtype), "tz", None)
        if zone is None:
            local = rows[name] + pd.to_timedelta(offsets[name].fillna(0), unit="min")
            found = try_asking(model, rows.assign(**{name: local}))
        else:
            found = try_asking(with_inputs(model, _move(features, one, offsets[name])), rows)
        if found is not None and not count_differences(ask_model(model, rows), found):
            continue
        if zone is None or offsets[name].nunique() > 1:  # noqa: PD101 - the count is clearer
            raise ModelImportError(
                f"not imported: the predictions depend on the time zone of {name!r}, and its UTC"
                " offsets do not show whether the model expects UTC or local time",
                hint=_REMEDY,
                code="AmbiguousTimeZone",
            )
        yield (
            f"{name}: the predictions depend on the local time, and the model receives every time "
            f"in the sample's offset, {zone}; if daylight saving time applies, {_REMEDY}"
        )


def _move(
    features: Sequence[Feature], moved: Feature, minutes: "pd.Series[float]"
) -> list[Feature]:
    """Return the features with one of them in a time zone far from that of the sample."""
    zone = "UTC-11:30" if minutes.nunique() == 1 and minutes.max() > 0 else "UTC+11:30"  # noqa: PD101
    taken = moved.input.model_copy(update={"dtype": f"datetime64[us, {zone}]"})
    return [replace(one, input=taken) if one is moved else one for one in features]
