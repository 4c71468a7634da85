"""The rollout screen, the explanation of a decision, and the confirmation of an action."""

from dataclasses import asdict, replace
from datetime import MAXYEAR, MINYEAR, datetime
from functools import partial
from http import HTTPStatus
from typing import Annotated

from fastapi import APIRouter, Depends, Response
from sluice.services.installation.access import LIST_DEPLOYMENTS, VIEW_DEPLOYMENTS
from sluice.services.installation.target import Target
from sluice.services.overview.attention import Finding, Topic
from sluice.services.rollout_page.offers import (
    COMMANDS,
    MAX_REASON,
    Binding,
    InvalidReasonError,
    Offer,
    StaleActionError,
    find_offer,
    submit_offer,
)
from sluice.services.rollout_page.page import read_attempt, read_rollout_page
from sluice.services.rollout_page.record import explain_moment
from sluice.services.rollouts.actions import ActionResult
from sluice.services.rollouts.next_action import trace_failures
from sluice.services.rollouts.undos import show_outcome
from sluice_ui.formats import to_datetime

from sluice_console.problems import RefusalError
from sluice_console.rendering import build_link
from sluice_console.screens.approval import locate_sign_off
from sluice_console.visit import CurrentVisit, Tone, Visit

router = APIRouter(prefix="/deployments/{namespace}/{name}")


@router.get("")
def show_rollout(visit: CurrentVisit, namespace: str, name: str, attempt: int = 0) -> Response:
    """Show the current attempt, or an earlier one."""
    target = visit.require(VIEW_DEPLOYMENTS, namespace, name)
    page = read_rollout_page(target, name, attempt)
    is_failing = page.is_current and trace_failures(page.snapshot)
    if is_failing and not visit.access.find_denial(LIST_DEPLOYMENTS, namespace):
        found = visit.reads.read("online store", partial(_check_views, target, namespace, name))
        if isinstance(found, list):
            page = replace(page, alerts=[*found, *page.alerts])
    return visit.render(
        "console/rollout.html",
        namespace=namespace,
        name=name,
        target=target,
        page=page,
        show_outcome=show_outcome,
        sign_off=locate_sign_off(visit, namespace, name)
        if page.advice.button == "sign-off"
        else "",
        denial=visit.access.summarize_denials(
            (COMMANDS[one.key].rights for one in page.offers), namespace, name
        ),
        denials={one.key: _find_denial(visit, namespace, name, one.key) for one in page.offers},
        link_action=partial(_link_action, namespace, name),
    )


def _check_views(target: Target, namespace: str, name: str) -> list[Finding]:
    """Return the feature views that make a deployment's model server reject requests."""
    from sluice.services.features import overview  # noqa: PLC0415 - slow to import

    used = overview.find_used_views(target)
    rows = overview.list_view_rows(used, overview.read_copies(target, used)) if used.views else ()
    return [
        Finding(
            topic=Topic.DEGRADED,
            namespace=namespace,
            deployment=name,
            sentence=f"The feature view {view.name} is {view.state}, which makes requests fail.",
            detail=f"Run `{target.format_command('features', 'fill', view.name)}`.",
            since=None,
            key=f"view-{view.name}",
        )
        for row in rows
        if (view := row.view).state in {"stale", "missing"} and name in dict(row.users).values()
    ]


@router.get("/decision")
def show_decision(
    visit: CurrentVisit, namespace: str, name: str, attempt: int, at: datetime
) -> Response:
    """Replay and explain the decisions at one moment."""
    target = visit.require(VIEW_DEPLOYMENTS, namespace, name)
    if at.year in {MINYEAR, MAXYEAR}:  # the conversion to UTC could overflow
        raise RefusalError(HTTPStatus.BAD_REQUEST, "`at`: The year is out of range.")
    at = to_datetime(at)
    record = read_attempt(target, name, attempt)
    return visit.render(
        "console/rollout_decision.html",
        namespace=namespace,
        name=name,
        target=target,
        record=record,
        at=at,
        explanations=explain_moment(record, at),
    )


def _read_binding(
    key: str, revision: str, attempt: int | None = None, step: int | None = None
) -> Binding:
    if key not in COMMANDS:
        raise RefusalError(
            HTTPStatus.NOT_FOUND, f"There is no such action. Use one of {', '.join(COMMANDS)}."
        )
    return Binding(revision=revision, attempt=attempt, step=step)


Seen = Annotated[Binding, Depends(_read_binding)]


@router.get("/actions/{key}")
def confirm_action(
    visit: CurrentVisit, namespace: str, name: str, key: str, seen: Seen
) -> Response:
    """Show what an action will do."""
    return _render_confirmation(visit, namespace, name, key, seen, "")


@router.post("/actions/{key}")
def submit_action(visit: CurrentVisit, namespace: str, name: str, key: str, seen: Seen) -> Response:
    """Submit an action, unless the deployment has changed since the user saw it."""
    for right in (VIEW_DEPLOYMENTS, *COMMANDS[key].rights):
        target = visit.require(right, namespace, name)
    token, reason = visit.form.get("token", ""), visit.form.get("reason", "").strip()
    holds = tuple(visit.form["holds"].splitlines()) if "holds" in visit.form else None
    try:
        result = submit_offer(target, name, key, seen, token=token, reason=reason, holds=holds)
    except (StaleActionError, InvalidReasonError) as error:
        return _render_confirmation(visit, namespace, name, key, seen, error)
    return visit.redirect(build_link("deployments", namespace, name), *_describe_result(result))


def _render_confirmation(
    visit: Visit, namespace: str, name: str, key: str, seen: Binding, error: Exception | str
) -> Response:
    target, offer = visit.require(VIEW_DEPLOYMENTS, namespace, name), None
    status = HTTPStatus.BAD_REQUEST if error else HTTPStatus.OK
    try:
        offer = None if isinstance(error, StaleActionError) else find_offer(target, name, key, seen)
    except StaleActionError as stale:
        error = stale
    return visit.render(
        "console/rollout_action.html",
        status=status if offer else HTTPStatus.CONFLICT,
        namespace=namespace,
        name=name,
        target=target,
        offer=offer,
        error=str(error),
        token=visit.form.get("token", ""),
        reason=visit.form.get("reason", ""),
        max_reason=MAX_REASON,
        denial=_find_denial(visit, namespace, name, key),
        link_action=partial(_link_action, namespace, name),
    )


def _find_denial(visit: Visit, namespace: str, name: str, key: str) -> str:
    return visit.access.find_first_denial(COMMANDS[key].rights, namespace, name)


def _link_action(namespace: str, name: str, offer: Offer) -> str:
    return build_link("deployments", namespace, name, "actions", offer.key, **asdict(offer.binding))


def _describe_result(result: ActionResult) -> tuple[Tone, str]:
    repeated = f" {result.first_by} had already requested this." if result.first_by else ""
    warning = f" Note: {result.warning}." if result.warning else ""
    if result.state == "ignored":
        return "warn", f"Nothing was changed: {result.warning}.{repeated}"
    if result.state == "pending":
        return "warn", f"Requested {result.summary}.{warning}{repeated}"
    return "warn" if warning else "good", f"Done: {result.summary}.{warning}{repeated}"
