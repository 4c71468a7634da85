"""Rollouts in a state directory of commit e9cc3a21 continue after the upgrade."""

import pytest
from sluice_core.phase import Phase
from support.rollout.upgrade import CASES, check_continuation, upgrade_local


def test_every_phase_has_a_case():
    assert set(Phase) <= CASES.keys()


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_a_rollout_continues_after_the_upgrade(case, tmp_path):
    check_continuation(upgrade_local(case, tmp_path), case)
