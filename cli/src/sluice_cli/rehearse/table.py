"""Prints a rehearsal on the terminal."""

from collections.abc import Sequence

from rich.console import Console
from rich.table import Table
from rich.text import Text
from sluice.services.durations import format_seconds
from sluice.services.rehearse.statistics import Proportion, TrialStatistics
from sluice_operator.simulation.trial import TrialOutcome

from sluice_cli.output import PlainConsole

COLUMNS = (
    "candidate",
    "rolled back",
    "promoted",
    "paused",
    "duration",
    "p95",
    "served",
    "extra bad",
    "p95",
)
MIN_WIDTH = 120
"""The minimum table width. Wrapping on a narrow terminal is better than truncating numbers."""


def format_proportion(proportion: Proportion) -> str:
    """Format a probability with its interval."""
    low, high = _format_percent(proportion.low), _format_percent(proportion.high)
    return f"{_format_percent(proportion.share)} [{low}-{high}]"


def _format_percent(share: float) -> str:
    """Format a percentage, with one decimal place near 0 and 100."""
    percent = 100 * share
    near = 0.05 <= percent < 10 or 90 < percent < 99.95  # noqa: PLR2004 - rounding limits
    return f"{percent:.1f}" if near else f"{percent:.0f}"


def format_row(sample: TrialStatistics) -> tuple[str, ...]:
    """Return the table row of one candidate."""
    if not sample.runs:
        return (sample.candidate.title, *("-" for _ in COLUMNS[1:]))
    usual = sample.most_common_end
    lost = sample.lost_answers(0.5)
    exposed = sorted(one.exposed for one in sample.endings)[sample.runs // 2]
    return (
        sample.candidate.title,
        format_proportion(sample.proportion(TrialOutcome.ROLLED_BACK)),
        format_proportion(sample.proportion(TrialOutcome.PROMOTED)),
        format_proportion(sample.proportion(TrialOutcome.PAUSED)),
        format_seconds(sample.seconds(usual, 0.5)),
        format_seconds(sample.seconds(usual, 0.95)),
        f"{exposed:,}",
        f"{lost:,.1f}" if lost < 10 else f"{lost:,.0f}",  # noqa: PLR2004
        f"{sample.lost_answers(0.95):,.0f}",
    )


def print_table(
    samples: Sequence[TrialStatistics], advices: Sequence[tuple[bool, str]], console: Console
) -> None:
    """Print the table, followed by the advice."""
    table = Table(box=None, padding=(0, 2, 0, 0))
    for number, title in enumerate(COLUMNS):
        table.add_column(title, justify="right" if number else "left", no_wrap=True)
    for sample in samples:
        table.add_row(*format_row(sample))
    width = max(console.width, MIN_WIDTH)
    PlainConsole(file=console.file, width=width, highlight=False).print(table)
    for bad, sentence in advices:
        mark = Text("! ", "bold red") if bad else Text("  ", "green")
        console.print(mark + Text(sentence), soft_wrap=True)
