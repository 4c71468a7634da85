"""Prints where a candidate is worse."""

from collections.abc import Iterator

from rich.console import Console
from rich.text import Text
from sluice.services.messages.explanation import Explanation, Finding, format_share
from sluice.services.messages.text import to_one_line
from sluice.services.messages.wrapping import wrap_text

from sluice_cli.output import align_columns, console, get_width

_BAR_WIDTH = 20


def show_explanation(why: Explanation | None, console: Console = console) -> None:
    """Print the conclusion, and then each segment with a bar for each model's loss."""
    if why is None:
        return
    console.print(Text(wrap_text(to_one_line(why.summary), get_width()), "bold"), soft_wrap=True)
    lines = [line for one in why.findings for line in ("", *_list_lines(why, one))]
    lines += [""] * bool(lines and why.notes)
    lines += [wrap_text(to_one_line(one), get_width()) for one in why.notes]
    console.print(Text("\n".join((*lines, ""))), soft_wrap=True)


def _list_lines(why: Explanation, finding: Finding) -> Iterator[str]:
    longest = max(one.candidate for one in why.findings) or 1.0
    yield wrap_text(
        f"{to_one_line(finding.where)}: {format_share(finding.loss_share)} of the extra loss,"
        f" {finding.rows:,} of {why.rows:,} rows",
        get_width(),
    )
    bars = [
        (f"{name} {why.measure}", why.format_loss(loss), "#" * round(_BAR_WIDTH * loss / longest))
        for name, loss in (("stable", finding.stable), ("candidate", finding.candidate))
    ]
    yield from (f"  {one}".rstrip() for one in align_columns(bars))
    if confusions := finding.describe_confusions():
        yield "  " + wrap_text(f"most frequent errors: {confusions}", get_width() - 2, "    ")
    if examples := finding.example_rows:
        rows = (examples[0], *(one.values() for one in examples))
        yield "  examples:"
        yield from (f"    {one}" for one in align_columns([[*map(to_one_line, r)] for r in rows]))
