"""Prints the result of a backtest."""

from typing import Final

from rich.text import Text
from sluice.services.backtest.result import BacktestResult
from sluice.services.messages.text import to_one_line
from sluice.services.messages.wrapping import wrap_text

from sluice_cli.explanation import show_explanation
from sluice_cli.options import Output
from sluice_cli.output import console, get_width, print_json

EXIT_CODES: Final = {"Safe": 0, "Harm": 2, "TradeOff": 2, "Inconclusive": 3}
_STYLES: Final = {"Safe": "bold green", "Harm": "bold red"}


def show_result(result: BacktestResult, output: Output) -> None:
    """Print what was tested and each gate. The verdict comes last, so that it stays in view."""
    if output is Output.JSON:
        print_json(result.to_dict())
        return
    facts = [f"{title}: {text}" for title, text in result.summarize().items()]
    gates = [
        f"{one.name}{'' if one.required else ' (guardrail)'}: {one.concern or one.verdict};"
        f" {one.message}"
        for one in result.gates
    ]
    for lines in filter(None, (facts, result.notes, gates)):
        print_wrapped("\n".join(map(to_one_line, lines)))
        console.line()
    show_explanation(result.why)
    print_verdict(result.message, result.verdict)
    print_wrapped(result.effect)


def print_verdict(message: str, verdict: str) -> None:
    """Print a sentence in the colour of its verdict."""
    print_wrapped(to_one_line(f"{message}."), _STYLES.get(verdict, "bold yellow"))


def print_wrapped(text: str, style: str = "") -> None:
    """Print text without markup, wrapped at spaces."""
    console.print(Text(wrap_text(text, get_width()), style), soft_wrap=True)
