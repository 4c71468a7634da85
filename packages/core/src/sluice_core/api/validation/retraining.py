"""Rules about `spec.retraining` and TrainingRuns."""

import re
from collections.abc import Callable, Iterator
from datetime import timedelta

from sluice_core.api.retraining import AUTO_SCHEDULE, Retraining
from sluice_core.api.v1alpha1 import Spec
from sluice_core.api.validation.rule import Rule

_ALIAS = "^models:/[^/@]+@[^/@]+$"
_NEEDS_ALIAS = (
    "retraining: model.uri must be a registry alias that retraining can move, other than champion,"
    " which marks the promoted version; use models:/NAME@challenger"
)
_CRON_VALUES = (
    "[0-5]?[0-9]",
    "[01]?[0-9]|2[0-3]",
    "0?[1-9]|[12][0-9]|3[01]",
    "0?[1-9]|1[0-2]|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec",
    "[0-7]|sun|mon|tue|wed|thu|fri|sat",
)
_CRON_PARTS = (f"([*]|({value})(-({value}))?)(/[1-9][0-9]?)?" for value in _CRON_VALUES)
_CRON = "(?i)^" + " +".join(f"{part}(,{part})*" for part in _CRON_PARTS) + "$"


def _check_alias(spec: Spec) -> Iterator[str]:
    uri = spec.model.uri
    if spec.retraining and (not re.fullmatch(_ALIAS, uri) or uri.endswith("@champion")):
        yield f"spec.{_NEEDS_ALIAS}"


def _build_rule(name: str, cel: str, holds: Callable[[Retraining], object], message: str) -> Rule:
    def check(spec: Spec) -> Iterator[str]:
        if spec.retraining and not holds(spec.retraining):
            yield f"spec.retraining: {message}"

    return Rule(name=name, at="spec.retraining", cel=cel, message=message, check=check)


RETRAINING = (
    Rule(
        name="retraining-needs-an-alias",
        at="spec",
        cel=f"!has(self.retraining) || (has(self.model.uri) && self.model.uri.matches('{_ALIAS}')"
        " && !self.model.uri.endsWith('@champion'))",
        message=_NEEDS_ALIAS,
        check=_check_alias,
    ),
    _build_rule(
        "retraining-names-what-to-run",
        "has(self.project) || has(self.cronJob)",
        lambda given: given.project or given.cron_job,
        "there is nothing to run; set project: sluice.yaml in local mode, or cronJob: NAME in a"
        " cluster",
    ),
    _build_rule(
        "retraining-schedule-is-cron",
        f"!has(self.schedule) || self.schedule == '{AUTO_SCHEDULE}'"
        f" || self.schedule.matches('{_CRON}')",
        lambda given: (
            given.schedule in {None, AUTO_SCHEDULE} or re.fullmatch(_CRON, given.schedule or "")
        ),
        "schedule is not a valid cron expression; specify minute, hour, day, month and weekday, for"
        " example 30 4 * * 1",
    ),
    _build_rule(
        "retraining-times-are-long-enough",
        " && ".join(
            f"duration(self.{field}) >= duration('1s')"
            for field in ("minInterval", "checkInterval", "timeout")
        ),
        lambda given: (
            min(given.min_interval, given.check_interval, given.timeout) >= timedelta(seconds=1)
        ),
        "minInterval, checkInterval and timeout cannot be disabled; use at least 1s",
    ),
    Rule(
        name="training-run-never-changes",
        kinds=("TrainingRun",),
        at="spec",
        cel="self == oldSelf",
        message="the spec of a TrainingRun is immutable; create a new TrainingRun instead",
    ),
)
