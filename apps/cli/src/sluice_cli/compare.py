"""Prints the result of a comparison."""

from sluice.services.compare.result import (
    ComparisonResult,
    list_remarks,
    tabulate_gates,
    tabulate_metrics,
)
from sluice.services.messages.text import to_one_line

from sluice_cli.backtest import print_verdict, print_wrapped
from sluice_cli.explanation import show_explanation
from sluice_cli.options import Output
from sluice_cli.output import align_columns, print_json, print_text


def show_comparison(result: ComparisonResult, output: Output) -> None:
    """Print the metrics and each gate. The verdict comes last, so that it stays in view."""
    if output is Output.JSON:
        print_json(result.to_dict())
        return
    for rows in (tabulate_metrics(result.metrics), tabulate_gates(result)):
        print_text("\n".join(align_columns(rows)) + "\n")
    for remark in (*list_remarks(result), *result.notes):
        print_wrapped(to_one_line(remark))
    show_explanation(result.why)
    print_verdict(f"{result.verdict}: {result.message}", result.verdict)
