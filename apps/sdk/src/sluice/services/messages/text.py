"""The functions that a front end needs to show users' text safely."""

from sluice_base.masking import hide_passwords
from sluice_core.text import escape_controls, format_count, to_one_line

__all__ = ["escape_controls", "format_count", "hide_passwords", "to_one_line"]
