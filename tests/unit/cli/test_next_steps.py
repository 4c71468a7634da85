"""The commands that `sluice rollout init` suggests."""

from pathlib import Path

from sluice.services.installation.target import Target
from sluice.services.policy.deployment_file import format_next_steps
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock


def test_a_new_deployment_file_suggests_up_only_while_sluice_is_stopped(tmp_path):
    def advise():
        return format_next_steps(Target(home=tmp_path), "birds", Path("a.yaml"), needs_token=False)

    with hold_lock(Home(root=tmp_path)):
        assert "sluice up" not in advise()
    assert "sluice up" in advise()
