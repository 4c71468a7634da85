"""The estimate without labels is withheld while inputs are outside the training range."""

import numpy as np
import pytest
from sluice_core.api.monitor import Monitor
from sluice_monitor.performance.check import update_performance
from sluice_package.summary import summarize
from support.messages import assert_message
from support.monitor import monitored_model
from support.monitor.labelled_traffic import Watch, build_reference, draw_classes
from support.monitor.monitored_model import draw_customers


@pytest.fixture
def rng():
    return np.random.default_rng(7)


@pytest.fixture
def watch(rng):
    inputs = monitored_model.build_reference().inputs
    return Watch(build_reference(draw_classes(rng, 5000)).model_copy(update={"inputs": inputs}))


def serve(watch, rng, rows):
    said = draw_classes(rng, len(rows))
    watch.now += 3600
    confidences, period = said.probability.max(axis=1), (watch.now, watch.now)
    summary = summarize(watch.reference, rows, said.predicted, confidences, period)
    watch.state = update_performance(watch.state, watch.reference, watch.spec, summary, ())
    return watch.report().figure


@pytest.mark.parametrize(
    ("name", "value"), [("age", 4000), ("spend", -1), ("age", np.nan), ("city", "OSLO")]
)
def test_the_estimate_is_withheld_until_inputs_return_to_the_range(watch, rng, name, value):
    assert serve(watch, rng, draw_customers(rng, 1000)).estimated
    rows = draw_customers(rng, 1000)
    rows.loc[:299, name] = value
    figure = serve(watch, rng, rows)
    assert figure.estimated == ()
    assert_message(figure.message, name)
    figure = serve(watch, rng, draw_customers(rng, 2000))
    assert ([one.rows for one in figure.estimated], figure.message) == ([1000, 2000], "")


def test_a_shift_within_the_range_and_a_few_outliers_keep_the_estimate(watch, rng):
    rows = draw_customers(rng, 1000, age=1)
    rows.loc[:19, "age"] = 4000
    assert serve(watch, rng, rows).estimated


def test_an_ignored_input_keeps_the_estimate(watch, rng):
    watch.spec = Monitor(ignore_columns=("age",))
    assert serve(watch, rng, draw_customers(rng, 1000, age=50)).estimated
