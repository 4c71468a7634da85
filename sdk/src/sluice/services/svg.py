"""Colours and inline SVG rendering, shared by all plots."""

import io

import matplotlib as mpl
from matplotlib.figure import Figure

mpl.rcParams["svg.hashsalt"] = "sluice"
mpl.rcParams["font.size"] = 9

STABLE, CANDIDATE, HARM, SAFE, REST = "#4a6fa5", "#e07a1f", "#c0392b", "#2e8b57", "#c9ced6"
SEGMENT_HARM = "#7b3294"


def to_svg(figure: Figure) -> str:
    """Render a figure as an `<svg>` element for an HTML page."""
    text = io.StringIO()
    figure.savefig(text, format="svg", metadata={"Date": None})
    return text.getvalue()[text.getvalue().index("<svg") :]
