"""Converts a package's objective to the one that the judge reads."""

from dataclasses import fields

from sluice_core.tally import ModelObjective
from sluice_package.objective import Objective


def convert_objective(objective: Objective, *, has_probabilities: bool) -> ModelObjective:
    """Return the objective of two models, given whether both have probabilities."""
    known = objective.model_dump(mode="json", include={one.name for one in fields(ModelObjective)})
    if costs := objective.costs:
        known["costs"] = costs.false_positive, costs.false_negative
    known["has_probabilities"] = has_probabilities and objective.positive is not None
    return ModelObjective(**known)
