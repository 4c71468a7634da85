"""Shows the findings once, or whenever they change."""

import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from sluice.services.cluster.presence import warn_if_not_installed
from sluice.services.rollouts import open_rollouts
from sluice.services.target import Target
from sluice_kube.errors import ClusterError, UnavailableError
from sluice_operator.controller.rollouts import Rollouts

from sluice_cli.commands.options import Output
from sluice_cli.incidents import read_incidents
from sluice_cli.monitor.screen import print_monitor, render_monitors
from sluice_cli.monitor.view import OUTDATED, MonitorView, list_views, read_view
from sluice_cli.output import console, err_console, print_json

REFRESH_SECONDS, CLUSTER_REFRESH_SECONDS = 1.0, 10.0


def show_monitors(
    target: Target, name: str, output: Output, *, report: Path | None, watch: bool
) -> None:
    """Show the findings for one deployment, or for all if `name` is empty."""
    place = open_rollouts(target)

    def read() -> list[MonitorView]:
        now = datetime.now(UTC)
        return [read_view(target, place, name, now)] if name else list_views(target, place, now)

    seconds = CLUSTER_REFRESH_SECONDS if target.is_cluster else REFRESH_SECONDS
    for views in follow_changes(read, seconds) if watch else [read()]:
        if not views:
            warn_if_not_installed(target)
        if output is Output.JSON:
            print_json(views[0].to_dict() if name else [view.to_dict() for view in views])
        else:
            if watch and console.is_terminal:
                console.clear()
            _print_views(views, name)
        if report is not None:
            _write_page(report, views[0], place)


def _print_views(views: list[MonitorView], name: str) -> None:
    if name:
        print_monitor(views[0])
    else:
        console.print(render_monitors(views))


def follow_changes(
    read: Callable[[], list[MonitorView]], seconds: float
) -> Iterator[list[MonitorView]]:
    """Yield the views now and after each change, marked outdated during an API server outage."""
    shown = read()
    yield shown
    while True:
        time.sleep(seconds)
        try:
            views = read()
        except UnavailableError as error:
            views = [replace(view, state=OUTDATED, message=str(error)) for view in shown]
        if views != shown:
            yield (shown := views)


def _write_page(path: Path, view: MonitorView, place: Rollouts) -> None:
    from sluice_cli.monitor.report import write_report  # noqa: PLC0415 - slow to import

    try:
        incidents, problems = read_incidents(place, view.name)
    except ClusterError as error:
        incidents, problems = [], [str(error)]
    write_report(path, view, incidents, problems)
    err_console.print(f"wrote {path}", markup=False, soft_wrap=True)
