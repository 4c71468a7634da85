"""Matches different spellings of the same classes, such as `yes`, `True` and `1`."""

from collections.abc import Iterable, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray
from sluice_base.labels import are_codes
from sluice_ledger.label_parser import LabelParser

from sluice_components.model_inputs import class_text


def find_places(values: Iterable[Any], classes: Sequence[Any]) -> NDArray[np.intp]:
    """Return the index of each value's class, or -1. An exact spelling takes precedence."""
    names = tuple(map(class_text, classes))
    parser = LabelParser(names, are_texts=are_codes(names))
    places: dict[str | None, int] = {name: place for place, name in enumerate(names)}
    found = (parser.find_class(class_text(one)) for one in values)
    return np.array([places.get(one, -1) for one in found], dtype=np.intp)


def respell_classes(own: Sequence[Any], previous: Sequence[str]) -> tuple[str, ...]:
    """Return the previous name of each class if only the spelling differs, and else nothing."""
    places = find_places(own, previous).tolist()
    if sorted(places) != list(range(len(previous))) or {*map(class_text, own)} == {*previous}:
        return ()
    return tuple(previous[place] for place in places)
