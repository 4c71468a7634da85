"""`sluice rollout plan`: explain a deployment file before it is applied."""

from rich.console import RenderableType
from rich.table import Table
from rich.text import Text
from sluice.services.policy.plan import Plan, format_strategy, list_notes, list_warnings

from sluice_cli.options import Output
from sluice_cli.output import TitledPanel, build_table, console, print_json


def show_plans(plans: list[Plan], output: Output) -> None:
    """Print the plan of each deployment in a file."""
    if output is Output.JSON:
        print_json(plans[0] if len(plans) == 1 else plans)
        return
    for one in plans:
        console.print(_render_plan(one))


def _render_plan(one: Plan) -> RenderableType:
    origin = format_strategy(one)
    quality = Text(one["quality"]["message"], style="" if one["quality"]["required"] else "yellow")
    notes = Text("\n".join(list_notes(one)))
    notes.highlight_words(list_warnings(one), "yellow")
    return TitledPanel(
        one["name"], Text(origin), _step_table(one), _gate_table(one), quality, notes
    )


def _step_table(one: Plan) -> Table:
    table = build_table("step", "", "weight", "mirror", "ends")
    for step in one["steps"]:
        mirror = f"{step['mirror']}%" if step["mirror"] else ""
        cells = (str(step["step"]), step["title"], f"{step['weight']}%", mirror, step["ends"])
        table.add_row(*cells)
    return table


def _gate_table(one: Plan) -> Table:
    table = build_table("gate", "role", "test", "alpha/safe", "required in step", "from")
    for gate in one["gates"]:
        table.add_row(
            gate["name"],
            gate["role"],
            f"{gate['metric']} {gate['comparison']} {gate['margin']:g}",
            f"{gate['alpha']:g}/{gate['alphaSafe']:g}",
            ", ".join(map(str, gate["awaitedIn"])) or "none",
            gate["from"],
        )
    return table
