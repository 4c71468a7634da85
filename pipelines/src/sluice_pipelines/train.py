"""The training pipeline of one project, from its sources to a registered package.

The project's sections are constants in the compiled pipeline, so the YAML file in Kubeflow fully
describes what it does. Only locations, the commit and the trainer are parameters.
"""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any, Final, NamedTuple

from sluice_components.deploy.step import deploy
from sluice_components.evaluate.step import evaluate
from sluice_components.ingest.step import fingerprint, ingest
from sluice_components.materialize.step import fill
from sluice_components.own_steps.plan import plan_step
from sluice_components.own_steps.step import own_check, own_step, predict_holdout
from sluice_components.package.step import package
from sluice_components.parameter import pack
from sluice_components.personal_ingest import step as privacy
from sluice_components.privacy.plan import plan_privacy
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.own_code import OwnStep
from sluice_components.refit.step import refit
from sluice_components.register.step import champion, register
from sluice_components.reviews.plan import plan_reviews
from sluice_components.reviews.step import add_reviews, fingerprint_reviews
from sluice_components.serving_test.step import serving_test
from sluice_components.split.step import split
from sluice_components.train.step import train
from sluice_components.tune.grid import divide_search
from sluice_components.tune.step import run_trials, tune
from sluice_components.validate.step import validate

from sluice_pipelines import graph
from sluice_pipelines.arguments import (
    build_arguments,
    complete_search,
    has_freshness_rule,
    list_serving_demands,
)
from sluice_pipelines.graph import Graph, Outputs, Task, TaskList, TaskOutput
from sluice_pipelines.module_runner import PATIENT_THREADS
from sluice_pipelines.settings import ClusterSettings

_THREADS: Final = dict([PATIENT_THREADS])


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterTarget:
    """A cluster that a pipeline is compiled for."""

    settings: ClusterSettings = field(default_factory=ClusterSettings)
    manifest: Mapping[str, Any] = field(default_factory=dict)
    """The ModelDeployment to apply; empty deploys nothing."""


def training_graph(
    project: Project,
    content_key: str = "",
    cluster: ClusterTarget | None = None,
    ledgers: tuple[str, ...] = (),
) -> Graph:
    """Return a project's pipeline, whose parameters locate the data and registry.

    Args:
        project: What to train; its sections become constants.
        content_key: The digest of the sources, if known in advance. In a cluster, a separate step
            computes it. Without either, the data is read again on every run.
        cluster: The cluster in which the steps run, or None in local mode.
        ledgers: The local ledgers whose erasure lists apply in addition to the default one.
    """
    builder = _GraphBuilder(project, content_key, cluster, ledgers)
    defaults = ClusterSettings() if cluster is None else cluster.settings
    compared = project.views if project.champion else ()

    @graph.pipeline(
        builder,
        name=f"train-{project.name}",
        description=f"Trains {project.registered_name}",
        activity="training",
        secrets=tuple(project.variables),
        engine_secrets=project.engine.variables if project.engine else (),
        view_secrets=tuple(name for view in compared for name in view.source.variables),
    )
    def pipeline(
        base: str = defaults.base,
        tracking_uri: str = defaults.tracking_uri,
        artifacts: str = defaults.artifacts,
        commit: str = "",
        trainer: str = "",
    ) -> Outputs:
        return builder.add_tasks(_Parameters(base, tracking_uri, artifacts, commit, trainer))

    return pipeline


def training_pipeline(
    project: Project, content_key: str = "", cluster: ClusterTarget | None = None
) -> Any:
    """Return `training_graph` as a Kubeflow pipeline. It has no outputs if it notifies."""
    from sluice_pipelines.to_kubeflow import build_pipeline  # noqa: PLC0415 - imports kfp

    described = training_graph(project, content_key, cluster)
    return build_pipeline(described, cluster.settings if cluster else None)


class _Parameters(NamedTuple):
    base: str
    tracking_uri: str
    artifacts: str
    commit: str
    trainer: str


class _GraphBuilder(TaskList):
    """Adds the tasks of one project."""

    _given: _Parameters

    def __init__(
        self,
        project: Project,
        content_key: str,
        cluster: ClusterTarget | None,
        ledgers: tuple[str, ...],
    ) -> None:
        super().__init__()
        self._privacy = plan_privacy(project, ledgers)
        self._project = project
        self._content_key = content_key
        self._cluster = cluster
        self._arguments = build_arguments(project)
        self._title = f"{project.name}: evaluation"

    def add_tasks(self, given: _Parameters) -> Outputs:
        """Add all tasks up to the registration or deployment, and return the pipeline's outputs."""
        self._given = given
        ingested, validated, parts = self._prepare_data()
        rows, holdout = self._add_reviews(parts), parts["holdout"]
        model = self._train(rows)
        evaluated = self._evaluate(model, rows, holdout, validated["clean"])
        checked, tables = self._examine(model, rows, holdout, evaluated)
        final_model, final_rows = self._refit(model, validated["clean"], rows, evaluated)
        contents = {
            "model": final_model,
            "raw": ingested["raw"],
            "train": final_rows,
            "holdout": holdout,
            "evaluation": checked["evaluation"],
            "quarantine": validated["quarantine"],
            "project": self._arguments.project,
            "commit": self._given.commit,
        }
        packaged = self.add(package, contents, variables=_THREADS)["package"]
        registered = self._register(packaged, checked["report"], holdout, tables)
        self._deploy(packaged, registered)
        return {
            "registered": registered,
            "metrics": evaluated["metrics"],
            "report": checked["report"],
            "verdict": checked["verdict"],
            "quarantine": validated["quarantine"],
            "train": rows,
            "holdout": holdout,
            "package": packaged,
        }

    def _prepare_data(self) -> tuple[Task, Task, Task]:
        ingested = self._ingest()
        validated = self.add(
            validate,
            {"raw": self._run_steps("ingest", ingested["raw"]), **self._arguments.validate},
            is_cached=not has_freshness_rule(self._project),
        )
        parts = self.add(split, {"clean": validated["clean"], "plan": self._arguments.plan})
        return ingested, validated, parts

    def _run_steps(self, after: str, rows: TaskOutput) -> TaskOutput:
        """Return the rows after the own steps that follow a built-in one."""
        for step in self._project.steps:
            rows = self._add_step(step, rows)["table"] if step.after == after else rows
        return rows

    def _add_step(self, step: OwnStep, rows: TaskOutput) -> Task:
        code, plan = plan_step(self._project, step)
        arguments = {"rows": rows, "code": pack(code), "digest": step.digest, "plan": pack(plan)}
        name = f"step-{step.label}"
        return self.add(own_step, arguments, name=name, unkeyed=["code"], variables=_THREADS)

    def _ingest(self) -> Task:
        base = {"base": self._given.base}
        arguments = {**base, "content": self._find_content(), **self._arguments.ingest}
        is_cached = bool(self._content_key) or self._cluster is not None
        if self._privacy is None:
            return self.add(ingest, arguments, is_cached=is_cached)
        plan = {"privacy": pack(as_parameter(self._privacy))}
        erasures = self.add(privacy.fingerprint_privacy, base | plan, is_cached=False).returned
        arguments |= {**plan, "erasures": erasures}
        ingested = self.add(privacy.ingest, arguments, is_cached=is_cached)
        if self._privacy.has_subjects:
            stored = {
                "index": ingested["subjects"],
                "project": self._project.name,
                "tracking_uri": self._given.tracking_uri,
                "artifacts": self._given.artifacts,
            }
            self.add(privacy.index_subjects, stored, is_cached=False)
        return ingested

    def _find_content(self) -> str | TaskOutput:
        """Return the digest of the sources: a known key, or the output of an uncached step."""
        if self._cluster is None or self._content_key:
            return self._content_key
        sources = pack([source.location for source in self._project.sources])
        return self.add(
            fingerprint, {"base": self._given.base, "sources": sources}, is_cached=False
        ).returned

    def _add_reviews(self, parts: Task) -> TaskOutput:
        """Return the training rows, including the reviewed rows if the project uses them."""
        plan, rows = plan_reviews(self._project), self._run_steps("split", parts["train"])
        if plan is None:
            return rows
        reviewed = {"base": self._given.base, "reviewed": pack(as_parameter(plan.reviewed))}
        arguments = {
            "rows": rows,
            "holdout": parts["holdout"],
            "base": self._given.base,
            "plan": pack(as_parameter(plan)),
            "content": self.add(fingerprint_reviews, reviewed, is_cached=False).returned,
        }
        return self.add(add_reviews, arguments)["train"]

    def _train(self, rows: TaskOutput) -> TaskOutput:
        """Return the trained model, which is the result of a search if the project has one."""
        arguments = {"train": rows, "plan": self._arguments.train}
        if not self._arguments.search:
            return self.add(train, arguments, variables=_THREADS)["model"]
        arguments["search"] = self._arguments.search
        others = {"tracking_uri": self._given.tracking_uri, **self._run_trials(arguments)}
        return self.add(tune, {**arguments, **others}, variables=_THREADS)["model"]

    def _run_trials(self, arguments: Mapping[str, Any]) -> dict[str, TaskOutput]:
        """Add the trial tasks and return the last round's outputs, keyed by input name.

        Local mode has no trial tasks, because a single step uses all cores.
        """
        search, found = complete_search(self._project), dict[str, TaskOutput]()
        if search is None or self._cluster is None:
            return found
        for turn in divide_search(search, self._cluster.settings.step("tune").parallel):
            calls = [{**arguments, "share": asdict(share), **found} for share in turn]
            tasks = [self.add(run_trials, call, variables=_THREADS) for call in calls]
            found = {f"found_{n}": task["found"] for n, task in enumerate(tasks, 1)}
        return found

    def _evaluate(
        self, model: TaskOutput, rows: TaskOutput, holdout: TaskOutput, clean: TaskOutput
    ) -> Task:
        arguments = {
            "model": model,
            "train": rows,
            "holdout": holdout,
            "demands": self._arguments.demands,
            "champion": self._find_champion(),
            "title": self._title,
        }
        # The champion may have feature views even if this project has none.
        base = {} if self._project.champion is None else {"base": self._given.base}
        if self._project.time:  # for the rolling origins and the days without labels
            arguments |= {"clean": clean, **self._arguments.format_history()}
        if self._project.time or self._project.champion:
            arguments["tracking_uri"] = self._given.tracking_uri
        return self.add(evaluate, {**arguments, **base}, variables=_THREADS)

    def _examine(
        self, model: TaskOutput, rows: TaskOutput, holdout: TaskOutput, evaluated: Task
    ) -> tuple[Task, list[str]]:
        """Return the task whose evaluation has all own checks, and the steps after `evaluate`."""
        project = self._project
        checks = project.checks.own if project.checks else ()
        steps = [step for step in project.steps if step.after == "evaluate"]
        if not checks and not steps:
            return evaluated, []
        plan = pack({"features": list(project.features.names), "target": project.target.name})
        inputs = {"model": model, "holdout": holdout, "evaluation": evaluated["evaluation"]}
        predicted = self.add(predict_holdout, {**inputs, "plan": plan}, variables=_THREADS)
        tables = [self._add_step(step, predicted["predictions"]).name for step in steps]
        for check in checks:
            arguments = {
                "predictions": predicted["predictions"],
                "model": model,
                "train": rows,
                "earlier": evaluated["evaluation"],
                "code": pack(as_parameter(check.prune())),
                "digest": check.digest,
                "plan": {"title": self._title, "seed": project.seed},
            }
            name = f"check-{check.label}"
            evaluated = self.add(
                own_check, arguments, name=name, unkeyed=["code"], variables=_THREADS
            )
        return evaluated, tables

    def _find_champion(self) -> str | TaskOutput:
        if self._project.champion is None:
            return ""
        arguments = {
            "tracking_uri": self._given.tracking_uri,
            "name": self._project.registered_name,
        }
        # Never cached: the champion can change between runs.
        return self.add(champion, arguments, is_cached=False).returned

    def _refit(
        self, model: TaskOutput, clean: TaskOutput, rows: TaskOutput, evaluated: Task
    ) -> tuple[TaskOutput, TaskOutput]:
        """Return the model to package and the rows on which it was fitted."""
        if not self._project.refit:
            return model, rows
        arguments = {
            "evaluated": model,
            "clean": clean,
            "train": rows,
            "split": self._arguments.plan,
            "plan": self._arguments.refit,
        }
        if self._project.chooses_final_fit:  # otherwise a new champion or rule costs no further fit
            arguments["evaluation"] = evaluated["evaluation"]
        task = self.add(refit, arguments, variables=_THREADS)
        return task["model"], task["rows"]

    def _test_serving(self, packaged: TaskOutput, holdout: TaskOutput) -> dict[str, TaskOutput]:
        """Return the serving test's report keyed by input name, or nothing without a test."""
        demands = list_serving_demands(self._project)
        if not demands:
            return {}
        arguments = {"package": packaged, "holdout": holdout, "demands": pack(demands)}
        # Never cached: timings are valid only for one machine at one time.
        task = self.add(serving_test, arguments, is_cached=False, variables=_THREADS)
        return {"serving": task["report"]}

    def _register(
        self, packaged: TaskOutput, report: TaskOutput, holdout: TaskOutput, after: list[str]
    ) -> TaskOutput:
        arguments = {
            "package": packaged,
            "report": report,
            "tracking_uri": self._given.tracking_uri,
            "artifacts": self._given.artifacts,
            "name": self._project.registered_name,
            "alias": self._project.registration.alias,
            "trainer": self._given.trainer,
            **self._test_serving(packaged, holdout),
        }
        return self.add(register, arguments, is_cached=False, after=after)["registered"]

    def _deploy(self, packaged: TaskOutput, registered: TaskOutput) -> None:
        if self._cluster is None or not self._cluster.manifest:
            return
        if self._project.views:  # a model server does not load a model whose views are missing
            inputs = {"package": packaged, "registered": registered, "base": self._given.base}
            registered = self.add(fill, inputs, is_cached=False)["filled"]
        wanted = self._cluster.settings.deploy
        arguments = {
            "registered": registered,
            "manifest": pack(dict(self._cluster.manifest)),
            "wait_seconds": int(wanted.wait.total_seconds()) if wanted else 0,
        }
        self.add(deploy, arguments, is_cached=False)
