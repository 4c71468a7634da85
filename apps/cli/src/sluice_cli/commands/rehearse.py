"""`sluice rehearse`: simulate a rollout policy."""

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
_FileOption = Annotated[Path, typer.Option("--file", "-f", help="the ModelDeployment")]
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
    int, typer.Option(min=MINIMUM["runs"], help="simulated rollouts per candidate")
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


@with_target_excluding(home=False)
def rehearse(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    line: typer.Context,
    file: _FileOption,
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
    runs: _RunsOption = defaults.RUNS,
    seed: _SeedOption = defaults.SEED,
    jobs: _JobsOption = defaults.JOBS,
    keep: _KeepOption = None,
    mean_error: _MeanErrorOption = defaults.MEAN_ERROR,
    prevalence: _PrevalenceOption = defaults.PREVALENCE,
    recall: _RecallOption = defaults.RECALL,
    auc: _AucOption = defaults.AUC,
    html: _HtmlOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Simulate rollouts of a ModelDeployment to see which candidates are rolled back, and when.

    With -n, the cluster provides the gate templates and, unless you pass --rate, the traffic of the
    last day.
    """
    from sluice.services.rehearse.rehearsal import RehearseOptions

    from sluice_cli.rehearse import run_rehearsal

    typed = frozenset(name for name in line.params if is_typed(line, name))
    given = build_options(RehearseOptions, locals(), candidates=tuple(candidate or ()), typed=typed)
    run_rehearsal(file, given, html, output)
