"""The list of incidents, and one incident with its actions."""

from functools import partial
from http import HTTPStatus
from typing import Annotated, Final, Literal

from fastapi import APIRouter, Query, Response
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.messages.notices import Listener, listen
from sluice.services.monitor import incidents
from sluice.services.monitor.objects import StaleRequestError
from sluice.services.monitor.report import HELPERS
from sluice.services.monitor.view import is_down

from sluice_console.paging import select_page
from sluice_console.problems import RefusalError, describe_error
from sluice_console.rendering import build_link
from sluice_console.visit import CurrentVisit

router = APIRouter()
PAGE_SIZE: Final = 50
_PATH: Final = "/incidents/{namespace}/{name}"
_NOTICES: Final = {
    "Acknowledge": "You acknowledged the incident.",
    "Note": "Your note was added.",
    "Close": "The incident will be closed at the monitor's next check.",
}
_QUIET: Final = Listener(warn=lambda _: None)
"""The only warning is that Sluice is not running, which the page shows."""


@router.get("/incidents")
def list_incidents(
    visit: CurrentVisit,
    namespace: str = "",
    deployment: str = "",
    state: Literal["", "open", "closed"] = "",
    page: Annotated[int, Query(ge=1)] = 1,
) -> Response:
    """List the incidents that the user can see, open ones first."""
    if namespace:
        visit.require(incidents.LIST_INCIDENTS, namespace)
    found = incidents.search_incidents(visit.access, namespace, deployment.strip(), state)
    shown = select_page(found.rows, page, PAGE_SIZE)
    filters = {"namespace": namespace, "deployment": deployment, "state": state}
    return visit.render(
        "console/incidents.html",
        found=found,
        rows=shown.items,
        filters=filters,
        shown=shown,
        vary=partial(build_link, "incidents", **filters),
        target=visit.access.select(namespace or visit.access.namespaces[0]),
        **HELPERS,
    )


@router.get(_PATH)
def show_incident(visit: CurrentVisit, namespace: str, name: str) -> Response:
    """Show an incident with its evidence and timeline."""
    return _render(visit, namespace, name)


@router.post(_PATH)
def act(visit: CurrentVisit, namespace: str, name: str) -> Response:
    """Acknowledge or close an incident, or add a note."""
    target, form = visit.require(incidents.UPDATE_INCIDENTS, namespace, name), visit.form
    verb, reason = form.get("verb", ""), form.get("reason", "")
    if verb not in _NOTICES:
        raise RefusalError(HTTPStatus.BAD_REQUEST, f"Choose one of: {', '.join(_NOTICES)}.")
    try:
        with listen(_QUIET):
            incidents.record_action(
                target, name, verb, reason, "the field `Note or reason`", seen=form.get("seen", "")
            )
    except StaleRequestError as error:
        return _render(visit, namespace, name, HTTPStatus.CONFLICT, str(error))
    except KNOWN_ERRORS as error:
        return _render(visit, namespace, name, describe_error(error).status, format_message(error))
    return visit.redirect(build_link("incidents", namespace, name), "plain", _NOTICES[verb])


def _render(
    visit: CurrentVisit,
    namespace: str,
    name: str,
    status: HTTPStatus = HTTPStatus.OK,
    refusal: str = "",
) -> Response:
    target = visit.require(incidents.VIEW_INCIDENTS, namespace, name)
    with listen(_QUIET):
        incident = incidents.get_incident(target, name)
    return visit.render(
        "console/incident.html",
        status=status,
        refusal=refusal,
        namespace=namespace,
        name=name,
        target=target,
        incident=incident,
        verbs=incidents.list_verbs(incident),
        seen=incidents.format_seen(incident),
        is_down=is_down(target),
        has_earlier=incidents.has_earlier_model(target, incident.spec.deployment),
        denial=visit.access.find_denial(incidents.UPDATE_INCIDENTS, namespace, name),
        **HELPERS,
    )
