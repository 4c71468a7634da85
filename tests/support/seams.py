"""The only internal names that the tests in `tests/corpus` may use.

If one of them moves, change its import here. The corpus and its snapshots must stay as they are.
"""

from sluice_core.phase import Phase
from sluice_core.rules_version import CURRENT_RULES
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.rollout.replay import entry_from_dict, replay_entries

from support.cli.command_line import sluice as run_command

__all__ = [
    "CURRENT_RULES",
    "Home",
    "Phase",
    "entry_from_dict",
    "hold_lock",
    "replay_entries",
    "run_command",
]
