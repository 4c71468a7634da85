"""Shows and controls the rollouts of a local installation or a cluster."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from rich.live import Live
from rich.markup import escape
from rich.table import Table
from rich.text import Text
from sluice.services.action_result import (
    explain_ignored,
    find_undo_warning,
    format_effect,
    reject_repeated_undo,
)
from sluice.services.home import open_home
from sluice.services.rollouts import open_cluster, open_rollouts
from sluice.services.target import Target, format_hint
from sluice_core.api.rolloutaction import ActionState
from sluice_core.api.scalars import parse_duration
from sluice_core.errors import SpecError
from sluice_core.phase import DEGRADED, IDLE_PHASES
from sluice_core.types import Action, ActionVerb
from sluice_kube.errors import ClusterError, ExternalError, SluiceError
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of
from sluice_operator.controller.model_names import add_model_names
from sluice_operator.controller.restore import parse_status
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.laptop.home import Home
from sluice_operator.laptop.lock import lock_owner_pid
from sluice_operator.rollout.status import Status

from sluice_cli.commands.options import Output
from sluice_cli.output import console, err_console, print_json, print_line, print_warning
from sluice_cli.rollout_view import RolloutView, build_view, format_headline, render_rollout

if TYPE_CHECKING:
    pass

REFRESH_SECONDS, CLUSTER_REFRESH_SECONDS = 0.5, 2.0
STOPPED = "Stopped"
"""The phase shown for every deployment while the local installation is not running."""
PROMOTED, ROLLED_BACK, UNDECIDED = 0, 2, 3
"""The exit codes for a rollout with `--exit-code`. Exit code 1 means that the command failed."""
CARRIED_OUT, IGNORED = 0, 2
"""The exit codes for an action with `--exit-code`. A pending action gives `UNDECIDED`."""
ANSWER_SECONDS, ANSWER_POLL_SECONDS = 5.0, 0.1
"""How long a command waits for an action's result, which covers several controller passes."""


def request_action(
    target: Target, name: str, verb: str, reason: str, *, force: bool = False
) -> int:
    """Request an action, print its result, and return the exit code.

    Wait briefly for the result, so that an ignored action is not mistaken for a completed one.

    Raises:
        SpecError: The action repeats an undo, and `force` is not set.
    """

    def choose_revision(rollouts: Rollouts) -> str:
        # Read first: if stable changes before the check, the controller ignores the action.
        revision = rollouts.revision_for(name, ActionVerb(verb))
        if verb == ActionVerb.UNDO and not force:
            reject_repeated_undo(target, parse_status(rollouts.find(name)))
        return revision

    if target.is_cluster:
        cluster, rollouts = open_cluster(target)
        revision = choose_revision(rollouts)
        asked = rollouts.ask(name, ActionVerb(verb), revision, reason, cluster.whoami())
        return report_result(target, rollouts, name, asked)
    home = open_home(target.home)
    asked = home.ask(name, ActionVerb(verb), choose_revision(home.rollouts), reason)
    if lock_owner_pid(home) is None:
        return _report_pending(
            name, asked, "Sluice is not running; the action takes effect after `sluice up`"
        )
    return report_result(target, home.rollouts, name, asked)


def report_result(target: Target, rollouts: Rollouts, name: str, asked: Action) -> int:
    """Wait for an action's result, print it, and return the exit code."""
    deadline = time.monotonic() + ANSWER_SECONDS
    while time.monotonic() < deadline:
        try:
            result = rollouts.result_of(name, asked)
        except ClusterError as error:  # the user may lack read permission
            return _report_pending(
                name, asked, f"the action was requested, but its result cannot be read: {error}"
            )
        if result.state is ActionState.IGNORED:
            status = _read_status(rollouts, name, asked)
            why = explain_ignored(target, asked.verb, status, result.message)
            print_warning(f"ignored: {why}")
            return IGNORED
        if result.state is ActionState.DONE:
            subject = add_model_names(asked.revision, {asked.revision: result.model})
            status = _read_status(rollouts, name, asked)
            effect = format_effect(target, asked.verb, status)
            print_line(escape(f"done: {asked.verb} of {subject}{effect and f'; {effect}'}"))
            if warning := find_undo_warning(asked.verb, status):
                print_warning(warning)
            return CARRIED_OUT
        time.sleep(ANSWER_POLL_SECONDS)
    hint = format_hint(target, "rollout", "get", name)
    return _report_pending(
        name, asked, f"the controller has not processed the action yet; see {hint}"
    )


def _report_pending(name: str, asked: Action, why: str) -> int:
    print_line(f"requested {asked.verb} for {name}")
    print_warning(why)
    return UNDECIDED


def _read_status(rollouts: Rollouts, name: str, asked: Action) -> Status:
    """Return the status after an action, or an empty one if it is unreadable or not yet saved."""
    with suppress(SluiceError):
        status = parse_status(rollouts.find(name))
        if status.last_action >= asked.id:
            return status
    return Status(deployment=name)


def show_all(target: Target, output: Output) -> None:
    """Print one line per deployment."""
    rollouts = open_rollouts(target)
    views = [
        _observed_view(target, body) if "status" in body else _pending_view(body)
        for body in rollouts.cluster.list(MODEL_DEPLOYMENT, rollouts.namespace)
    ]
    if output is Output.JSON:
        print_json(views)
        return
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("name", "phase", "step", "weight", "stable", "candidate"):
        table.add_column(column)
    for view in views:
        step = view["step"]
        steps = f"{step['index'] + 1}/{step['total']} {step['title']}" if step else ""
        weight = f"{view['weight']}%" if view["candidate"] else ""
        revisions = (
            Text(add_model_names(view[role] or "", view["modelNames"]))
            for role in ("stable", "candidate")
        )
        table.add_row(view["name"], view["phase"], steps, weight, *revisions)
    if views:
        console.print(table)
    else:
        print_line(escape(f"no deployments in {rollouts.place}"))
    for view in views:
        if view["outage"]:
            console.print(Text(f"{view['name']}: outage: {view['outage']}", "red"), soft_wrap=True)


def _pending_view(body: Object) -> RolloutView:
    """Return the view of a deployment that has not been reconciled yet."""
    unknown = {"stable": None, "candidate": None, "step": None, "weight": 0, "outage": ""}
    return {"name": name_of(body), "phase": "Pending", "modelNames": {}, **unknown}


def show(target: Target, name: str, output: Output) -> int:
    """Print the status of a rollout, and return the code for `--exit-code`."""
    body = open_rollouts(target).find(name)
    view = _observed_view(target, body)
    if output is Output.JSON:
        print_json(view)
    else:
        console.print(render_rollout(view))
    return exit_code(body, view)


def follow(target: Target, name: str, timeout: str) -> int:
    """Show a rollout until it settles, and return the code for `--exit-code`.

    Raises:
        ExternalError: The timeout expired.
    """
    rollouts = open_rollouts(target)
    deadline = time.monotonic() + parse_duration(timeout).total_seconds() if timeout else None
    body = rollouts.find(name)
    view = _observed_view(target, body)
    with show_changes(view) as update:
        while not (is_over(view) and _is_up_to_date(body)):
            if deadline is not None and time.monotonic() > deadline:
                raise ExternalError(
                    f"{name}: timed out after {timeout}, still in phase {view['phase']}:"
                    f" {view['message']}",
                    code="RolloutTimeout",
                )
            time.sleep(CLUSTER_REFRESH_SECONDS if target.is_cluster else REFRESH_SECONDS)
            body = rollouts.find(name)
            view = _observed_view(target, body)
            update(view)
    return exit_code(body, view)


@contextmanager
def show_changes(first: RolloutView) -> Iterator[Callable[[RolloutView], None]]:
    """Show a live view on a terminal. Otherwise log each phase and step, then the final view."""
    if console.is_terminal:
        with Live(render_rollout(first), console=console) as live:
            yield lambda view: live.update(render_rollout(view))
        return
    last = first
    shown: tuple[str, int | None] | None = None

    def update(view: RolloutView) -> None:
        nonlocal last, shown
        last, where = view, (view["phase"], (view["step"] or {}).get("index"))
        if where != shown and not is_over(view):
            line = format_headline(view).plain.replace("\n", ": ")
            err_console.print(line, markup=False, soft_wrap=True)
        shown = where

    update(first)
    try:
        yield update
    finally:
        console.print(render_rollout(last))


def is_over(view: RolloutView) -> bool:
    """Return whether the rollout has settled. It has not while a model server is starting."""
    if view["phase"] == STOPPED or (view["phase"] == "Pending" and _lacks_version(view)):
        return True
    if _is_reconciling(view):  # an idle phase between two attempts is not an outcome
        return False
    if view["phase"] == DEGRADED:
        return view["stable"] in view["failed"] or view["stable"] in view.get("ready", ())
    return view["phase"] in {phase.value for phase in IDLE_PHASES}


def exit_code(body: Object, view: RolloutView) -> int:
    """Return the exit code for whether the desired model is promoted, rolled back or pending."""
    if not is_over(view) or not _is_up_to_date(body) or view["phase"] == STOPPED:
        return UNDECIDED
    if _lacks_version(view):
        return UNDECIDED
    return PROMOTED if view["phase"] == "Healthy" else ROLLED_BACK


def _is_reconciling(view: RolloutView) -> bool:
    return any(one["type"] == "Reconciling" and one["status"] for one in view.get("conditions", ()))


def _lacks_version(view: RolloutView) -> bool:
    return any(one["reason"] == "AliasUnresolved" for one in view["conditions"])


def _is_up_to_date(body: Object) -> bool:
    """Return whether the controller has observed the latest generation."""
    observed = (body.get("status") or {}).get("observedGeneration")
    return bool(observed == body["metadata"].get("generation"))


def _observed_view(target: Target, body: Object) -> RolloutView:
    """Return the view of a reconciled deployment.

    Raises:
        SpecError: The deployment has not been reconciled yet.
    """
    if "status" not in body:
        next_step = (
            f"run {format_hint(target, 'doctor')} to find out why"
            if target.is_cluster
            else "run `sluice up`"
        )
        raise SpecError(
            f"{name_of(body)}: the deployment was applied, but no controller has processed it yet;"
            f" {next_step}",
            code="NotReconciled",
        )
    view = build_view(body)
    return view if target.is_cluster else mark_if_stopped(view, Home(root=target.home))


def mark_if_stopped(view: RolloutView, home: Home) -> RolloutView:
    """Return the view, marked as stopped if the local installation is not running."""
    if lock_owner_pid(home) is not None:
        return view
    message = (
        "Sluice is not running, so no requests are served; run `sluice up` (last status:"
        f" {view['message']})"
    )
    return view | {
        "phase": STOPPED,
        "message": message,
        "ready": [],
        "observed": None,
        "outage": "",
    }


def read_view(home: Home, name: str) -> RolloutView:
    """Return the latest view of a local deployment.

    Raises:
        SpecError: The deployment does not exist or has not been reconciled yet.
    """
    return _observed_view(Target(home=home.root), home.rollouts.find(name))
