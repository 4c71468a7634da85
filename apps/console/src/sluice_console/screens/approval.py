"""The approval screen, and the form that records a decision."""

from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import Final, Literal

from fastapi import APIRouter, Response
from sluice.services.approvals import comparison
from sluice.services.approvals.decisions import (
    check_digests,
    is_recorded,
    parse_intent,
    record_decision,
)
from sluice.services.approvals.evidence import describe_backtests
from sluice.services.approvals.sheet import (
    VIEW_APPROVALS,
    Choice,
    Sheet,
    describe_result,
    name_condition,
)
from sluice.services.installation.access import VIEW_DEPLOYMENTS
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS

from sluice_console.problems import Problem, RefusalError, describe_error, try_backend
from sluice_console.rendering import build_link
from sluice_console.visit import CurrentVisit, Visit

router = APIRouter(prefix="/deployments/{namespace}/{name}/approval")
Selection = Literal["", "stable"]
Verb = Literal["approve", "reject", "revoke", "override"]
Role = Literal["", "owner", "validator", "tester"]
_STALE_CODES: Final = frozenset({"RequestChanged", "NotReconciled"})


@router.get("")
def show_approval(
    visit: CurrentVisit, namespace: str, name: str, model: Selection = ""
) -> Response:
    """Show a model's conditions, its evidence beside the stable model, and the decisions."""
    target = _require_view(visit, namespace, name)
    sheet = Sheet(target, name, stable=bool(model))
    results = [
        try_backend("model registry", partial(sheet.load, m)) for m in sheet.list_unattached()
    ]
    results.append(_add_backtest(visit, target, sheet))

    def find_denial(choice: Choice) -> str:
        return visit.access.find_first_denial(choice.rights, namespace, name)

    return visit.render(
        "console/approval.html",
        namespace=namespace,
        name=name,
        target=target,
        sheet=sheet,
        problems=list(dict.fromkeys(one for one in results if isinstance(one, Problem))),
        comparison=comparison,
        name_condition=name_condition,
        find_denial=find_denial,
        main=next((one for one in sheet.due_choices if not find_denial(one)), None),
        locate=partial(_locate_form, sheet),
    )


@router.api_route("/{verb}", methods=["GET", "POST"])
def decide(
    visit: CurrentVisit,
    namespace: str,
    name: str,
    verb: Verb,
    digest: str,
    policy_digest: str,
    role: Role = "",
    model: Selection = "",
) -> Response:
    """Show the form for a decision about exactly the two digests, or record the decision."""
    target, choice = _require_view(visit, namespace, name), Choice(verb.title(), role)
    for right in choice.rights:
        visit.require(right, namespace, name)
    sheet, problem = Sheet(target, name, stable=bool(model)), None
    back = build_link("deployments", namespace, name, "approval", model=model)
    try:
        # An empty digest would match any.
        check_digests(sheet.request, digest or "none", policy_digest or "none")
        if visit.request.method == "POST":
            return _record(visit, target, sheet, choice, back)
        _check_possible(sheet, choice)
    except KNOWN_ERRORS as error:
        problem = describe_error(error)
        if problem.code in _STALE_CODES:
            raise RefusalError(HTTPStatus.CONFLICT, problem.message) from error
    _add_backtest(visit, target, sheet)  # the approval screen reports a problem
    decisions = sheet.request.decisions
    return visit.render(
        "console/decision.html",
        status=problem.status if problem else HTTPStatus.OK,
        namespace=namespace,
        name=name,
        sheet=sheet,
        choice=choice,
        seen=visit.form.get("seen", decisions[-1].name if decisions else ""),
        problem=problem,
        action=_locate_form(sheet, choice),
        back=back,
        command=target.format_command(*choice.list_words(sheet.request)),
        name_condition=name_condition,
    )


def locate_sign_off(visit: Visit, namespace: str, name: str) -> str:
    """Return the tester's form, or else the approval screen, which shows what prevents it."""
    choice = Choice("Approve", "tester")
    with suppress(RefusalError, *KNOWN_ERRORS):
        sheet = Sheet(_require_view(visit, namespace, name), name, stable=False)
        denial = visit.access.find_first_denial(choice.rights, namespace, name)
        if choice in sheet.due_choices and not denial:
            return _locate_form(sheet, choice)
    return build_link("deployments", namespace, name, "approval")


def _add_backtest(visit: Visit, target: Target, sheet: Sheet) -> Problem | None:
    found = visit.reads.read("ledger", partial(describe_backtests, target, sheet.request))
    if isinstance(found, Problem):
        return found
    sheet.request = found.add_to(sheet.request)
    return None


def _require_view(visit: Visit, namespace: str, name: str) -> Target:
    target = visit.require(VIEW_DEPLOYMENTS, namespace, name)
    for right in VIEW_APPROVALS:
        visit.require(right, namespace)
    return target


def _locate_form(sheet: Sheet, choice: Choice) -> str:
    request = sheet.request
    return build_link(
        *("deployments", request.namespace, request.deployment, "approval"),
        choice.decision.lower(),
        role=choice.role,
        model="stable" if request.is_stable else "",
        digest=request.digest,
        policy_digest=request.policy_digest,
    )


def _check_possible(sheet: Sheet, choice: Choice) -> None:
    if choice not in sheet.choices:
        message = f"This decision is not possible now. {sheet.conclude()[1]}"
        raise RefusalError(HTTPStatus.CONFLICT, message)


def _record(visit: Visit, target: Target, sheet: Sheet, choice: Choice, back: str) -> Response:
    form, request = visit.form, sheet.request
    intent = parse_intent(
        target,
        choice.decision,
        role=choice.role or None,
        reason=form.get("reason", ""),
        expires=form.get("expires", "").strip() or None,
        by=None if target.traits.authenticates_users else form.get("by"),
        after=form.get("seen", ""),
    )
    if is_recorded(request, intent):
        return visit.redirect(back, "plain", "This decision was already recorded.")
    _check_possible(sheet, choice)
    if choice.decision == "Approve" and sheet.model in sheet.list_unattached():
        try_backend("model registry", partial(sheet.load, sheet.model))
        sheet.attach()
    has_effect, notice = describe_result(request, record_decision(target, request, intent))
    return visit.redirect(back, "good" if has_effect else "warn", notice)
