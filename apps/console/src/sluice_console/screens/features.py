"""The feature views and streams of a namespace."""

from functools import partial
from typing import Annotated, Final

from fastapi import APIRouter, Query, Response
from sluice.services.installation.access import LIST_DEPLOYMENTS
from sluice.services.monitor.incidents import LIST_INCIDENTS, search_incidents

from sluice_console.paging import select_page
from sluice_console.problems import Problem
from sluice_console.rendering import build_link
from sluice_console.visit import CurrentVisit

router = APIRouter()
PAGE_SIZE: Final = 50


@router.get("/features")
def show_features(
    visit: CurrentVisit, namespace: str = "", page: Annotated[int, Query(ge=1)] = 1
) -> Response:
    """Show the freshness of each view, and the lag of each stream."""
    from sluice.services.features import overview  # noqa: PLC0415 - slow to import

    namespace = namespace or visit.access.namespaces[0]
    target = visit.require(LIST_DEPLOYMENTS, namespace)
    inventory = visit.reads.read("model registry", lambda: overview.find_used_views(target))
    used = overview.Inventory() if isinstance(inventory, Problem) else inventory
    copies = visit.reads.read("online store", lambda: overview.read_copies(target, used))
    views = overview.list_view_rows(used, None if isinstance(copies, Problem) else copies)
    streams = overview.list_streams(visit.access, namespace)
    incidents = []
    if not visit.access.find_denial(LIST_INCIDENTS, namespace):
        incidents = [one for _, one in search_incidents(visit.access, namespace, "", "open").rows]
    shown = select_page(range(max(len(views), len(streams))), page, PAGE_SIZE)
    return visit.render(
        "console/features.html",
        namespace=namespace,
        target=target,
        inventory=inventory,
        gaps=used.gaps,
        copies=copies,
        views=views,
        incidents=incidents,
        streams=streams,
        first=(shown.number - 1) * PAGE_SIZE,
        last=shown.number * PAGE_SIZE,
        shown=shown,
        vary=partial(build_link, "features", namespace=namespace),
    )
