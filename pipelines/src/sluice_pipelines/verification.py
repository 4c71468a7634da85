"""Reproduce a registered model from its lineage, stopping at the first step that differs.

Every step runs without a cache. Nothing is registered, and the steps write to a temporary folder.
"""

import json
import math
import pickle
import signal
import time
import warnings
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict, dataclass
from datetime import timedelta
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_components.dataset import Dataset
from sluice_components.errors import ComponentError
from sluice_components.evaluate.champion import load_champion
from sluice_components.evaluate.stage import evaluate_plain
from sluice_components.ingest.source_kind import pin_versions
from sluice_components.ingest.stage import ingest_plain
from sluice_components.model_inputs import select_inputs
from sluice_components.own_steps.checks import predict_plain, run_check_plain
from sluice_components.own_steps.plan import plan_step
from sluice_components.own_steps.stage import run_step_plain
from sluice_components.package.stage import package_plain
from sluice_components.parameter import unpack
from sluice_components.personal_ingest.stage import ingest_private_plain
from sluice_components.privacy import plan as privacy
from sluice_components.progress import hide_progress
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.engine import EngineSettings
from sluice_components.refit.stage import refit_plain
from sluice_components.reviewed_rows import REPORT_KEY, ReviewReport
from sluice_components.reviews.plan import ReviewPlan, plan_reviews
from sluice_components.reviews.stage import add_reviews_plain
from sluice_components.row_sample import REFIT_SAMPLE_KEY, SAMPLE_KEY, read_sample
from sluice_components.split.stage import split_plain
from sluice_components.train.stage import train_plain
from sluice_components.validate.stage import validate_plain
from sluice_package.history import read_history
from sluice_package.package import ModelPackage

from sluice_pipelines.arguments import TaskArguments, build_arguments
from sluice_pipelines.git import find_commit
from sluice_pipelines.model_record import list_changes, list_other_features, read_project
from sluice_pipelines.progress import OnProgress, Step, StepState

ROUNDING: Final = 1e-6
"""The relative tolerance for comparing numbers. Other processors sum in a different order."""
LEAST: Final = 1e-9
"""The absolute tolerance for comparing numbers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification:
    """The result of reproducing a model."""

    step: str
    """The first step with a different result, or empty if the model is the same."""
    differences: tuple[str, ...]
    """Descriptions of the differences in that step."""
    changes: tuple[str, ...]
    """Version changes since the model was trained, which may explain the differences."""
    unrecorded: tuple[str, ...]
    """Fields that an older record lacks, and that were therefore not compared."""
    digest: str
    """The digest of the new package, or empty if an earlier step differs."""


def make_again(
    recorded: ModelPackage,
    *,
    base: Path,
    on_progress: OnProgress = lambda _: None,
    ledgers: tuple[str, ...] = (),
    ledger: str = "",
    ledger_token: str = "",
) -> Verification:
    """Reproduce a model step by step, until a result differs from the recorded one.

    Args:
        recorded: The package of the model.
        base: Folder that its project file was in; its sources are relative to it.
        on_progress: Called whenever a step changes.
        ledgers: The local ledgers whose erasure lists apply in addition to the default one.
        ledger: The URL of a cluster's ledger, for its reviewed rows and its erasure list.
        ledger_token: Its token. Defaults to the one in the environment.

    Raises:
        RecordError: The lineage does not record how the model was trained.
    """
    with TemporaryDirectory(prefix="sluice-verify-") as folder, warnings.catch_warnings():
        warnings.simplefilter("ignore")  # already reported during the original training
        remake = _Remake(recorded, base, Path(folder), ledgers, ledger, ledger_token)
        with hide_progress():
            step, differences = _find_first_difference(remake, on_progress)
    return Verification(
        step=step,
        differences=differences,
        changes=remake.changes,
        unrecorded=tuple(remake.unrecorded),
        digest=remake.digest,
    )


class _Remake:
    """Reproduces a model. Each step method runs its step and yields the differences."""

    def __init__(
        self,
        recorded: ModelPackage,
        base: Path,
        folder: Path,
        ledgers: tuple[str, ...],
        ledger: str,
        token: str,
    ) -> None:
        self._recorded, self._base, self._folder = recorded, base.absolute(), folder
        self._project = read_project(recorded)
        self._ledger, self._token = ledger, token
        self._privacy = privacy.plan_privacy(
            self._project, (*ledgers, ledger) if ledger else ledgers
        )
        self._data: Mapping[str, Any] = recorded.lineage.get("data", {})
        self._arguments = _build_arguments(self._project, is_large=SAMPLE_KEY in self._data)
        self._commit: str = recorded.lineage.get("code", {}).get("commit", "")
        self._origin: dict[str, Any] = {"commit": self._commit}
        self._facts: dict[str, Any] = {}
        self.changes = tuple(list_changes(recorded.lineage))
        self.unrecorded: list[str] = []
        self.digest = ""
        self.has_refit = self._project.refit

    def ingest(self) -> Iterator[str]:
        """Read the sources, at the recorded versions if they have versions."""
        versions = self._data.get("versions", {})
        with pin_versions(str(self._base), self._project.sources, versions):
            found = self._read_sources()
        self._origin |= {"raw_digest": found["digest"], "versions": versions}
        self._origin["source_rows"] = found["rows"]
        self._origin["spellings"] = found.get("spellings", "")
        then = self._origin["privacy"] = self._data.get(privacy.REPORT_KEY)
        if self._is_other("raw", found["digest"]):
            titles = ", ".join(source.title for source in self._project.sources)
            what = "is now parsed differently, or has changed" if self.changes else "has changed"
            counts = _format_counts(self._data.get("source_rows"), found["rows"])
            causes = list(_compare_privacy(then, found.get(privacy.REPORT_KEY)))
            yield from causes
            what = "may also have changed" if causes else what
            yield f"the data of {titles} {what}{counts}"
            yield from self._compare_commits()

    def validate(self) -> Iterator[str]:
        """Separate the valid rows from the invalid ones."""
        asked = self._arguments.validate
        self._run_steps("ingest", self._path("raw"))
        found = validate_plain(
            self._path("raw"),
            asked["schema"],
            self._path("clean"),
            self._path("quarantine"),
            self._path("page"),
            asked["max_quarantined"],
        )
        now = dict(found["reasons"])
        self._origin |= {
            "filtered_rows": self._origin["source_rows"] - found["rows"],
            "quarantined": now,
            "quarantined_rows": found["quarantined"],
        }
        if self._is_other("quarantined", now):
            then = self._data["quarantined"]
            for reason in dict.fromkeys([*then, *now]):
                if then.get(reason, 0) != now.get(reason, 0):
                    counts = _format_counts(then.get(reason, 0), now.get(reason, 0))
                    yield f"different rows are quarantined for `{reason}`{counts}"

    def split(self) -> Iterator[str]:
        """Split off the hold-out."""
        train, holdout = self._path("train"), self._path("holdout")
        found = split_plain(self._path("clean"), self._plan_split(SAMPLE_KEY), train, holdout)
        if table := self._run_steps("split", train):
            found |= {"train_digest": table["digest"], "train": table["rows"], "sampled": 0}
        if plan := plan_reviews(self._project):
            yield from self._add_reviews(plan)
        elif self._is_other("training", found["train_digest"]):
            counts = _format_counts(
                self._data.get("training_rows"), found["sampled"] or found["train"]
            )
            yield f"the training rows differ{counts}"
        if self._is_other("holdout", found["holdout_digest"]):
            counts = _format_counts(self._data.get("holdout_rows"), found["holdout"])
            yield f"the hold-out rows differ{counts}"

    def train(self) -> Iterator[str]:
        """Fit the estimator, reusing the result of any search instead of repeating it."""
        file = self._path("model")
        plan = unpack(self._arguments.train) | {"detects": False}  # an older model was not refused
        self._facts = train_plain(self._path("train"), plan, file)
        contract, selection = self._recorded.contract, self._facts.get("selection")
        if others := tuple(list_other_features(contract, self._project.features, selection)):
            yield from others
            return  # the two models take different columns, so they cannot be compared
        if not self.has_refit:  # otherwise the package holds only the final fit
            yield from self._compare_model()

    def evaluate(self) -> Iterator[str]:
        """Measure the model on the hold-out."""
        names = ("model", "train", "holdout", "evaluation", "report", "verdict")
        search = self._recorded.metrics.get("search")
        found = evaluate_plain(
            {name: self._path(name) for name in names},
            # An older package has no limits, although its project states some.
            unpack(self._arguments.demands) | {"output_rule": asdict(self._recorded.contract.rule)},
            trained_on=self._facts["training_digest"],
            champion="",
            title=self._project.name,
            interval=self._facts.get("interval"),
            search={"text": json.dumps(search)} if search else None,
            selection=self._facts.get("selection"),
            tuned=self._facts.get("threshold"),
            validate=lambda _: read_history(self._recorded),  # it depends on earlier runs
        )
        self._run_checks()
        # Packages from before 0.5.0 were never widened.
        margins = [one.margin for one in (found.widened, found.interval) if one]
        interval = self._recorded.contract.interval
        if interval and not any(_is_equal(interval.margin, one) for one in margins):
            margin = next(iter(margins), None)
            yield f"the prediction interval margin was {interval.margin:.6g} and is now {margin}"
        for name, then in self._recorded.metrics.get("metrics", {}).items():
            now = found.metrics.get(name)
            if not _is_equal(then, now):
                yield f"{name} was {then:.6g} and is now {'not measured' if now is None else now}"

    def refit(self) -> Iterator[str]:
        """Fit the estimator on all rows, replacing the evaluated model and its rows."""
        paths = {name: self._path(name) for name in ("clean", "train", "model", "evaluation")}
        paths["rows"] = paths["train"]
        split = self._plan_split(REFIT_SAMPLE_KEY)
        self._facts = refit_plain(paths, split, self._arguments.refit, self._facts)
        if self._is_other("refit", self._facts["training_digest"]):
            counts = _format_counts(self._data.get("refit_rows"), self._facts["rows"])
            yield f"the final fit uses different rows{counts}"
        yield from self._compare_model()

    def package(self) -> Iterator[str]:
        """Describe and seal the model."""
        names = ("model", "train", "holdout", "evaluation", "package")
        paths = {name: self._path(name) for name in names}
        arguments = paths, as_parameter(self._project), self._origin, self._facts["warnings"]
        # In a process that has already loaded the model, its pickle would have different bytes.
        ignore_interrupt = signal.signal, (signal.SIGINT, signal.SIG_IGN)
        with ProcessPoolExecutor(1, get_context("spawn"), *ignore_interrupt) as process:
            made = process.submit(package_plain, *arguments, tuned=self._facts.get("threshold"))
            self.digest = made.result()["digest"]
        then, now = self._recorded.contract, ModelPackage.open(paths["package"]).contract
        for part in ("input", "target", "classes", "threshold"):
            if getattr(then, part) != getattr(now, part):
                yield f"the contract has a different `{part}`"

    def _read_sources(self) -> dict[str, Any]:
        """Run `ingest` with today's erasure list, because erased subjects must not be read."""
        base, raw = str(self._base), self._path("raw")
        asked: dict[str, Any] = self._arguments.ingest | {"may_switch": False}
        if self._privacy is None:
            return ingest_plain(base, **asked, raw=raw)
        plan, index = as_parameter(self._privacy), self._path("subjects")
        return ingest_private_plain(
            base, asked, plan, raw=raw, subjects=index, ledger_token=self._token
        )

    def _run_checks(self) -> None:
        """Add the results of the own checks to the evaluation, because the package has them."""
        if not (checks := self._project.checks.own if self._project.checks else ()):
            return
        names = ("model", "holdout", "evaluation", "predictions", "train", "report", "verdict")
        paths = {name: self._path(name) for name in names} | {"earlier": self._path("evaluation")}
        plan = {"features": self._project.features.names, "target": self._project.target.name}
        predict_plain(
            paths["model"], paths["holdout"], paths["evaluation"], plan, paths["predictions"]
        )
        for check in checks:
            run_check_plain(paths, as_parameter(check), {"title": "", "seed": self._project.seed})

    def _run_steps(self, after: str, table: str) -> dict[str, Any]:
        """Replace a table by that of the recorded own steps. Return its summary, if any ran."""
        found: dict[str, Any] = {}
        for step in (one for one in self._project.steps if one.after == after):
            found = run_step_plain(table, *plan_step(self._project, step), table)
        return found

    def _compare_model(self) -> Iterator[str]:
        made = pickle.loads(Path(self._path("model")).read_bytes())  # noqa: S301 - written above
        yield from _compare_answers(self._recorded, made, Dataset.open(self._path("holdout")))

    def _plan_split(self, key: str) -> dict[str, Any]:
        """Return the plan with the recorded sample size, which may have depended on the memory."""
        sample = read_sample(self._data, key)
        return unpack(self._arguments.plan) | ({"sample": sample.rows} if sample else {})

    def _add_reviews(self, plan: ReviewPlan) -> Iterator[str]:
        """Add the originally reviewed rows, with their current values from the ledger."""
        reviewed = plan.reviewed.model_copy(
            update={"ledger": plan.reviewed.ledger or self._ledger or None}
        )
        plan = plan.model_copy(update={"reviewed": reviewed})
        then = ReviewReport.model_validate(self._data.get(REPORT_KEY, {}))
        train = self._path("train")
        paths = {"rows": train, "holdout": self._path("holdout"), "train": train}
        keys = then.keys.split()
        found = add_reviews_plain(paths, str(self._base), as_parameter(plan), keys, self._token)
        if self._is_other("training", found["digest"]):
            yield (
                "the training rows differ; reviewed rows may have been corrected or erased, or may"
                f" be in another ledger{_format_counts(then.rows, found['reviewed'])}"
            )

    def _path(self, name: str) -> str:
        return str(self._folder / name)

    def _is_other(self, key: str, now: Any) -> bool:
        """Return whether the recorded value differs. Add a missing key to `unrecorded`."""
        if key not in self._data:
            self.unrecorded.append(f"data.{key}")
            return False
        return bool(self._data[key] != now)

    def _compare_commits(self) -> Iterator[str]:
        if self._commit and self._commit != (now := find_commit(self._base)):
            yield (
                f"the project directory was at commit {self._commit} and is now at {now or 'none'}"
            )


STEPS: Final[Mapping[str, Callable[[_Remake], Iterator[str]]]] = {
    "ingest": _Remake.ingest,
    "validate": _Remake.validate,
    "split": _Remake.split,
    "train": _Remake.train,
    "evaluate": _Remake.evaluate,
    "package": _Remake.package,
}
"""The steps in order. Verification stops at the first one that reports a difference."""


def _find_first_difference(remake: _Remake, on_progress: OnProgress) -> tuple[str, tuple[str, ...]]:
    """Return the first step that differs and its differences, or empty values if none does."""
    ended: tuple[Step, ...] = ()
    steps = list(STEPS.items())
    if remake.has_refit:
        steps.insert(-1, ("refit", _Remake.refit))
    for name, step in steps:
        on_progress((*ended, Step(name=name, state=StepState.RUNNING)))
        began = time.monotonic()
        differences = _make_step(remake, step)
        state = StepState.DIFFERENT if differences else StepState.DONE
        ended = (*ended, Step(name=name, state=state, seconds=time.monotonic() - began))
        on_progress(ended)
        if differences:
            return name, differences
    return "", ()


def _make_step(remake: _Remake, step: Callable[[_Remake], Iterator[str]]) -> tuple[str, ...]:
    try:
        return tuple(step(remake))
    except ComponentError as error:
        return (f"the step now fails: {error}",)


def _build_arguments(project: Project, *, is_large: bool) -> TaskArguments:
    """Return the steps' arguments, with the recorded engine and no freshness or leakage check."""
    views = (
        one.model_copy(update={"delay": one.delay or timedelta(0), "allow_gaps": True})
        for one in project.views
    )
    project = project.model_copy(update={"views": tuple(views)})
    if is_large and project.engine is None:
        project = project.model_copy(update={"engine": EngineSettings()})
    if project.quality is None:
        return build_arguments(project)
    quality = project.quality.model_copy(update={"freshness": None})
    return build_arguments(project.model_copy(update={"quality": quality}))


def _compare_privacy(recorded: Any, found: Any) -> Iterator[str]:
    """Yield the changes of the erasure list and the key that can explain different rows."""
    then, now = (privacy.PrivacyReport.model_validate(one or {}) for one in (recorded, found))
    if then.erasure_list != now.erasure_list and (then.erased_rows or now.erased_rows):
        yield (
            "the erasure list has changed since training, and erased subjects are not read again"
            f" (rows left out: {then.erased_rows:,} then, {now.erased_rows:,} now)"
        )
    if then.key_fingerprint != now.key_fingerprint:
        yield "SLUICE_PSEUDONYM_KEY is not the key that the model was trained with"


def _compare_answers(recorded: ModelPackage, made: Any, holdout: Dataset) -> Iterator[str]:
    """Compare the predictions of both models on the hold-out."""
    try:
        known = load_champion(recorded.folder, recorded.digest)
        others = holdout.rows
        for frame in holdout.iter_frames(known.features):
            inputs = select_inputs(frame, known.features)
            others -= _count_equal_rows(_ask(known.model, inputs), _ask(made, inputs))
    except (ValueError, TypeError, AttributeError, ImportError) as error:
        yield f"the recorded model does not work with the installed libraries: {error}"
        return
    if others:
        yield (
            f"training on the same rows gives a different model: predictions differ for {others:,}"
            f" of {holdout.rows:,} hold-out rows"
        )


def _ask(model: Any, inputs: pd.DataFrame) -> NDArray[Any]:
    """Return probabilities if the model provides them, and otherwise classes or numbers."""
    answer = model.predict_proba if hasattr(model, "predict_proba") else model.predict
    return np.asarray(answer(inputs)).reshape(len(inputs), -1)


def _count_equal_rows(one: NDArray[Any], other: NDArray[Any]) -> int:
    if one.shape != other.shape:  # the classes differ
        return 0
    if one.dtype.kind == other.dtype.kind == "f":
        same = np.isclose(one, other, rtol=ROUNDING, atol=LEAST, equal_nan=True)
    else:
        same = one == other
    return int(same.all(axis=1).sum())


def _is_equal(one: float, other: float | None) -> bool:
    return other is not None and math.isclose(one, other, rel_tol=ROUNDING, abs_tol=LEAST)


def _format_counts(then: int | None, now: int) -> str:
    """Format old and new row counts as a message suffix, or nothing if none was recorded."""
    if then is None:
        return ""
    return f": {now:,} rows then and now" if then == now else f": {then:,} rows then, {now:,} now"
