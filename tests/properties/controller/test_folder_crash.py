"""A controller on a folder may be killed at any of its writes: the rollout ends as it would have.

`bench/controller/folder_crash.py` plays each write, thousands of times.
"""

import pytest
from support.local.killed import Strike, play

pytestmark = pytest.mark.stress


@pytest.mark.parametrize("good", [True, False], ids=["good", "bad"])
@pytest.mark.parametrize("strike", Strike)
def test_a_killed_controller_changes_no_ending(good, strike):
    plain = play(good=good)
    assert plain.wrong == ""
    step = max(plain.writes // 5, 1)
    for kill_at in range(1, plain.writes + 1, step):
        assert play(good=good, kill_at=kill_at, strike=strike).wrong == "", kill_at
