"""Computes the champion's own features, which the new model may lack or define differently."""

from collections.abc import Sequence
from dataclasses import dataclass

import pandas as pd
import pyarrow as pa
from sluice_features.definition import identify_view
from sluice_package.views import PackagedViews

from sluice_components.ingest.views.packaged import parse_views


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnViews:
    """The champion's views whose features are not in the new model's tables."""

    views: PackagedViews
    base: str

    @classmethod
    def select(
        cls, views: PackagedViews | None, known: Sequence[str], base: str
    ) -> "OwnViews | None":
        """Return the views other than the `known` results of `identify_view`, if there are any."""
        if views is None:
            return None
        time, (_, specs) = views.time.name if views.time else None, parse_views(views.views)
        pairs = zip(views.views, specs, strict=True)
        own = tuple(view for view, spec in pairs if identify_view(spec, time) not in known)
        if not own:
            return None
        return cls(views=PackagedViews(views=own, keys=views.keys, time=views.time), base=base)

    @property
    def features(self) -> frozenset[str]:
        """The inputs of the champion that these views supply."""
        return self.views.features

    @property
    def columns(self) -> list[str]:
        """The keys and the time that the views read from the main table."""
        _, specs = parse_views(self.views.views)
        time = self.views.time if any(spec.time for spec in specs) else None
        keys = (key.name for spec in specs for key in spec.keys)
        return list(dict.fromkeys([*keys, *([time.name] if time else [])]))

    def compute(self, rows: pd.DataFrame) -> pd.DataFrame:
        """Return the features for a table that has `columns`.

        Raises:
            DataError: The source of a view cannot be read.
        """
        from sluice_components.ingest.views.history import compute_features  # noqa: PLC0415 - slow

        time = self.views.time.name if self.views.time else None
        table = pa.table({name: pa.array(rows[name]) for name in self.columns})
        found = compute_features(*parse_views(self.views.views), table, time, self.base)
        features: pd.DataFrame = found.select(sorted(self.features)).to_pandas(
            types_mapper={pa.bool_(): pd.BooleanDtype()}.get
        )
        return features


def replace_features(rows: pd.DataFrame, features: pd.DataFrame) -> pd.DataFrame:
    """Return the rows with the features at the same positions, instead of any of those names."""
    return rows.assign(**{str(name): one.set_axis(rows.index) for name, one in features.items()})
