"""The overview of all deployments."""

from fastapi import APIRouter, Response
from sluice.services.access import VIEW_DEPLOYMENTS
from sluice.services.rollouts import build_current_view

from sluice_console.visit import CurrentVisit

router = APIRouter()


@router.get("/")
def show_overview(visit: CurrentVisit) -> Response:
    """List the deployments that the user can see."""
    rows = []
    for body in visit.access.list_objects(VIEW_DEPLOYMENTS.kind):
        namespace = body["metadata"]["namespace"]
        rows.append((namespace, build_current_view(visit.access.select(namespace), body)))
    return visit.render("console/overview.html", rows=rows)
