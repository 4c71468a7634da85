"""Renders the static reports, whose templates are in `sluice/templates`."""

from typing import Any

from sluice_ui.environment import load_environment


def render_report(template: str, **context: Any) -> str:
    """Return a report as one self-contained HTML page."""
    return load_environment("sluice").get_template(template).render(context)
