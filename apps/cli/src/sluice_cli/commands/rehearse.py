"""`sluice rehearse`: simulate a rollout policy, or retraining on a history."""

from datetime import datetime
from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.defaults import MINIMUM
from sluice.services.installation.target import Target
from sluice.services.rehearse.choices import DEFAULT_CANDIDATES, Profile

from sluice_cli.options import Output, OutputOption, build_options, is_typed, with_target_excluding

_PROFILE = Profile(defaults.PROFILE)
_BOTH_WRONG = "share of requests on which exactly one of stable and an equal candidate is right"
_FileOption = Annotated[Path | None, typer.Option("--file", "-f", help="the ModelDeployment")]
_RateOption = Annotated[float, typer.Option(help="total requests per second")]
_ErrorOption = Annotated[float, typer.Option(help="share of stable's requests that fail")]
_SlowOption = Annotated[float, typer.Option(help="share of stable's responses over the threshold")]
_AccuracyOption = Annotated[
    float, typer.Option(help="share of stable's predictions that are correct")
]
_MeanErrorOption = Annotated[
    float, typer.Option(help="for regression: stable's mean error, in the unit of the target")
]
_PrevalenceOption = Annotated[float, typer.Option(help="share of rows in the class of interest")]
_RecallOption = Annotated[float, typer.Option(help="for Detection and Cost: stable's recall")]
_AucOption = Annotated[float, typer.Option(help="for gates on probabilities: stable's ROC AUC")]
_DisagreementOption = Annotated[float, typer.Option(help=_BOTH_WRONG)]
_DelayOption = Annotated[str, typer.Option(help="delay until a label arrives, such as 24h")]
_ProfileOption = Annotated[Profile, typer.Option(help="how load and errors change over time")]
_PrometheusOption = Annotated[
    str, typer.Option(help="Prometheus URL to read the last day's request and error rates from")
]
_RevisionOption = Annotated[
    str, typer.Option(help="stable revision; defaults to the one with the most requests")
]
_CandidateOption = Annotated[
    list[str] | None,
    typer.Option(
        help=f"candidate to simulate; may be repeated; defaults to {', '.join(DEFAULT_CANDIDATES)}"
    ),
]
_RunsOption = Annotated[
    int | None,
    typer.Option(
        min=MINIMUM["runs"],
        help="simulated rollouts per candidate; defaults to 20, or up to 200 if unclear",
    ),
]
_SeedOption = Annotated[int, typer.Option(min=MINIMUM["seed"], help="random seed")]
_JobsOption = Annotated[
    int,
    typer.Option(
        "--jobs", "-j", min=MINIMUM["jobs"], help="number of processes; 0 for one per core"
    ),
]
_KeepOption = Annotated[
    Path | None, typer.Option(help="save results here, and resume from them next time")
]
_HtmlOption = Annotated[Path | None, typer.Option(help="write an HTML report to this file")]
_HistoryOption = Annotated[
    str, typer.Option(help="play this labelled table through retraining and rollouts")
]
_TargetOption = Annotated[str, typer.Option("--target", help="with --history: column to predict")]
_TimeOption = Annotated[str, typer.Option(help="with --history: column with each row's time")]
_ProjectOption = Annotated[
    Path | None, typer.Option(help="with --history: the project file; drafted by default")
]
_SinceOption = Annotated[
    datetime | None,
    typer.Option(
        metavar="DATE",
        help="with --history: start serving at this UTC time; defaults to a quarter into the rows",
    ),
]
_ServedOption = Annotated[
    Path | None, typer.Option(help="with --history: write the served rows to this Parquet file")
]
_HISTORY_ONLY = frozenset({"column", "time", "project", "since", "served"})
_SHARED = frozenset({"file", "history", "rate", "label_delay", "seed", "keep", "html", "output"})


@with_target_excluding(home=False)
def rehearse(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    line: typer.Context,
    file: _FileOption = None,
    rate: _RateOption = defaults.RATE,
    error_rate: _ErrorOption = defaults.ERROR_RATE,
    slow_rate: _SlowOption = defaults.SLOW_RATE,
    accuracy: _AccuracyOption = defaults.ACCURACY,
    disagreement: _DisagreementOption = defaults.DISAGREEMENT,
    label_delay: _DelayOption = defaults.LABEL_DELAY,
    profile: _ProfileOption = _PROFILE,
    prometheus: _PrometheusOption = "",
    revision: _RevisionOption = "",
    candidate: _CandidateOption = None,
    runs: _RunsOption = None,
    seed: _SeedOption = defaults.SEED,
    jobs: _JobsOption = defaults.JOBS,
    keep: _KeepOption = None,
    mean_error: _MeanErrorOption = defaults.MEAN_ERROR,
    prevalence: _PrevalenceOption = defaults.PREVALENCE,
    recall: _RecallOption = defaults.RECALL,
    auc: _AucOption = defaults.AUC,
    history: _HistoryOption = "",
    column: _TargetOption = "",
    time: _TimeOption = "",
    project: _ProjectOption = None,
    since: _SinceOption = None,
    served: _ServedOption = None,
    html: _HtmlOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Simulate rollouts of a ModelDeployment to see which candidates are rolled back, and when.

    With -n, the cluster provides the gate templates and, unless you pass --rate, the traffic of the
    last day.

    With --history, real models are trained on a table and judged on a simulated clock. The report
    compares what clients would have got with never retraining and with always retraining.
    """
    from sluice_cli.rehearse import run_history, run_rehearsal

    typed = frozenset(name for name in line.params if is_typed(line, name))
    for name in sorted(typed - _SHARED - _HISTORY_ONLY if history else typed & _HISTORY_ONLY):
        flag = next(one.opts[0] for one in line.command.params if one.name == name)
        raise typer.BadParameter(f"{flag} {'does not apply to' if history else 'needs'} --history")
    if history:
        from sluice.services.rehearse.history.replay import HistoryOptions
        from sluice.services.rehearse.policy import read_policy

        policy = read_policy(file, target) if file else None
        options = build_options(HistoryOptions, locals(), target=column, policy=policy)
        run_history(options, served, html, output)
        return
    if file is None:
        raise typer.BadParameter("specify a ModelDeployment with --file, or a table with --history")
    from sluice.services.rehearse.rehearsal import RehearseOptions

    given = build_options(RehearseOptions, locals(), candidates=tuple(candidate or ()), typed=typed)
    run_rehearsal(file, given, html, output)
