"""The overview: what needs a person, and all deployments."""

from collections import Counter
from functools import partial
from typing import Final

from fastapi import APIRouter, Response
from sluice.services.demo.run import is_demo_running
from sluice.services.installation.access import LIST_DEPLOYMENTS, MIN_OBJECTS
from sluice.services.overview.attention import Finding
from sluice.services.overview.listing import read_overview

from sluice_console.paging import select_page
from sluice_console.rendering import build_link
from sluice_console.visit import CurrentVisit

router = APIRouter()
FINDINGS_PER_PAGE: Final = 25
ROWS_PER_PAGE: Final = 50


@router.get("/")
def show_overview(
    visit: CurrentVisit,
    namespace: str = "",
    q: str = "",
    phase: str = "",
    risk: str = "",
    page: int = 1,
    topic: str = "",
    needs: int = 1,
) -> Response:
    """Show what needs a person, and the deployments that the user can see."""
    namespace = namespace.strip()
    if namespace:
        visit.require(LIST_DEPLOYMENTS, namespace)
    overview = read_overview(visit.access, namespace)
    rows = [
        row
        for row in overview.rows
        if row.matches(q) and phase in {"", row.phase} and risk in {"", row.risk_class}
    ]
    findings = [one for one in overview.findings if topic in {"", one.topic.name.lower()}]
    namespaces = list(dict.fromkeys(row.namespace for row in overview.rows))
    target = visit.access.select(namespace or (namespaces or visit.access.namespaces)[0])
    pages = {"page": page if page > 1 else None, "needs": needs if needs > 1 else None}
    query = {"namespace": namespace, "q": q, "phase": phase, "risk": risk, "topic": topic}
    return visit.render(
        "console/overview.html",
        overview=overview,
        is_long=len(overview.rows) >= MIN_OBJECTS,
        rows=select_page(rows, page, ROWS_PER_PAGE),
        findings=select_page(findings, needs, FINDINGS_PER_PAGE),
        topics=Counter(one.topic for one in overview.findings),
        harmed={
            (one.namespace, one.deployment) for one in overview.findings if one.topic.tone == "bad"
        },
        query=query,
        vary=partial(build_link, **query, **pages),
        locate=_locate,
        namespaces=namespaces,
        target=target,
        is_demo=not overview.rows
        and target.traits.reads_local_files
        and is_demo_running(target.home),
    )


def _locate(finding: Finding) -> str:
    deployment = "deployments", finding.namespace, finding.deployment
    match finding.screen:
        case "incident":
            return build_link("incidents", finding.namespace, finding.key)
        case "approval" | "monitor":
            return build_link(*deployment, finding.screen)
        case "stable approval":
            return build_link(*deployment, "approval", model="stable")
        case _:
            return build_link(*deployment)
