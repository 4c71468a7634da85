"""Replaces the commands in stored messages with the console's buttons and tabs."""

import re
from typing import Final

from sluice.services.rollout_page.offers import COMMANDS

_BUTTONS: Final = {
    **{f"rollout {key}": f"“{one.label}”" for key, one in COMMANDS.items()},
    "approvals": "the Approval tab",
    "monitor": "the Monitor tab",
    "review": "the Review tab",
}
_COMMAND: Final = re.compile(
    rf"(?P<run>\b[Rr]un )?`sluice (?P<words>{'|'.join(_BUTTONS)})( [a-z0-9][-a-z0-9]*)?`"
)
"""A command with options is kept, because a button may do something else."""
_APPROVAL: Final = re.compile(r"(?:from|with) `sluice approve \S+ --role (\w+)[^`]*`")


def name_buttons(text: str) -> str:
    """Return a message that names a button or a tab wherever one does the same as a command."""

    def rename(found: re.Match[str]) -> str:
        verb = {"Run ": "Use ", "run ": "use "}.get(found["run"], "")
        return verb + _BUTTONS[found["words"]]

    return _APPROVAL.sub(r"as \1", _COMMAND.sub(rename, str(text)))
