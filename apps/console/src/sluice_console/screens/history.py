"""The history of a deployment, and the download of its dossier."""

import math
from collections.abc import Mapping, Sequence
from datetime import UTC
from functools import partial
from typing import Annotated, Final

from fastapi import APIRouter, Query, Response
from sluice.services.audit_trail.browsing import READ_AUDIT_LOG, archive_dossier, confine
from sluice.services.audit_trail.releases import (
    Version,
    VersionMetrics,
    add_logged_past,
    find_logged_metrics,
    list_metric_names,
    list_versions,
    read_registry_metrics,
    read_releases,
)
from sluice.services.audit_trail.wording import Wording
from sluice.services.installation.access import VIEW_DEPLOYMENTS
from sluice.services.messages.notices import Listener, listen
from sluice.services.rollouts.status import open_rollouts
from sluice_ui.charts import Chart, Line

from sluice_console.problems import Problem, try_backend
from sluice_console.rendering import build_link
from sluice_console.visit import CurrentVisit

router = APIRouter()
ROWS: Final = 10
MAX_ROWS: Final = 1000
_TICKS: Final = 4


@router.get("/deployments/{namespace}/{name}/history")
def show_history(
    visit: CurrentVisit,
    namespace: str,
    name: str,
    metric: str = "",
    rows: Annotated[int, Query(ge=1, le=MAX_ROWS)] = ROWS,
) -> Response:
    """Show what served when, each attempt, a metric by version, and who did what."""
    target = visit.require(VIEW_DEPLOYMENTS, namespace, name)
    denial, warnings = visit.access.find_denial(READ_AUDIT_LOG, namespace, name), list[str]()
    with listen(Listener(warn=warnings.append)):
        releases = read_releases(target, name)
        add_past = partial(add_logged_past, releases, confine(target))
        logged = releases if denial else visit.reads.read("ledger", add_past)
        releases = releases if isinstance(logged, Problem) else logged
        versions, metrics = list_versions(releases), find_logged_metrics(releases)
        missing = [one for one in versions if one not in metrics]
        read_metrics = partial(read_registry_metrics, target, missing)
        registered = visit.reads.read("model registry", read_metrics)
    metrics |= {} if isinstance(registered, Problem) else registered
    names = list_metric_names(metrics.values())
    shown = metric or next(iter(names), "")
    return visit.render(
        "console/history.html",
        namespace=namespace,
        name=name,
        target=target,
        releases=releases,
        logged=logged,
        registered=registered,
        denial=denial,
        warnings=warnings,
        gaps=list(map(Wording(UTC).format_gap, releases.gaps)),
        metrics=metrics,
        names=names,
        metric=shown,
        chart=_draw(shown, versions, metrics),
        rows=rows,
        max_rows=MAX_ROWS,
    )


@router.post("/deployments/{namespace}/{name}/history/dossier")
def download_dossier(visit: CurrentVisit, namespace: str, name: str) -> Response:
    """Export the dossier as a ZIP file. This is a POST, because an export signs the log."""
    target = visit.require(READ_AUDIT_LOG, namespace, name)
    open_rollouts(target).find(name)
    with listen(Listener(warn=lambda _: None)):  # the dossier marks what it lacks
        content = try_backend("ledger", partial(archive_dossier, confine(target), name))
    if isinstance(content, Problem):
        address = build_link("deployments", namespace, name, "history")
        return visit.redirect(address, "bad", f"The dossier was not exported: {content.message}")
    headers = {"content-disposition": f'attachment; filename="{name}-dossier.zip"'}
    return Response(content, media_type="application/zip", headers=headers)


def _draw(
    metric: str, versions: Sequence[Version], metrics: Mapping[Version, VersionMetrics]
) -> Chart:
    labels: dict[float, str] = {place: one.name for place, one in enumerate(versions)}
    values = (metrics[one].values.get(metric) if one in metrics else None for one in versions)
    return Chart(
        title=f"{metric} on each version's own hold-out",
        lines=[Line(label=metric, points=list(enumerate(values)), colour="stable", has_dots=True)],
        format_x=lambda place: labels.get(place, ""),
        x_label="Model version",
        x_step=math.ceil(len(versions) / _TICKS) or 1,
    )
