"""Rollouts of a home or of a cluster, as commands show and steer them."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from rich.live import Live
from rich.table import Table
from rich.text import Text
from sluice_kube.errors import ClusterError, ExternalError
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of
from sluice_operator.api.rolloutaction import ActionState
from sluice_operator.api.scalars import parse_duration
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.controller.status import DEGRADED
from sluice_operator.errors import SpecError
from sluice_operator.laptop.home import Home
from sluice_operator.laptop.lock import lock_owner_pid
from sluice_operator.rollout.status import IDLE_PHASES
from sluice_operator.types import Action, ActionVerb

from sluice_cli.commands.options import Output, Target
from sluice_cli.home import open_home
from sluice_cli.output import console, err_console, print_json, print_line, print_warning
from sluice_cli.rollout_view import RolloutView, build_view, format_headline, render_rollout

if TYPE_CHECKING:
    from sluice_kube.client import KubernetesClient

REFRESH_SECONDS, CLUSTER_REFRESH_SECONDS = 0.5, 2.0
STOPPED = "Stopped"
"""Shown as the phase of everything while nothing is up."""
PROMOTED, ROLLED_BACK, UNDECIDED = 0, 2, 3
"""What `--exit-code` makes of a rollout; 1 is an error of the command."""
CARRIED_OUT, IGNORED = 0, 2
"""What `--exit-code` makes of a request; `UNDECIDED` while it has no answer."""
PROMOTE_ADVICE = (
    ". `promote` approves a step that waits for a person; `skip` ends any other step,"
    " `promote --full` all of them"
)
ANSWER_SECONDS, ANSWER_POLL_SECONDS = 5.0, 0.1
"""How long a command waits for the answer to a request: several passes of the controller."""


def log_in(target: Target) -> tuple["KubernetesClient", str]:
    """The cluster that is meant, with the rights of whoever asks, and the namespace.

    Raises:
        LoginError: There is no way to log in.
    """
    from sluice_kube.client import KubernetesClient  # noqa: PLC0415 - slow to import
    from sluice_kube.login import default_namespace, login  # noqa: PLC0415 - slow to import

    kubeconfig, context = target.kubeconfig, target.context
    namespace = target.namespace or default_namespace(kubeconfig, context)
    return KubernetesClient(login(kubeconfig, context)), namespace


def open_rollouts(target: Target) -> Rollouts:
    """Those that the command line means."""
    if not target.is_cluster:
        return open_home(target.home).rollouts
    cluster, namespace = log_in(target)
    return Rollouts(cluster=cluster, namespace=namespace)


def request_action(target: Target, name: str, verb: str, reason: str) -> int:
    """Ask the controller for something, and say about which revision; what `--exit-code` says.

    What it answers soon is waited for, so that nobody takes a request that was ignored for done.
    """
    if target.is_cluster:
        cluster, namespace = log_in(target)
        rollouts = Rollouts(cluster=cluster, namespace=namespace)
        revision = rollouts.revision_for(name, ActionVerb(verb))
        asked = rollouts.ask(name, ActionVerb(verb), revision, reason, cluster.whoami())
    else:
        home = open_home(target.home)
        rollouts = home.rollouts
        revision = rollouts.revision_for(name, ActionVerb(verb))
        asked = home.ask(name, ActionVerb(verb), revision, reason)
    print_line(f"{verb} of {revision} asked")
    if not target.is_cluster and lock_owner_pid(home) is None:
        print_warning("nothing is up: `sluice up` carries it out")
        return UNDECIDED
    return report_result(rollouts, name, asked)


def report_result(rollouts: Rollouts, name: str, asked: Action) -> int:
    """Say why a request was ignored, if it was; what `--exit-code` says."""
    deadline = time.monotonic() + ANSWER_SECONDS
    while time.monotonic() < deadline:
        try:
            result = rollouts.result_of(name, asked)
        except ClusterError as refused:  # who may ask need not have the right to read
            print_warning(f"asked, but what became of it cannot be read: {refused}")
            return UNDECIDED
        if result.state is ActionState.IGNORED:
            advice = PROMOTE_ADVICE if asked.verb is ActionVerb.PROMOTE else ""
            print_warning(f"ignored: {result.message}{advice}")
            return IGNORED
        if result.state is ActionState.DONE:
            return CARRIED_OUT
        time.sleep(ANSWER_POLL_SECONDS)
    print_warning(f"no answer from the controller yet; see `sluice rollout get {name}`")
    return UNDECIDED


def show_all(target: Target, output: Output) -> None:
    """One line for each deployment."""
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
        weight = f"{view['weight']} %" if view["candidate"] else ""
        revisions = (view["stable"] or "", view["candidate"] or "")
        table.add_row(view["name"], view["phase"], steps, weight, *revisions)
    console.print(table if views else "there is no deployment")
    for view in views:
        if view["outage"]:
            console.print(Text(f"{view['name']}: outage: {view['outage']}", "red"), soft_wrap=True)


def _pending_view(body: Object) -> RolloutView:
    """One that no controller has looked at yet."""
    unknown = {"stable": None, "candidate": None, "step": None, "weight": 0, "outage": ""}
    return {"name": name_of(body), "phase": "Pending", **unknown}


def show(target: Target, name: str, output: Output) -> int:
    """Where a rollout stands; what `--exit-code` says of it."""
    body = open_rollouts(target).find(name)
    view = _observed_view(target, body)
    if output is Output.JSON:
        print_json(view)
    else:
        console.print(render_rollout(view))
    return exit_code(body, view)


def follow(target: Target, name: str, timeout: str) -> int:
    """Show a rollout until it rests; what `--exit-code` says of it then.

    Raises:
        ExternalError: It did not rest in time.
    """
    rollouts = open_rollouts(target)
    deadline = time.monotonic() + parse_duration(timeout).total_seconds() if timeout else None
    body = rollouts.find(name)
    view = _observed_view(target, body)
    with show_changes(view) as update:
        while not (is_over(view) and _is_up_to_date(body)):
            if deadline is not None and time.monotonic() > deadline:
                raise ExternalError(
                    f"{name}: still {view['phase']} after {timeout}: {view['message']}",
                    code="RolloutTimeout",
                )
            time.sleep(CLUSTER_REFRESH_SECONDS if target.is_cluster else REFRESH_SECONDS)
            body = rollouts.find(name)
            view = _observed_view(target, body)
            update(view)
    return exit_code(body, view)


@contextmanager
def show_changes(first: RolloutView) -> Iterator[Callable[[RolloutView], None]]:
    """A view that is drawn anew; for a log, a line for each phase and step, and the last view."""
    if console.is_terminal:
        with Live(render_rollout(first), console=console) as live:
            yield lambda view: live.update(render_rollout(view))
        return
    last = first
    told: tuple[str, int | None] | None = None

    def update(view: RolloutView) -> None:
        nonlocal last, told
        last, where = view, (view["phase"], (view["step"] or {}).get("index"))
        if where != told and not is_over(view):
            line = format_headline(view).plain.replace("\n", ": ")
            err_console.print(line, markup=False, soft_wrap=True)
        told = where

    update(first)
    try:
        yield update
    finally:
        console.print(render_rollout(last))


def is_over(view: RolloutView) -> bool:
    """Whether watching on would show nothing new; a model server that starts is waited for."""
    if view["phase"] == DEGRADED:
        return view["stable"] in view["failed"] or view["stable"] in view.get("ready", ())
    if view["phase"] == "Pending":
        return _lacks_version(view)
    return view["phase"] in {STOPPED, *(phase.value for phase in IDLE_PHASES)}


def exit_code(body: Object, view: RolloutView) -> int:
    """Whether the model that is wanted now answers everything, was taken back, or neither yet."""
    if not is_over(view) or not _is_up_to_date(body) or view["phase"] == STOPPED:
        return UNDECIDED
    if _lacks_version(view):
        return UNDECIDED
    return PROMOTED if view["phase"] == "Healthy" else ROLLED_BACK


def _lacks_version(view: RolloutView) -> bool:
    return any(one["reason"] == "AliasUnresolved" for one in view["conditions"])


def _is_up_to_date(body: Object) -> bool:
    """Whether the controller has seen the newest edit."""
    observed = (body.get("status") or {}).get("observedGeneration")
    return bool(observed == body["metadata"].get("generation"))


def _observed_view(target: Target, body: Object) -> RolloutView:
    """The view of a deployment that a controller has looked at.

    Raises:
        SpecError: None has.
    """
    if "status" not in body:
        next_step = "`sluice doctor` says why" if target.is_cluster else "run `sluice up`"
        raise SpecError(
            f"{name_of(body)}: applied, but no controller has looked at it; {next_step}",
            code="NotReconciled",
        )
    view = build_view(body)
    return view if target.is_cluster else mark_if_stopped(view, Home(root=target.home))


def mark_if_stopped(view: RolloutView, home: Home) -> RolloutView:
    """The view, as far as it still holds: nothing answers while nothing is up."""
    if lock_owner_pid(home) is not None:
        return view
    message = f"nothing is up, so nothing answers; run `sluice up` (before: {view['message']})"
    return view | {
        "phase": STOPPED,
        "message": message,
        "ready": [],
        "observed": None,
        "outage": "",
    }


def read_view(home: Home, name: str) -> RolloutView:
    """What the controller of a home saw and decided last.

    Raises:
        SpecError: No such deployment, or the controller has not looked at it yet.
    """
    return _observed_view(Target(home=home.root), home.rollouts.find(name))
