"""The monitor's findings for a deployment, and its retraining."""

from http import HTTPStatus

from fastapi import APIRouter, Response
from sluice.services.installation.access import VIEW_DEPLOYMENTS
from sluice.services.installation.choice import choose_installation
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice.services.monitor import retraining
from sluice.services.monitor.objects import StaleRequestError
from sluice.services.monitor.report import HELPERS, collect_findings
from sluice.services.monitor.view import VIEW_MONITORS, is_down, read_views

from sluice_console.problems import Problem, describe_error
from sluice_console.rendering import build_link
from sluice_console.visit import CurrentVisit

router = APIRouter()
_PATH = "/deployments/{namespace}/{name}/monitor"


@router.get(_PATH)
def show_monitor(visit: CurrentVisit, namespace: str, name: str, column: str = "") -> Response:
    """Show the findings, with the bins of one input."""
    return _render(visit, namespace, name, column=column)


@router.post(_PATH)
def retrain(visit: CurrentVisit, namespace: str, name: str) -> Response:
    """Request a training run."""
    target, form = visit.require(retraining.RETRAIN, namespace), visit.form
    try:
        run = retraining.request_run(
            target, name, form.get("reason", ""), force="force" in form, seen=form.get("seen", "")
        )
    except StaleRequestError as error:
        return _render(visit, namespace, name, refusal=(HTTPStatus.CONFLICT, str(error)))
    except retraining.InvalidReasonError as error:
        refusal = (HTTPStatus.BAD_REQUEST, f"The reason is not valid: {error}.")
        return _render(visit, namespace, name, refusal=refusal)
    address, notice = (
        build_link("deployments", namespace, name, "monitor"),
        f"Requested {run.name}.",
    )
    if is_down(target):
        notice += f" It starts after `{target.format_command('up')}`."
    # An empty fragment replaces the form's, so that the browser shows the notice at the top.
    return visit.redirect(f"{address}#", "plain", notice)


def _render(
    visit: CurrentVisit,
    namespace: str,
    name: str,
    *,
    column: str = "",
    refusal: tuple[HTTPStatus, str] = (HTTPStatus.OK, ""),
) -> Response:
    visit.require(VIEW_DEPLOYMENTS, namespace, name)
    target = visit.require(VIEW_MONITORS, namespace, name)
    found = collect_findings(target, read_views(target, name)[0])
    runs: retraining.RunList | Problem
    try:
        runs = retraining.read_run_list(target, name)
    except KNOWN_ERRORS as error:
        runs = describe_error(error)
    return visit.render(
        "console/monitor.html",
        status=refusal[0],
        refusal=refusal[1],
        namespace=namespace,
        name=name,
        target=target,
        found=found,
        selected=found.select_column(column),
        retraining=runs,
        retraining_example=choose_installation(target).retraining_example,
        denial=visit.access.find_denial(retraining.RETRAIN, namespace),
        format_cause=retraining.format_cause,
        format_detail=retraining.format_detail,
        **HELPERS,
    )
