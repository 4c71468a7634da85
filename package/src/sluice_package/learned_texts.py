"""The texts that a model has seen in training, as the checks of input want them."""

from sluice_package.category_sketch import CategorySketch
from sluice_package.contract import Contract
from sluice_package.profile import Profile


def find_learned_texts(contract: Contract, profile: Profile) -> dict[str, list[str]]:
    """By input column, as far as the profile names them."""
    return {
        column.name: list(sketch.categories)
        for column in contract.input.columns
        if isinstance(sketch := profile.columns.get(column.name), CategorySketch)
    }
