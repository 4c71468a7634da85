"""The `checks` section of a project file."""

import pytest
import yaml
from sluice_components.errors import ProjectError
from sluice_components.project.checks import Checks
from sluice_components.project.load import load_project
from support.data.project_problems import assert_problem
from support.data.project_texts import changed, write_project
from support.house import snippets


def with_checks(tmp_path, text):
    """Load the project with these checks."""
    section = f"time: signed_up\nchecks: {text}"
    return load_project(write_project(tmp_path, changed(("time: signed_up", section))))


def test_omitted_checks_are_off_and_empty_ones_have_default_limits(tmp_path):
    checks = with_checks(tmp_path, "{leakage: {}}").checks
    assert not checks.constant  # the first release registered such models
    assert checks.leakage.share == 0.95
    assert checks.stability is None


def test_the_checks_example_in_the_docs_is_valid():
    (shown,) = (one for one in snippets("yaml") if "\nchecks:\n" in one.text)
    assert Checks.model_validate(yaml.safe_load(shown.text)["checks"]).fairness


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("{fairness: {accuracy: 0.1}}", ("NoProtectedColumns", "checks.fairness")),
        (
            "{fairness: {mean_error: 3}}",
            ("MetricTaskMismatch", "checks.fairness.mean_error", "`true_positive_rate`"),
        ),
        (
            "{fairness: {minimum_rows: 30}}",
            ("MissingLimit", "checks.fairness", "`true_positive_rate"),
        ),
        (
            "{baseline: {metric: r2}}",
            ("MetricTaskMismatch", "checks.baseline.metric", "classification", "r2"),
        ),
        ("{baselin: {}}", ("UnknownField", "checks.baselin", "'baseline'")),
    ],
)
def test_an_invalid_check_is_reported_with_its_key(tmp_path, text, problem):
    with pytest.raises(ProjectError) as error:
        with_checks(tmp_path, text)
    assert_problem(error.value, *problem)
