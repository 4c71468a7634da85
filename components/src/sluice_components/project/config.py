"""The project file as a whole: a frozen model with one section per concern."""

import re
from datetime import timedelta
from operator import not_
from typing import Annotated, Any, Final, Literal, Self

from pydantic import (
    AfterValidator,
    Field,
    field_validator,
    model_validator,
)
from sluice_base.errors import InvalidValueError
from sluice_features.definition import ViewSpec
from sluice_package.portable.output_rule import OutputRule
from sluice_package.schema import Column, Schema

from sluice_components.credentials import shows_secret
from sluice_components.project.checks import Acceptance, Champion, Checks, ServingTest
from sluice_components.project.engine import EngineSettings
from sluice_components.project.estimator import Estimator, Tune
from sluice_components.project.features import Features
from sluice_components.project.field_types import (
    AS_PARAMETER,
    ColumnName,
    DnsLabel,
    Duration,
    Moment,
    Section,
)
from sluice_components.project.own_code import OwnStep
from sluice_components.project.quality import MAX_QUARANTINED, Quality, TableRules
from sluice_components.project.source import Source
from sluice_components.project.split import GroupedSplit, Reserve, Split, TemporalSplit
from sluice_components.project.target import (
    DEFAULT_COVERAGE,
    StatedObjective,
    Target,
    Task,
    find_task,
)
from sluice_components.project.views import KeyColumns, View, pair_keys

REASONS: Final = "reasons"
"""Name of the quarantine column that records why each row was quarantined."""
UNREADABLE: Final = "unreadable:"
"""Prefix of the columns in which ingestion keeps the raw text of cells that fail to parse."""


class Join(Section):
    """A left join with another table. Rows without a match get missing values."""

    source: Source
    """The right table of the join."""
    on: KeyColumns
    """Key columns: `[plan]`, or `{plan: plan_id}` if the right table has other names.

    The key must be unique in the right table.
    """
    columns: tuple[ColumnName, ...] = Field(min_length=1)
    """Columns to add from the right table."""
    rename: dict[ColumnName, ColumnName] = Field(default_factory=dict)
    """New names for the added columns, as `old: new`."""
    subject: ColumnName | None = Field(default=None, exclude_if=lambda value: value is None)
    """The right table's column with subjects. Defaults to one named like the project's."""

    @property
    def keys(self) -> dict[str, str]:
        """The right table's column for each key column of the left table."""
        return pair_keys(self.on)

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the added columns after renaming."""
        return tuple(self.rename.get(column, column) for column in self.columns)


class Window(Section):
    """The time range of the rows to use, based on the time column."""

    start: Moment | None = None
    """Start of the range (inclusive)."""
    end: Moment | None = None
    """End of the range (exclusive)."""

    @model_validator(mode="after")
    def _has_room(self) -> Self:
        if self.start is not None and self.end is not None and self.start >= self.end:
            raise InvalidValueError("start must be before end", code="InvalidRange")
        return self


def _require_free_alias(value: str) -> str:
    if value == "latest" or re.fullmatch(r"v\d+", value):
        raise InvalidValueError(
            "MLflow reserves `latest` and aliases such as `v1`; choose another alias",
            code="ReservedName",
        )
    return value


class Registration(Section):
    """Settings for the model registry."""

    name: DnsLabel | None = None
    """Name of the registered model. Defaults to the project name."""
    alias: Annotated[DnsLabel, AfterValidator(_require_free_alias)] = "challenger"
    """Alias that is moved to the new version."""


class Recorded(Section):
    """Which labelled rows of the deployment's `spec.recording` are used for training."""

    reserve: float = Field(default=0.2, ge=0, lt=1)
    """Share of the labelled rows, starting from the newest, that stays unseen for backtests."""
    max_rows: int = Field(default=100_000, ge=1, le=1_000_000)
    """Maximum number of rows to add. The oldest are left out."""


class Reviewed(Section):
    """The source of the rows labelled with `sluice review`."""

    deployment: DnsLabel | None = None
    """The deployment that served the predictions. Defaults to the registered model's name."""
    ledger: str | None = Field(default=None, min_length=1)
    """URL of the deployment's ledger.

    Defaults to `SLUICE_LEDGER_URL`, then to the ledger in `SLUICE_HOME` or in `.sluice` next to the
    project file.
    """
    recorded: Recorded | None = Field(default=None, exclude_if=lambda value: value is None)
    """Also train on recorded inputs that have a label. Use `{}` for the defaults."""

    @field_validator("ledger")
    @classmethod
    def _has_no_login(cls, value: str | None) -> str | None:
        if value is not None and shows_secret(value):
            raise InvalidValueError(
                "contains credentials, which would be visible in the pipeline; put the token in "
                "SLUICE_LEDGER_TOKEN, or the whole URL in SLUICE_LEDGER_URL",
                code="InlineCredentials",
            )
        return value


class Project(Section):
    """The configuration of one model, from data source to registration."""

    name: DnsLabel
    """Name of the project; also the default name of the registered model and of its deployment."""
    source: Source
    """The main table. Each row is one example."""
    joins: tuple[Join, ...] = ()
    """Tables that add columns to the main table, joined in this order."""
    views: tuple[View, ...] = Field(default=(), exclude_if=not_)
    """Feature views: latest values and window aggregates from other tables, point in time."""
    steps: tuple[OwnStep, ...] = Field(default=(), exclude_if=not_)
    """Your own functions that take a table and return a table, run in this order."""
    columns: tuple[Column, ...] = Field(alias="schema", min_length=1)
    """The data contract: the columns to keep and the constraints on their values."""
    max_quarantined: float = Field(default=MAX_QUARANTINED, ge=0, le=1)
    """Maximum fraction of rows that may violate the schema, 0 to 1. Above it, the run fails."""
    quality: Quality | None = None
    """Data quality rules across columns, across rows and for the whole table."""
    target: Target
    """What the model predicts."""
    objective: StatedObjective | None = Field(default=None, exclude_if=lambda value: value is None)
    """What the model is for. Inferred from the training data if omitted."""
    entity: tuple[ColumnName, ...] = ()
    """Columns that identify a row, for display and lineage."""
    subject: ColumnName | None = Field(default=None, exclude_if=lambda value: value is None)
    """The personal column that identifies a person. Training leaves out erased subjects."""
    mask: tuple[ColumnName, ...] = Field(default=(), exclude_if=not_)
    """Personal columns whose values are replaced with a constant before anything is stored."""
    pseudonymize: tuple[ColumnName, ...] = Field(default=(), exclude_if=not_)
    """Personal columns whose values are replaced with pseudonyms, using `SLUICE_PSEUDONYM_KEY`."""
    time: ColumnName | None = None
    """The timestamp column. Required for a temporal split and for `window`."""
    label_delay: Duration | None = Field(default=None, exclude_if=lambda value: value is None)
    """How long after a row's time its label arrives, such as `30d`. Defaults to `split.gap`."""
    window: Window | None = None
    """The time range of the rows to use. Defaults to all rows."""
    features: Features
    """The input columns of the model."""
    split: Split
    """How the data is split into training rows and a hold-out (test set)."""
    reserve: Reserve | None = Field(default=None, exclude_if=lambda value: value is None)
    """Rows to keep out of the split and of every fit, including the refit, for backtests."""
    reviewed: Reviewed | None = None
    """Adds rows labelled with `sluice review` to the training rows. Use `{}` for the defaults."""
    estimator: Estimator
    """The estimator to train."""
    tune: Tune | None = None
    """Hyperparameter search for a better estimator. Disabled if omitted."""
    refit: bool = Field(default=False, exclude_if=not_)
    """Fit the model again on all rows, including the hold-out, and register that fit.

    The reported metrics are those of the evaluated fit. The rows in `reserve` stay unused.
    """
    refit_window: Literal["auto"] | Duration | None = Field(
        default=None, exclude_if=lambda value: value is None
    )
    """Limits that fit to the newest days, such as `90d`. `auto` chooses them from past periods."""
    acceptance: tuple[Acceptance, ...] = ()
    """Limits on hold-out and serving metrics. A model must meet all of them to be registered."""
    serving_test: ServingTest | None = None
    """Load test of the package before it is registered.

    `acceptance` can then limit `latency_p50_ms`, `latency_p95_ms`, `latency_p99_ms` and
    `request_error_rate`.
    """
    champion: Champion | None = None
    """Comparison with the champion (the current registered model). Disabled if omitted."""
    checks: Checks | None = None
    """Additional checks that a model must pass before it is registered."""
    slices: tuple[ColumnName, ...] = ()
    """Columns for which metrics are also reported per value."""
    protected: tuple[ColumnName, ...] = ()
    """Protected attributes, such as demographic groups. Evaluation reports each group."""
    registration: Registration = Field(alias="register", default_factory=Registration)
    """Settings for the model registry."""
    seed: int = Field(default=0, ge=0, lt=2**32)
    """Random seed for all steps."""
    engine: EngineSettings | None = None
    """The engine for large tables. By default, DuckDB is used if the table exceeds the memory."""

    @property
    def contract(self) -> Schema:
        """The columns as a `Schema`."""
        return Schema(columns=self.columns)

    @property
    def computed(self) -> tuple[str, ...]:
        """The columns that own steps add, which the source lacks."""
        return tuple(name for step in self.steps for name in step.computes)

    @property
    def filters_training_rows(self) -> bool:
        """Whether own steps run between the split and each fit."""
        return any(step.after == "split" for step in self.steps)

    @property
    def task(self) -> Task:
        """The prediction task, configured or inferred."""
        return find_task(self.target, self.columns)

    @property
    def known_after(self) -> timedelta:
        """The time after which a row's label is known."""
        gap = self.split.gap if isinstance(self.split, TemporalSplit) else timedelta(0)
        return gap if self.label_delay is None else self.label_delay

    @property
    def chooses_final_fit(self) -> bool:
        """Whether the final fit takes its window or its calendar features from the evaluation."""
        is_open = self.refit_window is not None or self.features.calendar == "auto"
        return bool(self.refit and self.time and is_open)

    @property
    def owner(self) -> tuple[str, ...]:
        """The group columns of a grouped split. Empty for other splits."""
        return self.split.by if isinstance(self.split, GroupedSplit) else ()

    @property
    def group(self) -> tuple[str, ...]:
        """The columns that are equal for dependent rows in the comparison with the champion."""
        if self.champion is None:
            return ()
        keys = ((self.champion.group or "",), self.owner, (self.subject or "",), self.entity)
        hidden = {*self.mask, *(rules.unused if (rules := self.table_rules) else ())}
        return next((key for key in keys if any(key) and hidden.isdisjoint(key)), ())

    @property
    def has_reserve_id(self) -> bool:
        """Whether an identifier is available to select the reserve, instead of a row's values."""
        return bool(self._find_reserve_id())

    @property
    def reserve_key(self) -> tuple[str, ...]:
        """The columns whose hash selects the reserve. Empty if it is the newest rows, or absent."""
        if self.reserve is None or (self.time and not (self.reserve.by or self.owner)):
            return ()
        changing = {self.target.column, *(n for spec in self.view_specs for n in spec.features)}
        stored = (c.name for c in self.columns if not c.personal or c.name in self.features.names)
        return self._find_reserve_id() or tuple(name for name in stored if name not in changing)

    def _find_reserve_id(self) -> tuple[str, ...]:
        is_personal = any(one.personal for one in self.columns if one.name in self.entity)
        stated = self.reserve.by if self.reserve else None
        return stated or self.owner or (() if is_personal else self.entity)

    def describe_reserve(self) -> str:
        """Return a phrase such as `the newest 10% of the labelled rows`."""
        assert self.reserve is not None
        rows = f"{100 * self.reserve.share:g}% of the labelled rows"
        if not self.reserve_key:
            return f"the newest {rows}"
        return f"{rows}, chosen by a hash of {', '.join(self._find_reserve_id()) or 'their values'}"

    @property
    def interval(self) -> float | None:
        """The coverage of prediction intervals, or None if the model has no intervals."""
        if self.task is Task.CLASSIFICATION:
            return None
        stated = self.target.interval
        return DEFAULT_COVERAGE if stated is None else stated or None

    @property
    def output_rule(self) -> OutputRule:
        """The limits of a numeric target, or the positive class and threshold."""
        if self.task is Task.CLASSIFICATION:
            fixed = None if isinstance(self.target.threshold, str) else self.target.threshold
            return OutputRule(positive=self.target.positive, threshold=fixed)
        column = next(column for column in self.columns if column.name == self.target.column)
        floor = column.minimum if self.target.floor is None else self.target.floor
        return OutputRule(minimum=floor, maximum=column.maximum)

    @property
    def table_rules(self) -> TableRules | None:
        """The settings for `validate` in addition to the columns, or None if there are none."""
        used = {
            *self.features.names,
            self.target.column,
            self.time,
            *self.slices,
            *self.protected,
            *self.owner,
            *self.reserve_key,
            self.champion.group if self.champion else None,
        }
        if self.serving_test or (self.champion and self.subject):  # both look features up by key
            used.update(key for view in self.views for key in view.keys)
        unused = tuple(c.name for c in self.columns if c.personal and c.name not in used)
        if self.quality is None and not unused:
            return None
        return TableRules(quality=self.quality or Quality(), time=self.time, unused=unused)

    @property
    def sources(self) -> tuple[Source, ...]:
        """The main source, then the sources of the joins, then those of the views."""
        others: tuple[Join | View, ...] = (*self.joins, *self.views)
        return (self.source, *(other.source for other in others))

    @property
    def has_subjects(self) -> bool:
        """Whether the project, a join or a view names a subject column."""
        others: tuple[Join | View, ...] = (*self.joins, *self.views)
        return bool(self.subject) or any(other.subject for other in others)

    @property
    def view_specs(self) -> tuple[ViewSpec, ...]:
        """The resolved definition of each view."""
        types = {column.name: column.type for column in self.columns}
        return tuple(view.build_spec(types) for view in self.views)

    @property
    def variables(self) -> tuple[str, ...]:
        """The environment variables that hold the credentials for all sources and the engine."""
        engine = self.engine.variables if self.engine else ()
        sources = (name for source in self.sources for name in source.variables)
        return tuple(dict.fromkeys([*sources, *engine]))

    @property
    def review_source(self) -> Reviewed | None:
        """The `reviewed` section with the default deployment name filled in."""
        if self.reviewed is None or self.reviewed.deployment:
            return self.reviewed
        return self.reviewed.model_copy(update={"deployment": self.registered_name})

    @property
    def registered_name(self) -> str:
        """The name of the model in the registry."""
        return self.registration.name or self.name


def as_parameter(section: Section | Column) -> dict[str, Any]:
    """Serialize a section as a Kubeflow parameter that `model_validate` restores unchanged."""
    return section.model_dump(mode="json", by_alias=True, exclude_none=True, context=AS_PARAMETER)
