"""`sluice pipeline`: compile and schedule the Kubeflow training pipeline."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.target import Target

from sluice_cli.options import (
    HostOption,
    ImageOption,
    Output,
    OutputOption,
    ProjectOption,
    SettingsOption,
    with_options,
    with_target_excluding,
)

if TYPE_CHECKING:
    from sluice.services.training.remote import PipelineOptions

app = typer.Typer(help="Compile and schedule the Kubeflow training pipeline.", no_args_is_help=True)
BatchOption = Annotated[
    str,
    typer.Option(
        "--name", help="name printed by `predict --schedule`, to use instead of the project"
    ),
]


@app.command("compile")
@with_target_excluding(home=False)
def compile_pipeline(
    target: Target,
    file: ProjectOption = PROJECT_FILE,
    settings: SettingsOption = None,
    image: ImageOption = "",
    objects: Annotated[
        bool, typer.Option("--objects", help="write a Pipeline and a PipelineVersion for kubectl")
    ] = False,
    to: Annotated[Path | None, typer.Option("--to", help="output file; defaults to stdout")] = None,
) -> None:
    """Compile the project's pipeline for Kubeflow."""
    from sluice.services.training import pipeline
    from sluice.services.training.remote import PipelineOptions

    from sluice_cli.output import print_line

    given = PipelineOptions(file=file, settings=settings, image=image, target=target)
    text = pipeline.compile_for_cluster(given, objects=objects)
    if to is None:
        typer.echo(text, nl=False)
    else:
        to.write_text(text, encoding="utf-8")
        print_line(f"wrote {to}")


@app.command("upload")
@with_target_excluding(home=False)
def upload_raw_data(
    target: Target,
    paths: Annotated[
        list[Path] | None,
        typer.Argument(help="files to upload instead of a project's sources", show_default=False),
    ] = None,
    file: ProjectOption = PROJECT_FILE,
    settings: SettingsOption = None,
) -> None:
    """Upload the project's sources to `base` in cluster.yaml, where cluster steps read them.

    With --namespace, they go to the installation's object store, and `base` is optional. Otherwise,
    the store and its credentials are read from AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and
    AWS_SECRET_ACCESS_KEY.

    Files that you name need no project. They go to a new folder in the installation's object store,
    and you can enter their URIs in the Kubeflow UI.
    """
    from sluice.services.training.installation import upload_files, upload_project
    from sluice.services.training.remote import PipelineOptions

    from sluice_cli.output import print_line

    given = PipelineOptions(file=file, settings=settings, target=target)
    for uri in upload_files(target, paths) if paths else upload_project(given):
        print_line(f"uploaded {uri}")


def _read_options(
    target: Target,
    file: ProjectOption = PROJECT_FILE,
    settings: SettingsOption = None,
    host: HostOption = "",
) -> "PipelineOptions":
    from sluice.services.training.remote import PipelineOptions

    return PipelineOptions(file=file, settings=settings, host=host, target=target)


@app.command("schedule")
@with_target_excluding(home=False)
@with_options("given", _read_options)
def schedule_pipeline(
    cron: Annotated[
        str, typer.Argument(help="minute hour day month weekday in UTC, such as '30 4 * * 1'")
    ],
    *,
    given: "PipelineOptions",
    output: OutputOption = Output.TEXT,
) -> None:
    """Schedule recurring training, replacing the project's previous schedule.

    Kubeflow interprets the time as UTC, unless its cronScheduleTimezone specifies another zone.
    """
    from sluice.services.training import pipeline
    from sluice.services.training.remote import format_schedule

    from sluice_cli.output import print_json, print_line

    made = pipeline.replace_schedule(given, cron)
    if output is Output.JSON:
        print_json(made)
    else:
        print_line(f"{format_schedule(made)}, version {made['version']}")


@app.command("schedules")
@with_target_excluding(home=False)
@with_options("given", _read_options)
def list_schedules(
    name: BatchOption = "",
    *,
    given: "PipelineOptions",
    output: OutputOption = Output.TEXT,
) -> None:
    """List the project's schedules."""
    from sluice.services.training import pipeline
    from sluice.services.training.remote import format_schedule

    from sluice_cli.output import print_json, print_line

    found = pipeline.list_schedules(given, name)
    if output is Output.JSON:
        print_json(found)
        return
    for one in found:
        print_line(format_schedule(one))
    if not found:
        print_line("no schedules; create one with `sluice pipeline schedule CRON`")


@app.command("unschedule")
@with_target_excluding(home=False)
@with_options("given", _read_options)
def unschedule_pipeline(
    name: BatchOption = "",
    *,
    given: "PipelineOptions",
) -> None:
    """Delete the project's schedules. Active runs continue."""
    from sluice.services.messages.text import format_count
    from sluice.services.training import pipeline

    from sluice_cli.output import print_line

    gone, kept = pipeline.unschedule(given, name)
    if gone or not kept:
        print_line(
            f"deleted {format_count(gone, 'schedule')}" if gone else "no schedules to delete"
        )
    if kept:
        print_line(
            f"{format_count(kept, 'schedule')} disabled but not deleted, because a run is still"
            " active; repeat the command when it has finished"
        )
