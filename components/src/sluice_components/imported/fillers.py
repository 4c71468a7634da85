"""Detects missing values that were filled outside the model, which no comparison can reveal.

A category such as `Unknown` may be a placeholder or a real value, so the user must decide.
"""

import re
from collections.abc import Collection, Iterator
from typing import Any, Final

import pandas as pd
from sluice_base.text import Option, Text, join_texts

from sluice_components.imported.comparison import PROBE_ROWS, count_differences, try_asking
from sluice_components.imported.original import OriginalModel
from sluice_components.imported.pandas_reader import PANDAS_MISSING
from sluice_components.imported.request import ModelImportError
from sluice_components.imported.sample import Feature, SampleTable, format_names
from sluice_components.imported.schema import UNKNOWN_TEXT
from sluice_components.table.format import FileType

_SEPARATORS: Final = re.compile(r"[\s_./?#*<>()\[\]-]+")
_FILLER: Final = re.compile(
    r"|none|n ?a|nan|null|nil|unk|empty|blank|undefined|unspecified|unavailable"
    r"|not ?(available|applicable|specified|given|provided|known|stated|set)"
    r"|no ?(data|value|info|information)|(.* )?(missing|unknown)( ?value| .*)?"
    r"|unbekannt|fehlend|inconnu|manquant|desconocido|desconhecido|sconosciuto|onbekend"
    r"|неизвестно|未知|缺失|不明"
)
_POSSIBLE_FILLER: Final = re.compile(
    r"(?i:others?|no|(no|not|without)[ _-].*|absent|default|false|[uxz]|(0|-1|-9+|99+)(\.0)?)"
    r"|No[A-Z].*"
)
"""Values that are usually real, and count as placeholders only if the sample never has them."""


def check_fillers(
    model: OriginalModel, rows: pd.DataFrame, sample: SampleTable, kept: Collection[str]
) -> Iterator[str]:
    """Yield a warning for each column with missing values that its encoder never learned.

    Args:
        model: The source model.
        rows: The sample, as the source model receives it.
        sample: The sample's features.
        kept: The columns whose missing values the user wants the model to receive.

    Raises:
        ModelImportError: The model learned a placeholder, and using it changes the predictions.
    """
    found = {}
    for one in list_unlearned_gaps(sample):
        name = one.column.name
        gaps = rows[rows[name].isna()][:PROBE_ROWS].reset_index(drop=True)
        if name in kept or gaps.empty:
            continue
        if not one.learned and _changes_predictions(model, gaps, name, UNKNOWN_TEXT) is not False:
            continue  # a step before the encoder handles missing values
        fillers = _list_fillers(one, rows[name], is_csv=sample.file_type is FileType.CSV)
        changing = (word for word in fillers if _changes_predictions(model, gaps, name, word))
        if (filler := next(changing, None)) is not None:
            found[name] = filler
        elif one.input.categories is None:
            yield Text(
                "{}: the sample has missing values, but the model's encoder learned none; if"
                " you filled them before training, pass {}",
                name,
                Option("--fill", f"{name}=VALUE"),
            )
    if found:
        fills = join_texts(
            " ", (Option("--fill", f"{name}={word}") for name, word in found.items())
        )
        keeps = join_texts(" ", (Option("--keep-missing", name) for name in found))
        raise ModelImportError(
            f"not imported: the sample has missing values in {format_names([*found])}, where the"
            f" model learned {format_names([*dict.fromkeys(map(repr, found.values()))])}, and the"
            " predictions depend on the difference",
            hint=Text(
                "if you filled missing values before training, pass {}, and otherwise {}",
                fills,
                keeps,
            ),
            code="AmbiguousMissingValues",
        )


def list_unlearned_gaps(sample: SampleTable) -> list[Feature]:
    """Return the categorical features with missing values that the model is not known to handle."""
    return [
        one
        for one in sample.features
        if (one.learned or one.evidence.texts)
        and one.column.nullable
        and one.input.missing_text is None
        and not one.evidence.knows_missing
    ]


def _list_fillers(feature: Feature, values: "pd.Series[Any]", *, is_csv: bool) -> list[Any]:
    """Return the learned categories that look like placeholders, the likeliest first."""
    present = set(values.dropna().unique()) - (PANDAS_MISSING if is_csv else set())
    learned = feature.learned or sorted(feature.evidence.texts)
    usual = [one for one in learned if _FILLER.fullmatch(_normalize(one))]
    possible = [one for one in learned if _POSSIBLE_FILLER.fullmatch(str(one))]
    if feature.column.personal:
        possible = []  # the error quotes the value, which could be `no-reply@example.com`
    absent = [one for one in (*usual, *possible) if one not in present]
    # A booster does not record whether it also learned missing values.
    is_booster = feature.input.categories is not None
    return absent if is_booster else [*dict.fromkeys((*absent, *usual))]


def _normalize(category: Any) -> str:
    return _SEPARATORS.sub(" ", str(category)).strip().casefold()


def _changes_predictions(
    model: OriginalModel, gaps: pd.DataFrame, name: str, value: Any
) -> bool | None:
    """Return whether a value changes the rows' predictions, or None if the model fails."""
    is_category = isinstance(gaps[name].dtype, pd.CategoricalDtype)
    is_listed = is_category and value in gaps[name].cat.categories
    filled = gaps.copy()
    filled[name] = gaps[name].fillna(value) if is_listed else value
    before, after = try_asking(model, gaps), try_asking(model, filled)
    return None if before is None or after is None else count_differences(before, after) > 0
