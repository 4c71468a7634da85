"""The string values that a model saw in training, for use in input validation."""

from sluice_package.contract import Contract
from sluice_package.profile import Profile
from sluice_package.sketch import CategorySketch


def find_learned_texts(contract: Contract, profile: Profile) -> dict[str, list[str]]:
    """Return the training values that the profile lists for each input column."""
    return {
        column.name: list(sketch.categories)
        for column in contract.input.columns
        if isinstance(sketch := profile.columns.get(column.name), CategorySketch)
    }
