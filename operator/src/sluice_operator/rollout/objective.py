"""Chooses the objective by which a candidate is judged. A candidate cannot change it alone."""

from collections.abc import Iterator
from dataclasses import replace

from sluice_core.api.compatibility import Compatibility
from sluice_core.tally import ModelObjective
from sluice_judge.policy import DETECT

from sluice_operator.rollout.model_interface import Change, ModelInterface, ObjectiveInterface


def find_objective_changes(stable: ModelInterface, candidate: ModelInterface) -> Iterator[Change]:
    """Yield how the objectives differ. An inferred goal or loss needs no acceptance."""
    old, new = stable.objective, candidate.objective
    if old is None or new is None or bool(stable.classes) != bool(candidate.classes):
        return
    is_breaking = old.is_declared or new.is_declared
    if old.goal != new.goal:
        detail = f"its objective changed from {old.goal} to {new.goal}"
        yield Change(f"objective/{new.goal}", detail, is_breaking)
    elif old.loss != new.loss and old.quantile == new.quantile and not new.custom_loss:
        detail = f"it minimizes the {new.loss} instead of the {old.loss} error"
        yield Change(f"objective/{new.loss}", detail, is_breaking)
    elif old.goal == DETECT and old.positive != new.positive and new.positive in stable.classes:
        detail = f"it detects the class {new.positive!r} instead of {old.positive!r}"
        yield Change("objective/positive", detail)
    if old.costs != new.costs:
        yield Change("objective/costs", "the costs of its errors changed")
    yield from _find_changed_settings(old, new)


def _find_changed_settings(old: ObjectiveInterface, new: ObjectiveInterface) -> Iterator[Change]:
    # Under a custom loss, the quantile only describes the estimator.
    usual = () if old.custom_loss and new.custom_loss else ("quantile", "capacity")
    for name in (*usual, "weight", "custom_loss"):
        before, after = (
            repr(one) if one else "none" for one in (getattr(old, name), getattr(new, name))
        )
        if before != after:
            yield Change(f"objective/{name}", f"its {name} changed from {before} to {after}")


def choose_objective(
    stable: ModelInterface, candidate: ModelInterface, given: Compatibility
) -> ModelObjective | None:
    """Return stable's objective, or the candidate's if it is accepted or the only known one."""
    old, new = stable.objective, candidate.objective
    changes = [one.name for one in find_objective_changes(stable, candidate)]
    chosen = new if old is None or (changes and all(map(given.accepts, changes))) else old
    if chosen is None:
        return None
    has_probabilities = all(one.has_probabilities and one.positive for one in (old, new) if one)
    shares = {name: share for name, share in stable.classes.items() if share and chosen.positive}
    minority = min(shares, key=shares.__getitem__, default=None)
    return replace(
        convert_objective(chosen), has_probabilities=has_probabilities, minority=minority
    )


def convert_objective(given: ObjectiveInterface) -> ModelObjective:
    """Return a published objective as the rollout rules read it."""
    costs = given.costs
    return ModelObjective(
        goal=given.goal,
        positive=given.positive,
        costs=(costs.false_positive, costs.false_negative) if costs else None,
        has_probabilities=given.has_probabilities and given.positive is not None,
        loss=given.loss,
        error_cap=given.error_cap,
        has_total=given.has_total,
        quantile=given.quantile,
        capacity=given.capacity,
        weight=given.weight,
        custom_loss=given.custom_loss,
    )
