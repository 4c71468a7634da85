"""Rehearsals, impact analysis, diagnosis and backups."""

import os
from collections.abc import Iterable, Mapping
from contextlib import nullcontext
from dataclasses import asdict, replace
from datetime import datetime, timedelta
from enum import StrEnum
from numbers import Integral, Real
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, TypeVar

from sluice._base import ClientBase, PathLike, make_absolute
from sluice._boundary import public, translate_errors
from sluice._operation_results import (
    Backup,
    Diagnosis,
    HistoryRehearsal,
    Impact,
    Rehearsal,
    Restoration,
    build_backup,
    build_diagnosis,
    build_impact,
)
from sluice._options import Seconds, map_flags, require_text, to_location, to_names, to_seconds
from sluice._rollout import show_progress
from sluice.errors import InvalidInputError
from sluice.services import defaults
from sluice.services.messages.notices import warn

if TYPE_CHECKING:
    from sluice.services.backup.tasks import Installation

E = TypeVar("E", bound=StrEnum)
VerifyMethod = Literal["auto", "restore", "checksum"]

_REHEARSE: Final = map_flags(
    *("rate", "error_rate", "slow_rate", "accuracy", "disagreement", "mean_error"),
    *("prevalence", "recall", "auc", "label_delay", "prometheus", "jobs"),
    candidate="candidates",
)
_HISTORY: Final = map_flags("label_delay", "target", "time", "since", "project", "keep")
_IMPACT: Final = map_flags("to", "registry", "home", "namespace", "workspace", file="projects")
_BACKUP: Final = map_flags("ledger", "mlflow", "skip", "keep", "method", bucket="buckets")
"""The Python argument for each flag of the commands."""


class Operations(ClientBase):
    """The methods of `Client` for rehearsals, impact analysis, diagnosis and backups."""

    @public
    def rehearse(
        self,
        deployment: PathLike | Mapping[str, Any],
        *,
        candidates: Iterable[str] = (),
        rate: float | None = None,
        error_rate: float | None = None,
        slow_rate: float | None = None,
        accuracy: float = defaults.ACCURACY,
        disagreement: float = defaults.DISAGREEMENT,
        mean_error: float = defaults.MEAN_ERROR,
        prevalence: float = defaults.PREVALENCE,
        recall: float = defaults.RECALL,
        auc: float = defaults.AUC,
        label_delay: str | timedelta = defaults.LABEL_DELAY,
        profile: str = defaults.PROFILE,
        prometheus: str = "",
        revision: str = "",
        runs: int | None = None,
        seed: int = defaults.SEED,
        jobs: int = defaults.JOBS,
        keep: PathLike | None = None,
        progress: bool = False,
    ) -> Rehearsal:
        """Simulate rollouts of a policy, to see which candidates are rolled back, and when.

        In a cluster, the traffic is that of the last day, unless you pass `rate`.

        Args:
            deployment: The name of a deployment, the path of a YAML file, or a ModelDeployment as
                a dict.
            candidates: The candidates to simulate, such as `equal`, `errors=2`, `slow=5`,
                `accuracy=1`, `mean-error=1.1`, `recall=0.5` or `auc=5`. Defaults to several.
            rate: The total requests per second. Defaults to 20.
            error_rate: The share of stable's requests that fail. Defaults to 0.005.
            slow_rate: The share of stable's responses over the threshold. Defaults to 0.01.
            accuracy: The share of stable's predictions that are correct.
            disagreement: The share of requests on which exactly one of stable and an equal
                candidate is right.
            mean_error: For regression, stable's mean error, in the unit of the target.
            prevalence: The share of rows in the class of interest.
            recall: For Detection and Cost gates, stable's recall.
            auc: For gates on probabilities, stable's ROC AUC.
            label_delay: The delay until a label arrives, such as `24h`.
            profile: How load and errors change over time, as in `sluice rehearse --profile`.
            prometheus: The URL of a Prometheus that has the last day's request and error rates.
            revision: The stable revision in Prometheus. Defaults to the one with most requests.
            runs: The number of simulated rollouts per candidate. Defaults to 20, and to up to 200
                for a candidate whose result is unclear.
            seed: The random seed.
            jobs: The number of processes, or 0 for one per core. It does not affect the results.
            keep: A file for the results, from which a later or interrupted call resumes.
            progress: Whether to print the progress to standard error.

        Raises:
            InvalidInputError: The policy or an argument is invalid.
            NotFoundError: The deployment or the file does not exist.
        """
        from sluice.services.rehearse import choices, rehearsal
        from sluice.services.rehearse.policy import read_policy

        traffic = {"rate": rate, "error_rate": error_rate, "slow_rate": slow_rate}
        given = {name: _to_number(one, name) for name, one in traffic.items() if one is not None}
        target = replace(self._target, is_home_given=self._target.home.is_dir())
        options = rehearsal.RehearseOptions(
            rate=given.get("rate", defaults.RATE),
            error_rate=given.get("error_rate", defaults.ERROR_RATE),
            slow_rate=given.get("slow_rate", defaults.SLOW_RATE),
            accuracy=_to_number(accuracy, "accuracy"),
            disagreement=_to_number(disagreement, "disagreement"),
            mean_error=_to_number(mean_error, "mean_error"),
            prevalence=_to_number(prevalence, "prevalence"),
            recall=_to_number(recall, "recall"),
            auc=_to_number(auc, "auc"),
            label_delay=label_delay if isinstance(label_delay, timedelta) else str(label_delay),
            profile=_choose(choices.Profile, profile, "profile"),
            prometheus=prometheus,
            revision=revision,
            candidates=to_names(candidates),
            runs=None if runs is None else _to_count(runs, "runs"),
            seed=_to_count(seed, "seed"),
            jobs=_to_count(jobs, "jobs"),
            keep=make_absolute(keep) if keep else None,
            target=target,
            typed=frozenset(given),
        )
        with translate_errors(_REHEARSE), show_progress(is_shown=progress):
            planned = rehearsal.Rehearsal(read_policy(_to_source(deployment), target), options)
            planned.run(lambda *work: nullcontext(rehearsal.log_count(*work)))
        report = planned.build_report()
        return Rehearsal(
            name=report.name,
            warnings=tuple(text for is_warning, text in report.advices if is_warning),
            details=report.to_dict(),
            _report=report,
        )

    @public
    def rehearse_history(
        self,
        history: PathLike,
        *,
        target: str = "",
        time: str = "",
        label_delay: str | timedelta = defaults.LABEL_DELAY,
        since: datetime | None = None,
        project: PathLike | None = None,
        deployment: PathLike | Mapping[str, Any] | None = None,
        rate: float = defaults.RATE,
        seed: int = defaults.SEED,
        keep: PathLike | None = None,
        progress: bool = False,
    ) -> HistoryRehearsal:
        """Play a labelled table through training and rollouts on a simulated clock.

        Args:
            history: The path or URL of the table.
            target: The column to predict. Defaults to that of the project.
            time: The column with each row's time. Defaults to that of the project.
            label_delay: The delay until a label arrives, such as `30d`.
            since: When serving starts. Defaults to a quarter into the rows.
            project: The project file. By default, one is drafted.
            deployment: The name, file or dict of a ModelDeployment. By default, one is drafted.
            rate: The simulated requests per second for gates on errors and latency.
            seed: The random seed of the traffic.
            keep: A folder for checkpoints, from which an interrupted call resumes.
            progress: Whether to print the progress to standard error.

        Raises:
            InvalidInputError: The table, the project, the deployment or an argument is invalid.
            NotFoundError: A file does not exist.
        """
        from sluice.services.rehearse.history.replay import HistoryOptions, play_history
        from sluice.services.rehearse.policy import read_policy
        from sluice.services.rehearse.rehearsal import log_count

        with translate_errors(_HISTORY), show_progress(is_shown=progress):
            options = HistoryOptions(
                history=to_location(history, "history"),
                target=target,
                time=time,
                label_delay=label_delay,
                since=since,
                project=make_absolute(project) if project else None,
                policy=read_policy(_to_source(deployment), self._target) if deployment else None,
                keep=make_absolute(keep) if keep else None,
                rate=_to_number(rate, "rate"),
                seed=_to_count(seed, "seed"),
            )
            report = play_history(options, lambda *work: nullcontext(log_count(*work)))
        return HistoryRehearsal(
            loss=report.details["loss"],
            promotions=report.details["promotions"],
            served=report.served,
            details=report.details,
            _report=report,
        )

    @public
    def impact(
        self,
        kind: Literal["file", "column", "step", "package"],
        name: PathLike,
        *,
        to: PathLike | None = None,
        projects: PathLike | Iterable[PathLike] = (),
        registry: str = "",
    ) -> Impact:
        """Return the steps, models and deployments that a planned change would affect.

        Args:
            kind: The kind of object that you plan to change.
            name: Its name, path or URL.
            to: An edited copy of the project file that `name` specifies.
            projects: Project files, or folders with them. Defaults to `sluice*.yaml` in the
                working directory and two folders down.
            registry: The URI of an MLflow server to use instead of the client's registry.

        Raises:
            InvalidInputError: Nothing depends on the name. The message suggests similar names.
        """
        from sluice.services.impact.change_kind import ChangeKind
        from sluice.services.impact.inventory import Scope
        from sluice.services.impact.trace import check_draft, trace_impact

        chosen = _choose(ChangeKind, kind, "kind")
        places = [projects] if isinstance(projects, str | os.PathLike) else projects
        scope = Scope(
            target=self._target,
            projects=[Path(one).expanduser() for one in places],
            workspace=self._workspace,
            registry=registry,
        )
        with translate_errors(_IMPACT):
            check_draft(chosen, to)
            draft = make_absolute(to) if to else None
            found = trace_impact(scope, chosen, to_location(name, "name"), draft)
        return build_impact(found, _IMPACT)

    @public
    def doctor(
        self,
        *,
        release: str = defaults.RELEASE,
        only: Iterable[str] = (),
        image: Iterable[str] = (),
        wait: Seconds | None = None,
        progress: bool = False,
    ) -> Diagnosis:
        """Diagnose a cluster installation. A failed check is a result, not an exception.

        If the client has no namespace, this checks the namespace `sluice`.

        Args:
            release: The name of the Helm release.
            only: The groups of checks to run, such as `storage`. Defaults to all but `models`,
                which tests the deployed models before an upgrade, also in local mode.
            image: The serving image in which to test a cluster's models, and `NAME=IMAGE` for each
                environment.
            wait: First wait up to this many seconds for everything to start.
            progress: Whether to print what has not started yet to standard error.
        """
        from sluice.services.doctor.group import Group
        from sluice.services.doctor.suggested_commands import SuggestedCommands
        from sluice.services.upgrade.diagnosis import diagnose_with_models

        groups = [_choose(Group, one, "only") for one in to_names(only)]
        if groups != [Group.MODELS] or image or wait is not None:
            self._require_cluster("`doctor()` checks a cluster")
        commands = SuggestedCommands(
            namespace=self._target.namespace or defaults.NAMESPACE,
            release=require_text(release, "release"),
            kubeconfig=self._target.kubeconfig,
            context=self._target.context,
        )
        seconds = None if wait is None else to_seconds(wait, "wait")
        with show_progress(is_shown=progress):
            return build_diagnosis(
                diagnose_with_models(
                    commands, groups, seconds, self._target, self._workspace, to_names(image)
                )
            )

    @public
    def create_environment(
        self, model: PathLike, *, python: PathLike | None = None, registry: str = ""
    ) -> Path:
        """Install a model's libraries on this machine with uv, and return their interpreter.

        Args:
            model: A URI, a package folder, or a deployment for its stable model.
            python: An interpreter that has these libraries, to use instead.
            registry: The URI of an MLflow registry to use instead of the client's.
        """
        from sluice.services.packages.environments import create_environment
        from sluice.services.predict.settings import ModelSettings

        settings = ModelSettings(
            place=self._target,
            model=to_location(model, "model"),
            workspace=self._workspace,
            registry=registry,
        )
        return Path(create_environment(settings, None if python is None else Path(python)).python)

    @public
    def backup(
        self,
        location: PathLike,
        *,
        ledger: str = "",
        mlflow: str = "",
        buckets: Iterable[str] = (),
        namespaces: Iterable[str] = (),
        skip: Iterable[str] = (),
        verify: VerifyMethod | None = None,
        keep: int | None = None,
        progress: bool = False,
    ) -> Backup:
        """Back up the Kubernetes objects, databases and buckets of a cluster installation.

        Passwords and keys come from the same environment variables as for `sluice backup`.

        Args:
            location: A folder, or `s3://BUCKET/PATH`.
            ledger: The ledger's database, as `postgresql://USER@HOST/DATABASE`.
            mlflow: MLflow's database, in the same format.
            buckets: The buckets to back up.
            namespaces: The namespaces to back up. Defaults to all, whatever the client's is.
            skip: The parts to omit: `kubernetes`, `mlflow`, `ledger` or `buckets`.
            verify: How to verify the new backup, as in `verify_backup`.
            keep: Afterwards, delete all but this number of the newest backups.
            progress: Whether to print the progress to standard error.
        """
        from sluice.services.backup import catalog, tasks
        from sluice.services.backup.choices import Method

        installation = replace(
            self._locate_parts(ledger, mlflow, skip),
            buckets=to_names(buckets),
            namespaces=to_names(namespaces),
        )
        method = None if verify is None else _choose(Method, verify, "verify")
        kept = None if keep is None else _to_count(keep, "keep")
        with translate_errors(_BACKUP), show_progress(is_shown=progress):
            created = tasks.create(to_location(location, "location"), installation)
            verification, pruned = tasks.verify_and_prune(created, method, kept)
        return build_backup(catalog.describe(created.manifest, verification) | asdict(pruned))

    @public
    def backups(self, location: PathLike) -> list[Backup]:
        """Return the backups at a location, oldest first, including incomplete and damaged ones."""
        from sluice.services.backup import catalog, tasks

        entries = tasks.list_entries(to_location(location, "location"))
        return [build_backup(catalog.describe_entry(entry)) for entry in entries]

    @public
    def verify_backup(
        self,
        location: PathLike,
        name: str = defaults.LATEST_BACKUP,
        *,
        method: VerifyMethod = defaults.VERIFY_METHOD,
        progress: bool = False,
    ) -> Backup:
        """Verify a backup, and raise an exception if it is damaged.

        Args:
            location: A folder, or `s3://BUCKET/PATH`.
            name: The name of a backup, or `latest`.
            method: `checksum` reads every file. `restore` also restores the databases into a
                temporary server, which needs PostgreSQL's server programs. `auto` tries
                `restore`, and falls back to `checksum` with a warning.
            progress: Whether to print the progress to standard error.
        """
        from sluice.services.backup import catalog, tasks
        from sluice.services.backup.choices import Method

        chosen = _choose(Method, method, "method")
        with translate_errors(_BACKUP), show_progress(is_shown=progress):
            found = tasks.find(to_location(location, "location"), require_text(name, "name"))
            return build_backup(catalog.describe(found.manifest, tasks.verify(found, chosen)))

    @public
    def restore(
        self,
        location: PathLike,
        name: str,
        *,
        ledger: str = "",
        mlflow: str = "",
        skip: Iterable[str] = (),
        progress: bool = False,
    ) -> Restoration:
        """Restore a backup into a new installation. If it is interrupted, call it again.

        A restore never overwrites live data. Any follow-up tasks are issued as warnings.

        Args:
            location: A folder, or `s3://BUCKET/PATH`.
            name: The name of a backup, or `latest`.
            ledger: The ledger's database, as `postgresql://USER@HOST/DATABASE`.
            mlflow: MLflow's database, in the same format.
            skip: The parts to omit: `kubernetes`, `mlflow`, `ledger` or `buckets`.
            progress: Whether to print the progress to standard error.
        """
        from sluice.services.backup import tasks

        installation = self._locate_parts(ledger, mlflow, skip)
        place, wanted = to_location(location, "location"), require_text(name, "name")
        with translate_errors(_BACKUP), show_progress(is_shown=progress):
            restored, results = tasks.restore(place, wanted, installation)
        notes = tuple(note for result in results.values() for note in result.notes)
        for note in notes:
            warn(note)
        files = {file: result.summary for file, result in results.items()}
        return Restoration(name=restored, files=files, notes=notes)

    def _locate_parts(self, ledger: str, mlflow: str, skip: Iterable[str]) -> "Installation":
        from sluice.services.backup.choices import Part
        from sluice.services.backup.tasks import Installation

        skipped = [_choose(Part, one, "skip") for one in to_names(skip)]
        if Part.KUBERNETES not in skipped:
            self._require_cluster("The part `kubernetes` is in a cluster")
        return Installation(
            databases={Part.LEDGER: ledger, Part.MLFLOW: mlflow},
            skipped=skipped,
            kubeconfig=self._target.kubeconfig,
            context=self._target.context,
        )

    def _require_cluster(self, reason: str) -> None:
        if not self._target.traits.runs_pods:
            raise InvalidInputError(
                f"{reason}, but this client uses local mode",
                hint='use Client(namespace="sluice")',
                code="ConflictingArguments",
            )


def _to_source(deployment: object) -> Path | str | Mapping[str, Any]:
    """Return a document, the path of a file, or a name, which has neither a dot nor a slash."""
    if isinstance(deployment, Mapping):
        return deployment
    text = to_location(deployment, "deployment")
    return make_absolute(text) if {".", os.sep} & set(text) else text


def _choose(choices: type[E], value: object, argument: str) -> E:
    if value not in list(choices):
        raise _reject(value, argument, f"one of {', '.join(choices)}")
    return choices(str(value))


def _to_number(value: object, argument: str) -> float:
    if not isinstance(value, Real):
        raise _reject(value, argument, "a number")
    return float(value)


def _to_count(value: object, argument: str) -> int:
    least = defaults.MINIMUM[argument]
    if isinstance(value, bool) or not isinstance(value, Integral) or int(value) < least:
        raise _reject(value, argument, f"an integer of at least {least}")
    return int(value)


def _reject(value: object, argument: str, expected: str) -> InvalidInputError:
    return InvalidInputError(
        f"`{argument}` is {value!r}", hint=f"pass {expected}", code="InvalidValue"
    )
