"""What clients rely on in a model, and the differences between two models that would break them.

`sluice_package.interface` writes a model's interface. The operator's image lacks that package.

Changes that affect only rare values are not breaking, so routine retraining needs no approval.
"""

from collections.abc import Collection, Iterator, Mapping
from math import inf
from typing import NamedTuple

from pydantic import BaseModel, ConfigDict
from sluice_base.text import join_names
from sluice_core.api.compatibility import Compatibility
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import Difference, ModelComparison

RARE = 0.02
"""Share of the training rows below which a value is rare."""
RARE_CLASS = 0.001
"""The same for lost classes, which are often the ones that matter most."""
MAX_NAMES = 6
"""Categories or classes that one description lists."""


class InputInterface(BaseModel):
    """The values that one input accepts, and those that it had in training."""

    model_config = ConfigDict(frozen=True)

    name: str
    type: str
    nullable: bool = False
    minimum: float | None = None
    maximum: float | None = None
    categories: tuple[str, ...] | None = None
    personal: bool = False
    missing: float | None = None
    """Share of missing values in training; None if the package has no profile of the input."""
    usual: tuple[float, float] | None = None
    """The training range without the rare values at either end."""
    shares: dict[str, float] = {}
    """Share of the training rows for each category that the contract lists."""


class SegmentColumn(BaseModel):
    """One of the project's `slices` or `protected` columns."""

    model_config = ConfigDict(frozen=True)

    column: str


class CostsInterface(BaseModel):
    """The costs of a classifier's errors."""

    model_config = ConfigDict(frozen=True)

    false_positive: float
    false_negative: float


class ObjectiveInterface(BaseModel):
    """What the model is for. `sluice_package.objective` documents the fields."""

    model_config = ConfigDict(frozen=True)

    goal: str
    is_declared: bool = False
    positive: str | None = None
    costs: CostsInterface | None = None
    has_probabilities: bool = False
    loss: str | None = None
    error_cap: float | None = None
    has_total: bool = False
    quantile: float | None = None
    capacity: float | None = None
    weight: str | None = None
    custom_loss: str | None = None


class ExampleInterface(BaseModel):
    """The form of a server's response to its test request."""

    model_config = ConfigDict(frozen=True)

    request: str
    """The digest of the request."""
    rows: int
    fields: tuple[str, ...] | None = None
    """The keys of the response, or of its first item, if that is an object."""


class ModelInterface(BaseModel):
    """The inputs, classes and outputs of one model. Unknown fields are ignored."""

    model_config = ConfigDict(frozen=True)

    inputs: tuple[InputInterface, ...] | None
    """None for a server without a sample."""
    classes: dict[str, float | None] = {}
    """Share of the training rows for each class, where it is known; empty for a regression."""
    outputs: dict[str, str] | None = None
    """V2 datatype of each output; None until the model is loaded."""
    segments: tuple[SegmentColumn, ...] = ()
    has_views: bool = False
    example: ExampleInterface | None = None
    objective: ObjectiveInterface | None = None
    """None if the model server is from an earlier release."""
    digest: str = ""
    """The digest of the package. Empty if the model server is from an earlier release."""


class Change(NamedTuple):
    """One difference between the stable model and the candidate."""

    name: str
    """The kind of difference and what it is about, such as `input/visits`."""
    detail: str
    is_breaking: bool = True


def find_unaccepted(spec: Spec, comparison: ModelComparison) -> tuple[Difference, ...]:
    """Return the differences that `spec.compatibility.accept` does not list."""
    given = spec.compatibility or Compatibility()
    return tuple(one for one in comparison.differences if not given.accepts(one.name))


def find_input_changes(stable: ModelInterface, candidate: ModelInterface) -> Iterator[Change]:
    """Yield every way in which the candidate rejects requests that stable accepts.

    An input that the candidate has dropped is no change, because servers ignore unknown inputs.
    """
    if stable.inputs is None or candidate.inputs is None:
        return
    before = {one.name: one for one in stable.inputs}
    for new in candidate.inputs:
        old = before.get(new.name)
        if old is None:
            yield Change(f"input/{new.name}", describe_new_input(new.name))
        elif old.type != new.type and (old.type, new.type) != ("integer", "float"):
            yield Change(f"type/{new.name}", f"{new.name!r} changed from {old.type} to {new.type}")
        else:
            yield from _compare_missing(old, new)
            yield from _compare_range(old, new)
            yield from _compare_categories(old, new)


def describe_new_input(name: str) -> str:
    """Return the detail of the difference `input/NAME`."""
    return f"it requires the new input {name!r}"


def _compare_missing(old: InputInterface, new: InputInterface) -> Iterator[Change]:
    if old.nullable and not new.nullable:
        detail = f"it rejects missing values of {new.name!r}{_format_share(old.missing)}"
        yield Change(f"missing/{new.name}", detail, _is_common(old.missing))


def _compare_range(old: InputInterface, new: InputInterface) -> Iterator[Change]:
    (old_low, old_high), (low, high) = _get_limits(old), _get_limits(new)
    usual_low, usual_high = old.usual or (old_low, old_high)
    if low > old_low or high < old_high:
        detail = (
            f"the range of {new.name!r} narrowed from [{old_low:g}, {old_high:g}] to"
            f" [{low:g}, {high:g}]"
        )
        is_breaking = low > max(usual_low, old_low) or high < min(usual_high, old_high)
        yield Change(f"range/{new.name}", detail, is_breaking)


def _get_limits(one: InputInterface) -> tuple[float, float]:
    return -inf if one.minimum is None else one.minimum, inf if one.maximum is None else one.maximum


def _compare_categories(old: InputInterface, new: InputInterface) -> Iterator[Change]:
    if new.categories is None:
        return
    name = f"categories/{new.name}"
    if old.categories is None:
        yield Change(name, f"it rejects unlisted categories in {new.name!r}")
    elif lost := set(old.categories) - set(new.categories):
        share = sum(old.shares.get(one, 0) for one in lost) if old.shares else None
        detail = f"it rejects {_format_names(lost)} in {new.name!r}{_format_share(share)}"
        yield Change(name, detail, _is_common(share))


def find_output_changes(
    stable: ModelInterface, candidate: ModelInterface, renamed: Mapping[str, str]
) -> Iterator[Change]:
    """Yield the differences in task, classes and outputs.

    Args:
        stable: The current model.
        candidate: The model that replaces it.
        renamed: Stable's name for each class that the candidate has renamed.
    """
    if bool(stable.classes) != bool(candidate.classes):
        tasks = ["classification" if one.classes else "regression" for one in (stable, candidate)]
        yield Change("task", f"the task changed from {tasks[0]} to {tasks[1]}")
        return
    lost, gained = _find_unmatched_classes(stable, candidate, renamed)
    if lost or gained:
        old, new = _format_names(stable.classes), _format_names(candidate.classes)
        shares = (_sum_shares(stable, lost), _sum_shares(candidate, gained))
        detail = f"the classes changed from {old} to {new}"
        has_lost = (shares[0] or 0.0) >= RARE_CLASS
        yield Change("classes", detail, has_lost or any(map(_is_common, shares)))
    changes = (*_compare_outputs(stable, candidate), *_compare_examples(stable, candidate))
    yield from {one.name: one for one in changes}.values()


def _compare_examples(stable: ModelInterface, candidate: ModelInterface) -> Iterator[Change]:
    old, new = stable.example, candidate.example
    if old is None or new is None or old.request != new.request:
        return
    if old.rows != new.rows:
        detail = f"the number of predictions for request.example changed from {old.rows} to"
        yield Change("output/prediction", f"{detail} {new.rows}")
    for name in sorted(set(old.fields or ()) - set(new.fields or ())):
        yield Change(f"output/{name}", f"its response no longer has the field {name!r}")


def _compare_outputs(stable: ModelInterface, candidate: ModelInterface) -> Iterator[Change]:
    if stable.outputs is None or candidate.outputs is None:
        return
    for name, old in stable.outputs.items():
        new = candidate.outputs.get(name)
        if new is None:
            yield Change(f"output/{name}", f"it no longer returns the output {name!r}")
        elif (old == "BYTES") != (new == "BYTES") and shares_labels(stable, candidate):
            yield Change(f"output/{name}", f"the output {name!r} changed from {old} to {new}")


def shares_labels(stable: ModelInterface, candidate: ModelInterface) -> bool:
    """Return whether one label can judge both models: same task, and no renamed class."""
    if bool(stable.classes) != bool(candidate.classes):
        return False
    lost, gained = _find_unmatched_classes(stable, candidate, {})
    return not (
        _is_common(_sum_shares(stable, lost)) and _is_common(_sum_shares(candidate, gained))
    )


def _find_unmatched_classes(
    stable: ModelInterface, candidate: ModelInterface, renamed: Mapping[str, str]
) -> tuple[set[str], set[str]]:
    """Return the classes that only stable has, and those that only the candidate has."""
    if stable.classes.keys() == candidate.classes.keys():  # the mapping is from an earlier rollout
        return set(), set()
    mapped = {name: renamed.get(name, name) for name in candidate.classes}
    gained = {name for name, old in mapped.items() if old not in stable.classes}
    return stable.classes.keys() - set(mapped.values()), gained


def _sum_shares(model: ModelInterface, classes: Collection[str]) -> float | None:
    shares = [model.classes[name] for name in classes]
    return None if None in shares else sum(share or 0.0 for share in shares)


def _is_common(share: float | None) -> bool:
    """Return whether a value is common. An unknown share counts as common."""
    return share is None or share >= RARE


def _format_share(share: float | None) -> str:
    return "" if share is None else f" ({share:.1%} of the stable model's training rows)"


def _format_names(names: Collection[str]) -> str:
    return join_names([repr(name[:40]) for name in sorted(names)], MAX_NAMES)
