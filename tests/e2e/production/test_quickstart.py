"""The two commands of docs/get-started/cluster.md, on the node."""

import shlex

import pytest
from support.stack.demo import install_quickstart, play_demo, run

pytestmark = pytest.mark.timeout(1800)


@pytest.mark.usefixtures("kubeconfig")
def test_the_printed_command_promotes_one_model_and_rolls_back_two(tmp_path, record_property):
    demo = install_quickstart()
    summary = play_demo(demo, tmp_path)
    # unlike the demo's responses, the model's metadata is large enough to be compressed
    ask = demo.replace(" demo ", " ask flights-late ")
    assert "flights-late-" in run(*shlex.split(ask))
    for figure in ("first_prediction_seconds", "first_verdict_seconds", "wall_seconds"):
        record_property(figure, summary[figure])
