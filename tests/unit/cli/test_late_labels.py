"""The exit code of a rollout whose promotion late labels contradict."""

import pytest
import sluice
from sluice_cli.main import app
from sluice_cli.rollouts import PROMOTED, ROLLED_BACK
from sluice_core.phase import Phase
from sluice_operator.local_mode.lock import hold_lock
from support.console.rollouts import reconcile_in_background
from support.local.paired import LATE, REPORT, build_pairs, start_shadow
from support.local.simulated import NAME
from typer.testing import CliRunner


def read_exit_codes(laptop) -> set[int]:
    options = [NAME, "--exit-code", "--home", str(laptop.home.root)]
    with hold_lock(laptop.home):
        return {
            CliRunner().invoke(app, ["rollout", one, *options], catch_exceptions=False).exit_code
            for one in ("get", "watch")
        }


@pytest.mark.slow
def test_an_overturned_promotion_fails_until_it_is_accepted(tmp_path):
    laptop = start_shadow(tmp_path, build_pairs(is_corrected=True), **REPORT)
    laptop.until(Phase.HEALTHY, 5)
    assert read_exit_codes(laptop.run(1)) == {PROMOTED}
    laptop.pass_time(2 * LATE)
    assert read_exit_codes(laptop.run(3)) == {ROLLED_BACK}
    with reconcile_in_background(laptop):
        sluice.Client(home=laptop.home.root).rollout(NAME).accept(
            "known", findings=["VerdictOverturned"]
        )
    assert read_exit_codes(laptop) == {PROMOTED}


@pytest.mark.slow
def test_an_automatic_undo_is_reported_as_a_rollback_with_its_cause(tmp_path):
    unloaded = {"bake": "0s", "scoring": {"period": "0s"}}
    laptop = start_shadow(tmp_path, build_pairs(is_corrected=True), rollback=unloaded)
    laptop.until(Phase.HEALTHY, 5).pass_time(2 * LATE)
    laptop.until(Phase.PREPARING).restart()
    assert read_exit_codes(laptop.until(Phase.ROLLED_BACK).run(2)) == {ROLLED_BACK}
    with hold_lock(laptop.home):
        shown = CliRunner().invoke(app, ["rollout", "get", NAME, "--home", str(tmp_path)]).stdout
    assert "was undone, and churn/1" in " ".join(shown.split())
    assert all(one.equal for attempt in (2, 3) for one in laptop.home.replay(NAME, attempt))
