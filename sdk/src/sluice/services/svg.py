"""Colours and inline SVG rendering, shared by all plots."""

import io
from collections.abc import Iterator
from contextlib import contextmanager
from threading import RLock

import matplotlib as mpl
from matplotlib.figure import Figure

STABLE, CANDIDATE, HARM, SAFE, REST = "#4a6fa5", "#e07a1f", "#c0392b", "#2e8b57", "#c9ced6"
_DRAWING = RLock()


@contextmanager
def use_style() -> Iterator[None]:
    """Apply the style of the reports to Matplotlib's global settings, then restore them."""
    with _DRAWING, mpl.rc_context({"svg.hashsalt": "sluice", "font.size": 9}):
        yield


def to_svg(figure: Figure) -> str:
    """Render a figure as an `<svg>` element for an HTML page."""
    text = io.StringIO()
    figure.savefig(text, format="svg", metadata={"Date": None})
    return text.getvalue()[text.getvalue().index("<svg") :]
