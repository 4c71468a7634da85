"""`sluice rollout init`: draft a ModelDeployment for a registered model or a server."""

from dataclasses import fields
from pathlib import Path
from typing import Annotated, Any

import typer
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target
from sluice.services.own_server.options import Server

from sluice_cli.options import WorkspaceOption, parse_pairs, with_target_excluding

_SERVER, _SAMPLE = "Your own server", "A sample table for your own server"
_FIELDS = "Fields of its requests and responses, if they are not detected"


def _option(flag: str, metavar: str, text: str, panel: str = _SERVER) -> Any:
    panel = _FIELDS if metavar == "JMESPATH" else panel
    return typer.Option(flag, metavar=metavar or None, help=text, rich_help_panel=panel)


@with_target_excluding("workspace")
def init(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    name: Annotated[
        str, typer.Argument(help="a registered model, or with --url a name for the deployment")
    ],
    file: Annotated[
        Path | None, typer.Option("--file", "-f", help="output file", show_default="NAME.yaml")
    ] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    no_labels: Annotated[
        bool, typer.Option("--no-labels", help="compare predictions instead of waiting for labels")
    ] = False,
    label_maturity: Annotated[
        str | None, typer.Option(help="time within which labels arrive, such as 12h or 60d")
    ] = None,
    label_default: Annotated[
        str | None,
        typer.Option(help="label of a mature prediction that has none, such as 0 for no fraud"),
    ] = None,
    batch: Annotated[
        bool, typer.Option("--batch", help="judge on `sluice predict` jobs instead of requests")
    ] = False,
    retrain: Annotated[
        bool,
        typer.Option(
            "--retrain",
            help="retrain automatically; may add `reserve` or `label_delay` to the project",
        ),
    ] = False,
    project: Annotated[
        Path | None, typer.Option(help="project file to retrain", show_default="sluice.yaml")
    ] = None,
    url: Annotated[str, _option("--url", "URL", "where today's version serves predictions")] = "",
    request: Annotated[
        str | None, _option("--request", "BODY", "JSON or a form, or a file with one or more")
    ] = None,
    response: Annotated[
        str | None, _option("--response", "JSON", "a saved response; nothing is sent")
    ] = None,
    version: Annotated[str, _option("--version", "NAME", "name of this version; default 1")] = "",
    candidate: Annotated[
        str, _option("--candidate", "URL", "URL or image of a version to judge")
    ] = "",
    candidate_version: Annotated[
        str, _option("--candidate-version", "NAME", "its name; default 2")
    ] = "",
    image: Annotated[
        str, _option("--image", "IMAGE", "run this, with the port and path of --url")
    ] = "",
    secret: Annotated[
        str, _option("--secret", "NAME", "Secret with the server's credentials")
    ] = "",
    allow_mirroring: Annotated[
        bool, _option("--allow-mirroring", "", "send copies of requests, which repeat side effects")
    ] = False,
    log_only: Annotated[
        bool, _option("--log-only", "", "you log predictions; Sluice routes nothing")
    ] = False,
    random_split: Annotated[
        bool, _option("--random-split", "", "with --log-only: one random version per request")
    ] = False,
    classes: Annotated[str, _option("--classes", "A,B", "all classes, in the model's order")] = "",
    objective: Annotated[
        str, _option("--objective", "GOAL", "classify, detect, score, amount or feedback")
    ] = "",
    rating_scale: Annotated[
        str, _option("--rating-scale", "LOW,HIGH", "feedback is a rating, not a click or revenue")
    ] = "",
    positive: Annotated[str, _option("--positive", "CLASS", "the class of interest")] = "",
    rows: Annotated[str, _option("--rows", "JMESPATH", "the rows of a request")] = "",
    request_id: Annotated[
        str, _option("--request-id", "JMESPATH", "a request's own ID, for its labels")
    ] = "",
    prediction: Annotated[str, _option("--prediction", "JMESPATH", "the predictions")] = "",
    score: Annotated[
        str, _option("--score", "JMESPATH", "probability of --positive, or of all classes")
    ] = "",
    confidence: Annotated[
        str, _option("--confidence", "JMESPATH", "probability of the predicted class")
    ] = "",
    sample: Annotated[
        str | None, _option("--sample", "TABLE", "typical rows, for segments and drift", _SAMPLE)
    ] = None,
    label: Annotated[str, _option("--target", "COLUMN", "the labels", _SAMPLE)] = "",
    predicted: Annotated[
        str, _option("--predicted", "COLUMN", "today's predictions, to detect decay", _SAMPLE)
    ] = "",
    features: Annotated[
        str, _option("--features", "A,B", "inputs in order, if requests have no names", _SAMPLE)
    ] = "",
    slices: Annotated[str, _option("--slices", "A,B", "inputs to judge by segment", _SAMPLE)] = "",
    personal: Annotated[str, _option("--personal", "A,B", "columns to keep hidden", _SAMPLE)] = "",
    source: Annotated[
        list[str] | None, _option("--source", "KEY=VALUE", "how to read the table", _SAMPLE)
    ] = None,
    sample_to: Annotated[
        str, _option("--sample-to", "URI", "folder or s3:// URI for its profile", _SAMPLE)
    ] = "",
) -> None:
    """Create a ModelDeployment whose policy checks the quality of each new version.

    With --url, the model is your own server. The command sends it your requests, and shows what
    it reads from the responses.
    """
    typed = locals() | {"target": label, "source": dict(parse_pairs(source, "--source", "KEY"))}
    from sluice.services.deploy.new_file import write_new_file
    from sluice.services.policy.label_options import parse_policy_options

    policy = parse_policy_options(label_maturity, label_default, labels=not no_labels, batch=batch)
    policy |= {"retrain": retrain, "project": project}
    given: dict[str, Any] = {one.name: typed[one.name] for one in fields(Server) if typed[one.name]}
    server = Server(**given) if given else None
    typer.echo(write_new_file(target, name, file, workspace, server, **policy)[1])
