"""Links from incidents and alerts to the runbook."""

from typing import Final

from sluice_core.api.monitor import Monitor
from sluice_core.text import to_one_line

RUNBOOK: Final = "docs/operations/runbook.md"
_LONGEST_LINK: Final = 2048


def format_link(spec: Monitor, default: str, section: str) -> str:
    """Return the deployment's own runbook, or else a section of the default one."""
    return (to_one_line(spec.runbook) or f"{default}#{section.lower()}")[:_LONGEST_LINK]
