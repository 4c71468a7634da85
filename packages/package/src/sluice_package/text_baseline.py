"""The baseline of a free-text input: its common words, and how many others a new text has."""

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

import numpy as np
from pydantic import BaseModel, ConfigDict

from sluice_package.bins import NumberBins
from sluice_package.profile import Profile
from sluice_package.schema import ColumnType, Schema
from sluice_package.sketch import CategorySketch, NumberSketch
from sluice_package.words import find_common_words, has_sentences, measure_unfamiliar

if TYPE_CHECKING:
    import pandas as pd

MAX_ROWS: Final = 20_000
MAX_UNFAMILIAR: Final = 0.9
"""If the typical text has more unfamiliar words than this, as IDs do, no change could show."""


class TextBaseline(BaseModel):
    """One half of the training rows gives the words, and the other half stands for new texts."""

    model_config = ConfigDict(frozen=True)

    words: tuple[int, ...]
    edges: tuple[float, ...]
    counts: tuple[int, ...]
    own_counts: tuple[int, ...]
    """The counts of the half that gave the words, which looks more familiar than new texts."""

    @property
    def bins(self) -> NumberBins:
        """The bins that count texts by their share of unfamiliar words."""
        words = frozenset(self.words)
        return NumberBins(edges=self.edges, counts=self.counts, is_text=True, words=words)


def learn_texts(
    rows: "pd.DataFrame", inputs: Schema, profile: Profile, personal: Collection[str] = ()
) -> dict[str, TextBaseline]:
    """Return the baseline of each input that has no categories to compare, but common words."""
    order = np.random.default_rng(0).permutation(len(rows))[:MAX_ROWS]
    found = {}
    for name in (c.name for c in inputs.columns if c.type is ColumnType.STRING and not c.personal):
        if name in personal or _has_categories(profile.columns[name]):
            continue
        known, fresh = (rows[name].iloc[half] for half in np.array_split(order, 2))
        if not has_sentences(known.dropna()):
            continue
        words = find_common_words(known.dropna().unique())
        sketch = NumberSketch.from_values(measure_unfamiliar(fresh, words))
        if sketch.count and sketch.quantile(1 / 2) <= MAX_UNFAMILIAR:
            bins = NumberBins.from_sketch(sketch)
            found[name] = TextBaseline(
                words=tuple(sorted(words)),
                edges=bins.edges,
                counts=bins.counts,
                own_counts=tuple(bins.count(measure_unfamiliar(known, words)).tolist()),
            )
    return found


def _has_categories(sketch: NumberSketch | CategorySketch) -> bool:
    """Return whether the profile lists values, and most of their rows repeat one."""
    counts = sketch.categories.values() if isinstance(sketch, CategorySketch) else ()
    return 2 * sum(count == 1 for count in counts) < sum(counts)
