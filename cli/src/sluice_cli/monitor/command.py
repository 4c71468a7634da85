"""Shows the findings once, or whenever they change."""

from pathlib import Path

from sluice.services.monitor.view import MonitorView, read_views, watch_views
from sluice.services.target import Target

from sluice_cli.commands.options import Output
from sluice_cli.monitor.screen import print_monitor, render_monitors
from sluice_cli.output import console, print_json, print_progress


def show_monitors(
    target: Target, name: str, output: Output, *, report: Path | None, watch: bool
) -> None:
    """Show the findings for one deployment, or for all if `name` is empty."""
    for views in watch_views(target, name) if watch else [read_views(target, name)]:
        if output is Output.JSON:
            print_json(views[0].to_dict() if name else [view.to_dict() for view in views])
        else:
            if watch and console.is_terminal:
                console.clear()
            _print_views(views, name)
        if report is not None:
            _write_report(report, target, views[0])


def _print_views(views: list[MonitorView], name: str) -> None:
    if name:
        print_monitor(views[0])
    else:
        console.print(render_monitors(views))


def _write_report(path: Path, target: Target, view: MonitorView) -> None:
    from sluice.services.monitor import report  # noqa: PLC0415 - slow to import

    report.write_page(path, report.render_report(target, view))
    print_progress(f"wrote {path}")
