"""Ensures that the model can predict an example request, without which no server loads it."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

import pandas as pd
from sluice_package.contract import Contract
from sluice_package.example_requests import MAX_EXAMPLES, build_example_inputs
from sluice_package.imported.description import PLACEHOLDER
from sluice_package.imported.model import ImportedModel
from sluice_package.portable.problems import InvalidInputError
from sluice_package.portable.table_parser import TableParser
from sluice_package.predictor import NoAnswerError, Predictor
from sluice_package.profile import Profile
from sluice_package.schema import Column, ColumnType

from sluice_components.imported.comparison import try_asking
from sluice_components.imported.learned import read_learned
from sluice_components.imported.request import ModelImportError
from sluice_components.imported.sample import format_names

_WORD: Final = re.compile(r"[^\W_]+")
_COMMON_VALUES: Final = 20
_COMMON_SHARE: Final = 0.25
"""A word in this many and this share of the distinct values, such as `Mr`, identifies no person."""


def add_example(
    model: ImportedModel,
    contract: Contract,
    profile: Profile,
    rows: pd.DataFrame,
    free_texts: Collection[str],
) -> tuple[ImportedModel, Contract]:
    """Return the model and the contract, with an example if the model fails on generated ones.

    Raises:
        ModelImportError: The model fails on every example that has no personal data.
    """
    if any(_can_predict(model, contract, profile, turn) for turn in range(MAX_EXAMPLES)):
        return model, contract
    columns = contract.input.columns
    hidden = [one.name for one in columns if one.personal or one.name in free_texts]
    examples = list(_list_examples(columns, rows, hidden))
    if extended := _find_working(model, contract, profile, examples):
        return model, extended
    invented = {one["name"]: one["data"][0] for one in build_example_inputs(contract, profile)}
    failing = [
        name
        for name in hidden
        if try_asking(model, rows[:1].assign(**{name: invented[name]})) is None
    ]
    if known := _choose_learned(model, rows, failing):
        model = _with_examples(model, known)
        examples = [example | dict.fromkeys(known, PLACEHOLDER) for example in examples]
        if extended := _find_working(model, contract, profile, examples):
            return model, extended
    if failing := [name for name in failing if name not in known]:
        raise ModelImportError(
            f"not imported: the model fails on unknown values of {format_names(failing)}, and a"
            " package cannot store personal data or free text for the example request that a"
            " server tests at startup",
            hint='make the model accept them, such as with handle_unknown="ignore"',
            code="NoWorkingExample",
        )
    raise ModelImportError(
        "not imported: the model fails on a row with the most frequent value of each column, which"
        " a server tests at startup",
        hint="make the model accept any combination of the sample's values",
        code="NoWorkingExample",
    )


def _choose_learned(model: ImportedModel, rows: pd.DataFrame, names: list[str]) -> dict[str, str]:
    """Return a string for each column from those that the model's own files already contain."""
    learned = read_learned(model.native, [one.name for one in model.description.inputs])
    shared = {name: learned[name].texts.intersection(rows[name].unique()) for name in names}
    return {name: min(texts) for name, texts in shared.items() if texts}


def _with_examples(model: ImportedModel, values: Mapping[str, str]) -> ImportedModel:
    inputs = tuple(
        one.model_copy(update={"has_example": True, "example": values[one.name]})
        if one.name in values
        else one
        for one in model.description.inputs
    )
    return ImportedModel(model.source, model.description.model_copy(update={"inputs": inputs}))


def _find_working(
    model: ImportedModel, contract: Contract, profile: Profile, examples: list[dict[str, Any]]
) -> Contract | None:
    extended = (contract.model_copy(update={"example": example}) for example in examples)
    return next((one for one in extended if _can_predict(model, one, profile, 0)), None)


def _can_predict(model: ImportedModel, contract: Contract, profile: Profile, turn: int) -> bool:
    parser = TableParser(one.model_dump(mode="json") for one in contract.input.columns)
    values = {one["name"]: one["data"] for one in build_example_inputs(contract, profile, turn)}
    with suppress(InvalidInputError, NoAnswerError):
        Predictor(model, contract).predict_columns(parser.parse(values))
        return True
    return False


def _list_examples(
    columns: Collection[Column], rows: pd.DataFrame, hidden: Collection[str]
) -> Iterator[dict[str, Any]]:
    """Yield the most frequent values, with less of the hidden strings masked each time."""
    filled = [one for one in columns if rows[one.name].notna().any()]
    usual = {one.name: _find_mode(one, rows[one.name]) for one in filled if one.name not in hidden}
    yield usual
    texts = {
        one.name: rows[one.name].dropna().unique().tolist()
        for one in filled
        if one.name in hidden and one.type is ColumnType.STRING
    }
    yield usual | {name: _mask(values[0], ()) for name, values in texts.items()}
    yield usual | {name: _mask_rare_words(values) for name, values in texts.items()}


def _find_mode(column: Column, values: "pd.Series[Any]") -> Any:
    value = values.mode().iloc[0]
    if column.type is ColumnType.TIMESTAMP:
        return value.isoformat()
    types = {ColumnType.INTEGER: int, ColumnType.FLOAT: float, ColumnType.BOOLEAN: bool}
    return types.get(column.type, str)(value)


def _mask_rare_words(texts: list[str]) -> str:
    counts = Counter(word for text in texts for word in set(_WORD.findall(text)))
    least = max(_COMMON_VALUES, _COMMON_SHARE * len(texts))
    common = {word for word, count in counts.items() if count >= least}
    return _mask(max(texts, key=lambda text: len(common.intersection(_WORD.findall(text)))), common)


def _mask(text: str, kept: Collection[str]) -> str:
    """Replace the letters and digits of all other words, and keep the punctuation."""

    def replace_word(word: re.Match[str]) -> str:
        signs = ("1" if one.isdigit() else "X" if one.isupper() else "x" for one in word[0])
        return word[0] if word[0] in kept else "".join(signs)

    return _WORD.sub(replace_word, text)
