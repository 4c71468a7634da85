"""PromQL building blocks and state colours that several dashboards use."""

from collections.abc import Iterable

from tools.chart.dashboard_layout import Color

OF = 'namespace=~"$namespace",deployment=~"$deployment"'
HERE = 'namespace=~"$release_namespace"'
BY = "namespace, deployment"
BY_REVISION = "namespace, revision"
OF_MODEL = 'namespace=~"$namespace",model_internal=~"($deployment)-[0-9a-f]{8}_[0-9]+"'
OF_PREDICTOR = (
    'namespace=~"$namespace",predictor_name=~"($deployment)-[0-9a-f]{8}",'
    'service=~"predictions|.*/ModelInfer"'
)
FAILED = 'code=~"5..|Unknown|DeadlineExceeded|Unimplemented|Internal|Unavailable|DataLoss"'
REJECTED = 'code=~"4..|InvalidArgument"'
_EXECUTOR = "seldon_api_executor_server_requests_seconds_count"
FIRING = f'ALERTS{{{OF},deployment!="",alertname=~"Sluice.+",alertstate="firing"}}'

PHASES = {
    "Healthy": Color.GOOD,
    "Pending": Color.NEUTRAL,
    "Terminating": Color.NEUTRAL,
    "Initializing": Color.ACTIVE,
    "Preparing": Color.ACTIVE,
    "Shadowing": Color.ACTIVE,
    "Progressing": Color.ACTIVE,
    "Promoting": Color.ACTIVE,
    "Baking": Color.ACTIVE,
    "Paused": Color.WAITING,
    "RolledBack": Color.WARNING,
    "RollingBack": Color.BAD,
    "Degraded": Color.BAD,
    "Failed": Color.BAD,
}
VERDICTS = {"Safe": Color.GOOD, "Inconclusive": Color.WAITING, "Harm": Color.BAD}
SEVERITIES = {"info": Color.ACTIVE, "warning": Color.WARNING, "critical": Color.BAD}
MONITOR_STATES = {
    "Ok": Color.GOOD,
    "Unverified": Color.NEUTRAL,
    "Waiting": Color.NEUTRAL,
    "Suspected": Color.WAITING,
    "Unknown": Color.WARNING,
    "Alarm": Color.BAD,
}


def sum_rates(selector: str, labels: str) -> str:
    """Sum rates over Grafana's rate interval, so that short spikes show at any zoom level."""
    return f"sum by ({labels}) (rate({selector}[$__rate_interval]))"


def sum_recent(selector: str, labels: str = "") -> str:
    """Sum rates over the last two minutes, regardless of the dashboard's time range."""
    return f"sum by ({labels}) (rate({selector}[2m]))"


def divide(part: str, whole: str) -> str:
    """Return a share that is 0 if only the part is absent, and absent if the whole is 0."""
    return f"({part} or 0 * {whole}) / ({whole} > 0)"


def narrow(selector: str, matcher: str) -> str:
    """Add a label matcher to a selector."""
    return f"{selector.removesuffix('}')},{matcher}}}"


def number_states(selector: str, label: str, states: Iterable[str], labels: str) -> str:
    """Return the position of a label's value among the states, from 1."""
    selectors = (narrow(selector, f'{label}="{state}"') for state in states)
    terms = [f"{n} * group by ({labels}) ({one})" for n, one in enumerate(selectors, start=1)]
    return " or ".join(reversed(terms))  # `or` prefers the left, which is the worst state


def add_model(query: str) -> str:
    """Add the label `model` to per-revision series. Series of unknown revisions are kept."""
    known = f"group by ({BY_REVISION}, model) (last_over_time(sluice_revision_info{{{OF}}}[10m]))"
    return (
        f"({query}) * on ({BY_REVISION}) group_left (model) topk by ({BY_REVISION}) (1, {known})"
        f" or on ({BY_REVISION}) ({query})"
    )


def add_roles(query: str, *roles: str) -> str:
    """Add a label for each role to per-deployment series. Its value is the model in that role."""
    joined = f"({query})"
    for role in roles:
        info = f'topk by ({BY}) (1, sluice_revision_info{{{OF},role="{role}"}})'
        named = f'label_replace({info}, "{role}", "$1", "model", "(.*)")'
        or_blank = f"{named} or on ({BY}) group by ({BY}) ({query})"
        joined += f" * on ({BY}) group_left ({role}) ({or_blank})"
    return joined


def sum_attempts(
    *matchers: str, labels: str = BY_REVISION, window: str = "$__rate_interval"
) -> str:
    """Sum the request rates of both Seldon versions, which name revisions in different labels."""
    agent = f"seldon_model_infer_total{{{','.join((OF_MODEL, *matchers))}}}"
    executor = f"{_EXECUTOR}{{{','.join((OF_PREDICTOR, *matchers))}}}"
    return (
        f"sum by ({labels}) ("
        f'label_replace(rate({agent}[{window}]), "revision", "$1", "model_internal", "(.+)_[0-9]+")'
        " or "
        f'label_replace(rate({executor}[{window}]), "revision", "$1", "predictor_name", "(.+)"))'
    )
