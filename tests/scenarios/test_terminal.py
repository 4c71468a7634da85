"""Every state of the scenarios is short and plain in a terminal."""

import re
from pathlib import Path

import pytest
from sluice.services.installation.target import Target
from sluice.services.rollouts.progress_log import list_progress
from sluice.services.rollouts.summary import summarize_rollout
from sluice_cli.rollout_view import render_summary
from support.rollout.screens import list_states

STATISTICS = re.compile(r"e-value|threshold \d|confidence|adjusted ratio|\de[+-]\d|\ds left|None")
STORIES = sorted(Path(__file__).parent.glob("*.txt"))
pytestmark = pytest.mark.slow


def test_a_rollback_in_the_shadow_affects_no_client() -> None:
    summary = summarize_rollout(list_states(Path(__file__).with_name("shadow_worse.txt"))[-1])
    assert summary.outcome == [
        "churn/v2 was rolled back, because it was less accurate.",
        "No client was affected, because it never served live traffic.",
    ]


@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_every_state_fits_and_has_no_statistics(path: Path) -> None:
    states = list_states(path)
    assert states
    for state in states:
        summary = summarize_rollout(state)
        assert summary.outcome
        assert summary.action or summary.state in {"Healthy", "Terminating"}
        if summary.action and "promote" in summary.action.words:
            assert "approv" in summary.outcome[0]
            assert state.step
        assert not STATISTICS.search("\n".join(list_progress(summary)))
        for width in (40, 100):
            text = render_summary(Target(namespace="shop"), state, summary, width).plain
            assert max(map(len, text.splitlines())) <= width, text
            assert not STATISTICS.search(text), text
        for gate in (one for one in summary.gates if one.label != "No data"):
            assert (gate.name if gate.is_quiet else gate.text) in text, text
