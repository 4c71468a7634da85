"""Shows approval requests, and records a decision after the user has confirmed it."""

import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

import typer
from rich.console import RenderableType
from rich.table import Table
from rich.text import Text
from sluice.services.approvals.comparison import describe_differences, list_group_losses
from sluice.services.approvals.decisions import Intent, check_digests, check_intent, record_decision
from sluice.services.approvals.requests import list_requests, read_request
from sluice.services.approvals.results import ApprovalRequest, DecisionResult, format_time
from sluice.services.approvals.sheet import Sheet
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice.services.messages.text import to_one_line
from sluice.services.messages.wrapping import wrap_text
from sluice.services.rollouts.next_action import NextAction

from sluice_cli.options import Output
from sluice_cli.output import (
    TitledPanel,
    console,
    err_console,
    get_width,
    print_json,
    print_text,
    print_warning,
    render_table,
)
from sluice_cli.rollout_view import format_action


class Selection(NamedTuple):
    """The options that select a model, and confirm a decision about it."""

    name: str
    stable: bool
    digest: str
    policy_digest: str
    yes: bool


def show_waiting(target: Target, output: Output) -> None:
    """Print each model that has unmet conditions."""
    requests = list_requests(target)
    if output is Output.JSON:
        print_json([one.to_dict() for one in requests])
        return
    if not requests:
        print_text("no model is waiting for approval")
    for one in requests:
        waived = f", overridden until {format_time(one.override.expires)}" if one.override else ""
        model = one.name_subject(one.summarize()["model"])
        model += f", class {one.risk_class}" if one.risk_class else ""
        print_text(f"{one.deployment}: {model}{waived}")
        if one.harm:
            print_text(f"  Proven harmful in attempt {one.harm.attempt}. {one.harm.summary}")
        for unmet in one.unmet:
            print_text(f"  {unmet.name}: {to_one_line(unmet.message)}")
        command = target.format_command("approvals", one.deployment, *_select_stable(one))
        print_text(f"  to see the evidence, run `{command}`")


def show_request(target: Target, name: str, output: Output, *, stable: bool) -> None:
    """Print one model's evidence and conditions, and the command that decides on exactly it."""
    request = read_request(target, name, DEFAULT_WORKSPACE, stable=stable)
    if output is Output.JSON:
        print_json(request.to_dict())
        return
    console.print(_render_request(request))
    sheet = Sheet(target, name, stable=stable)
    sheet.request = request  # with its backtest
    for model in sheet.list_unattached() if sheet.stable else ():
        with suppress(*KNOWN_ERRORS):  # the notes report a missing evaluation
            sheet.load(model)
    for text, style in _list_conclusions(request, sheet):
        if text:
            console.print(Text(wrap_text(to_one_line(text), get_width()), style), soft_wrap=True)
    if action := _choose_action(request, sheet):
        advice = format_action(target, action, get_width())
        console.print(Text(f"\n{advice}", "bold"), soft_wrap=True)


def _list_conclusions(request: ApprovalRequest, sheet: Sheet) -> Iterator[tuple[str, str]]:
    """Yield texts with their styles. They follow the evidence, so that they stay on the screen."""
    tone, headline = sheet.conclude()
    yield headline, "bold red" if tone == "bad" else "bold"
    if request.harm:
        yield f"{request.harm.summary} {sheet.rejection_advice}", ""
    yield sheet.serving, ""
    if not request.harm:
        yield describe_differences(request, sheet.evaluations[0]), ""
        yield from ((one, "yellow") for one in list_group_losses(*sheet.evaluations))


def _choose_action(request: ApprovalRequest, sheet: Sheet) -> NextAction | None:
    name = request.deployment
    if due := sheet.due_choices:
        text = "reject it to block its release" if request.harm else "if you agree, approve it"
        others = " or ".join(f"`--role {one.role}`" for one in due[1:])
        text += f" (in another role, use {others})" if others else ""
        return NextAction(text, due[0].list_words(request))
    if request.harm and request.harm.attempt:
        attempt = str(request.harm.attempt)
        return NextAction("see the evidence", ("rollout", "explain", name, "--attempt", attempt))
    if request.trade_offs and not request.unmet:
        return NextAction("accept the trade-off", ("rollout", "accept", name))
    return None


def _select_stable(request: ApprovalRequest) -> tuple[str, ...]:
    return ("--stable",) if request.is_stable else ()


def decide(target: Target, selection: Selection, intent: Intent, output: Output) -> None:
    """Show a request, ask for confirmation, and record the decision about what was shown."""
    is_approval = intent.decision == "Approve"
    request = read_request(
        target, selection.name, DEFAULT_WORKSPACE, stable=selection.stable, attach=is_approval
    )
    check_digests(request, selection.digest, selection.policy_digest)
    check_intent(target, request, intent)
    (err_console if output is Output.JSON else console).print(_render_request(request))
    if not (selection.yes or (selection.digest and selection.policy_digest)):
        _confirm(request, intent)
    result = record_decision(target, request, intent)
    if output is Output.JSON:
        print_json(result.to_dict())
    else:
        _print_result(request, result)
        if request.trade_offs and result.counted and not result.unmet:
            command = target.format_command("rollout", "accept", request.deployment)
            print_text(f"to continue: {command}")


def _confirm(request: ApprovalRequest, intent: Intent) -> None:
    if not sys.stdin.isatty():
        raise typer.BadParameter(
            "nothing was recorded, because there is no terminal to confirm on; pass --digest and"
            " --policy-digest as shown above, or --yes"
        )
    role = f", role {intent.role}" if intent.role else ""
    question = f"{intent.decision} {request.name_subject(request.model.uri)} as {intent.by}{role}?"
    err_console.print(question, markup=False, soft_wrap=True, end="")
    typer.confirm("", abort=True, err=True)


def _print_result(request: ApprovalRequest, result: DecisionResult) -> None:
    one, subject = result.decision, request.name_subject(request.model.uri)
    role = f" as {one.role}" if one.role else ""
    until = f" until {format_time(one.expires)}" if one.expires else ""
    print_text(f"recorded: {one.decision} of {subject} by {one.by}{role}{until} ({one.name})")
    if result.counted is None and request.policy:
        print_warning("Sluice is not running; the decision takes effect after `sluice up`")
    if result.counted is False:
        print_warning("the status does not count this decision, or not yet")
    title = "waived" if result.counted and one.decision == "Override" else "unmet"
    for unmet in result.unmet:
        print_text(f"{title}: {unmet.name}: {to_one_line(unmet.message)}")
    if result.counted and not result.unmet and one.decision == "Approve":
        print_text("all conditions are met")


def _render_request(request: ApprovalRequest) -> RenderableType:
    parts = (part for section in _list_sections(request) for part in (section, Text()))
    return TitledPanel(request.deployment, *list(parts)[:-1])


def _list_sections(request: ApprovalRequest) -> Iterator[RenderableType]:
    yield _render_pairs(request.summarize())
    head, *rows = request.compare()
    if rows:
        yield render_table(head, rows)
    if notes := [to_one_line(note) for note in request.list_notes()]:
        yield Text("\n".join(notes), style="yellow")
    yield render_table(("rollout policy", ""), request.rollout_policy.items())
    conditions = ((one.name, "yes" if one.met else "NO", one.message) for one in request.conditions)
    if request.conditions:
        yield render_table(("condition", "met", "details"), conditions)
    head, *rows = request.list_decisions()
    if rows:
        yield render_table(head, rows)


def _render_pairs(fields: dict[str, str]) -> Table:
    table = render_table(("", ""), fields.items())
    table.show_header = False
    return table
