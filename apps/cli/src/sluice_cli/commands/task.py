"""`sluice task`: run one task for an orchestrator."""

import typer


def task() -> None:
    """Run one task for Airflow, Prefect or another orchestrator.

    The operators and tasks of sluice-client start this command. It reads one line of JSON from
    standard input, and writes its progress and its result as lines of JSON. It stops when standard
    input is closed.
    """
    from sluice_cli.task import serve_task

    raise typer.Exit(serve_task())
