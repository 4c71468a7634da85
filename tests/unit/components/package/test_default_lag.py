"""A package limits the age of a view's online copy, also if the project states no limit."""

import pytest
from sluice_components.package.stage import describe_views
from sluice_components.project.load import load_project
from support.features.projects import PROJECT

DAY = 86_400 * 10**6


@pytest.mark.parametrize(
    ("keys", "days"), [(", max_age: 30d", 30), (", max_age: 1h", 2), ("", None)]
)
def test_the_default_is_the_shortest_span_but_at_least_two_days(tmp_path, keys, days):
    (tmp_path / "sluice.yaml").write_text(PROJECT.replace(", max_age: 30d", keys))

    stated, other = describe_views(load_project(tmp_path / "sluice.yaml")).views

    assert (stated.max_lag, stated.default_lag) == (DAY // 12, None)
    assert (other.max_lag, other.default_lag) == (None, days and days * DAY)
