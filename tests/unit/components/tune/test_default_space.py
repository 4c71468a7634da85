"""A search with only a budget uses the default search space."""

import numpy as np
import pandas as pd
import pytest
from sluice_components.parameter import unpack
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.estimator import Estimator, Tune
from sluice_components.project.target import Task
from sluice_components.train.stage import train
from sluice_components.tune.default_space import build_default_space
from sluice_components.tune.grid import list_grid
from sluice_components.tune.proposals import build_proposals
from sluice_pipelines.arguments import build_arguments
from support.models.stages import build_project, list_problems

X = np.linspace(-1, 1, 40)
TABLES = {
    "classes": pd.DataFrame({"x": X, "y": 1 * (X > 0)}),
    "numbers": pd.DataFrame({"x": X, "y": X}),
}


def read_search(project):
    return Tune.model_validate(unpack(build_arguments(project).search)["tune"])


@pytest.mark.parametrize("rows", TABLES.values(), ids=TABLES)
def test_a_budget_alone_proposes_estimators_that_can_be_trained(rows, tmp_path):
    project = build_project(rows, "y", tune={"trials": 8})
    assert Project.model_validate(as_parameter(project)) == project
    tune = read_search(project)
    assert not list_problems(project.model_copy(update={"tune": tune}), tmp_path)
    proposals = build_proposals(tune, 0, project.estimator)
    by_class = {one.class_: one for _, one in (proposals.propose() for _ in range(tune.trials))}
    fitted = [
        train(rows, features=project.features, target="y", estimator=one, seed=0)
        for one in by_class.values()
    ]
    assert len({one.learner for one in fitted}) == 2


def test_configured_estimators_replace_the_default_space():
    stated = {"estimators": [{"class": "sklearn.linear_model.Lasso"}]}
    project = build_project(TABLES["numbers"], "y", tune=stated)
    assert read_search(project).estimators == project.tune.estimators


def test_parameters_that_are_not_searched_are_kept():
    kept = {"class_weight": {"a": 5, "b": 1}, "max_iter": 77}
    own = Estimator(class_="sklearn.linear_model.LogisticRegression", parameters=kept | {"C": 3})
    grid = list_grid(Tune(estimators=build_default_space(Task.CLASSIFICATION, own)))
    tried = [one.parameters for one in grid if one.class_ == own.class_]
    assert len({one["C"] for one in tried}) == 5
    assert all(one.items() >= kept.items() for one in tried)
