"""Deployments and rollouts."""

import os
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice._base import ClientBase, PathLike, make_absolute
from sluice._boundary import public, translate_errors
from sluice._options import Seconds, map_flags, require_text
from sluice._rollout import Rollout, parse_timeout
from sluice._rollout_results import RolloutPlan, RolloutStatus, build_status
from sluice.errors import InvalidInputError
from sluice.services import defaults
from sluice.services.installation.model_version import ModelVersion
from sluice.services.messages.notices import reword_notices
from sluice.services.messages.python_wording import render_stored
from sluice.services.own_server.options import Server

if TYPE_CHECKING:
    from sluice.services.deploy.release import DeployRequest

Manifest = PathLike | Mapping[str, Any] | Sequence[Mapping[str, Any]]

_PLAN_ARGUMENTS: Final = map_flags("rate", "label_coverage", "label_delay", "sample_rate")
_ARGUMENTS: Final = map_flags(
    *("file", "project", "port", "host", "label_maturity", "label_default"),
    *Server.__slots__,
    batch="batch=True",
    no_labels="labels=False",
    retrain="retrain=True",
)
"""The Python argument for each flag in the messages that the CLI shares."""


class Deployments(ClientBase):
    """The methods of `Client` for deployments and rollouts."""

    @public
    @translate_errors(_ARGUMENTS)
    def deploy(
        self,
        model: ModelVersion | Server | str,
        *,
        name: str | None = None,
        labels: bool = True,
        label_maturity: str | timedelta | None = None,
        label_default: str | float | None = None,
        batch: bool = False,
        policy: Mapping[str, Any] | None = None,
    ) -> Rollout:
        """Start the rollout of a model, and return without waiting for it.

        A new deployment gets the policy of `sluice rollout init`, and its first model serves as
        soon as it is ready. An existing deployment keeps its policy, which decides whether the
        model is promoted.

        In local mode, this starts Sluice if it is not running. In a cluster, a model that was
        trained locally is first copied to the cluster's registry, where it may get another version
        number.

        Args:
            model: A version such as `run.model`, or a URI such as `models:/churn/3`. With
                `models:/NAME@ALIAS`, the deployment follows the alias. For your own server, a
                `Server`.
            name: The name of the deployment. Defaults to the name of the model.
            labels: Whether the policy of a new deployment waits for labels. With False, it only
                compares the predictions of both models.
            label_maturity: The time within which labels arrive, such as `"60d"`.
            label_default: The label of a prediction that has none at that age, for example 0 if
                only fraud is reported.
            batch: Whether a new deployment judges on `predict_batch` jobs instead of requests.
            policy: Fields of a ModelDeployment's `spec`, such as `strategy` and `gates`. Each
                replaces the same field of the default or current policy, and None removes it.

        Raises:
            InvalidInputError: The policy is invalid, or the model is in another workspace.
            NotFoundError: The model is not registered.
        """
        from sluice_core.api.server import SERVER_PREFIX

        from sluice.services.deploy.release import deploy_model, deploy_server

        if not isinstance(model, ModelVersion | Server | str):
            raise InvalidInputError(
                f"`model` is a {type(model).__name__}",
                hint="pass a ModelVersion, such as `run.model`, or a URI, such as models:/churn/3",
                code="InvalidType",
            )
        if not isinstance(policy, Mapping | None):
            raise InvalidInputError(
                f"`policy` is a {type(policy).__name__}",
                hint="pass a dict with fields of the spec, or use `apply()` for a file",
                code="InvalidType",
            )
        request = build_deploy_request(
            SERVER_PREFIX if isinstance(model, Server) else model,
            name,
            policy,
            labels=labels,
            label_maturity=label_maturity,
            label_default=label_default,
            batch=batch,
        )
        if isinstance(model, Server):
            name = request.name
            with reword_notices(_ARGUMENTS):
                exact = deploy_server(self._target, self._workspace, request, model)
        else:
            name, exact = deploy_model(self._target, self._workspace, request)
        return Rollout(name=name, _target=self._target, _model=exact)

    @public
    @translate_errors(_ARGUMENTS)
    def write_deployment(
        self,
        name: str,
        file: PathLike | None = None,
        *,
        labels: bool = True,
        label_maturity: str | timedelta | None = None,
        label_default: str | float | None = None,
        batch: bool = False,
        server: Server | None = None,
        retrain: bool = False,
        project: PathLike | None = None,
    ) -> Path:
        """Write a commented ModelDeployment for `apply`, and return the path of the file.

        It has the newest version of the model, and the policy that `deploy` uses by default.

        Args:
            name: The name of a registered model, or with `server` a name for the deployment.
            file: The file, which must not exist. Defaults to `NAME.yaml`.
            labels: Whether the policy waits for labels.
            label_maturity: The time within which labels arrive, such as `"60d"`.
            label_default: The label of a prediction that has none at that age, for example 0 if
                only fraud is reported.
            batch: Whether the policy judges on `predict_batch` jobs instead of requests.
            server: Your own model server, instead of a registered model.
            retrain: Whether the model is retrained automatically. This may add `reserve` or
                `label_delay` to the project file.
            project: The project file to retrain. Defaults to `sluice.yaml`.
        """
        from sluice.services.deploy.new_file import write_new_file
        from sluice.services.policy.label_options import parse_policy_options

        require_text(name, "name")
        path = Path(file).expanduser() if file else None
        policy = parse_policy_options(label_maturity, label_default, labels=labels, batch=batch)
        policy |= {"retrain": retrain, "project": Path(project).expanduser() if project else None}
        with nullcontext() if server is None else reword_notices(_ARGUMENTS):
            path, _ = write_new_file(self._target, name, path, self._workspace, server, **policy)
        return make_absolute(path)

    @public
    @translate_errors(_ARGUMENTS)
    def apply(self, manifest: Manifest) -> list[Rollout]:
        """Apply deployments, templates and governance objects. Return each deployment's rollout.

        In local mode, this starts Sluice if there is a deployment and it is not running.

        Args:
            manifest: The path of a YAML file, one object as a dict, or a list of objects.
        """
        from sluice.services.deploy.apply import apply_manifest
        from sluice.services.messages.notices import inform
        from sluice.services.rollouts.waiting import find_desired

        announce = inform if self._target.traits.is_shared else lambda _: None
        target, deployments = apply_manifest(
            self._target, _to_manifest(manifest), announce, self._workspace, start=True
        )
        return [
            Rollout(name=one.metadata.name, _target=target, _model=find_desired(one.to_dict()))
            for one in deployments
        ]

    @public
    @translate_errors(_PLAN_ARGUMENTS)
    def plan(
        self,
        manifest: Manifest,
        *,
        rate: float | None = None,
        label_coverage: float = defaults.PLAN_LABEL_COVERAGE,
        label_delay: str | timedelta = defaults.PLAN_LABEL_DELAY,
        sample_rate: float | None = None,
    ) -> list[RolloutPlan]:
        """Return the steps and gates of each ModelDeployment in a manifest, without applying it.

        Args:
            manifest: A YAML file, a dict or a list of dicts.
            rate: The predictions per second that the forecast of days assumes. Defaults to 1.
            label_coverage: The share of the predictions that get a label.
            label_delay: The delay until a label arrives, such as `24h`.
            sample_rate: The share of the predictions that the ledger's database keeps. Defaults to
                that of the local ledger, or 1.
        """
        from sluice.services.policy.plan import build_plans, list_notes

        plans = build_plans(
            _to_manifest(manifest),
            self._target,
            self._workspace,
            rate=rate,
            label_coverage=label_coverage,
            label_delay=label_delay,
            sample_rate=sample_rate,
        )
        return [
            RolloutPlan(
                name=one["name"],
                strategy=one["strategy"],
                judges_quality=one["quality"]["required"],
                notes=tuple(map(render_stored, list_notes(one))),
                details=one,
            )
            for one in plans
        ]

    @public
    def delete(self, name: str, *, timeout: Seconds | None = 120) -> None:
        """Delete a deployment or another applied object, and wait until it is gone.

        Args:
            name: The name of a deployment, or `KIND/NAME`, such as `gatetemplate/house`.
            timeout: The limit for the wait in seconds or as `10m`, or None for no limit.
        """
        from sluice.services.installation.choice import choose_installation
        from sluice.services.installation.object_names import parse_object_name
        from sluice.services.rollouts.waiting import wait_for_deletion

        require_text(name, "name")
        timeout = parse_timeout(timeout)
        choose_installation(self._target).delete(name)
        kind, plain = parse_object_name(name)
        if kind is None:
            wait_for_deletion(self._target, plain, timeout)

    @public
    def deployments(self) -> list[RolloutStatus]:
        """Return the status of each deployment."""
        from sluice.services.rollouts.status import list_snapshots, open_rollouts

        snapshots = list_snapshots(self._target, open_rollouts(self._target))
        return [build_status(self._target, one) for one in snapshots]

    @public
    def rollout(self, name: str) -> Rollout:
        """Return the rollout of an existing deployment.

        Raises:
            NotFoundError: The deployment does not exist.
        """
        from sluice.services.rollouts.status import open_rollouts

        open_rollouts(self._target).find(require_text(name, "name"))
        return Rollout(name=name, _target=self._target)

    @public
    @translate_errors(_ARGUMENTS)
    def up(
        self, *, port: int | None = None, host: str | None = None, metrics_port: int | None = None
    ) -> str:
        """Start local mode unless it is running, and return its URL.

        Sluice keeps running after this process exits, until `down` or `sluice down` stops it. With
        `host` or `metrics_port`, it must not be running yet. After a crash, `port` and `host`
        default to their previous values.

        Args:
            port: The port for prediction requests. Defaults to 9000, or a free port if that is
                in use.
            host: The IP address to listen on. Defaults to 127.0.0.1. Unless it is a loopback
                address, every deployment needs `spec.access`.
            metrics_port: A port for the monitor's Prometheus metrics, on 127.0.0.1.
        """
        from sluice.services.installation.local import control as local

        self._require_local("up")
        for name, value in {"port": port, "metrics_port": metrics_port}.items():
            if value is not None and not (type(value) is int and 0 < value < 2**16):
                raise InvalidInputError(
                    f"`{name}` is {value!r}",
                    hint="pass a number from 1 to 65535, or omit it",
                    code="InvalidValue",
                )
        home, workspace = self._target.home, self._workspace
        if host is None and metrics_port is None:
            return local.ensure_running(home, workspace, port).url
        host = host and local.parse_host(host)
        port, address = local.choose_address(home, port, host, may_move=True)
        return local.start(home, port, workspace, metrics_port, address).url

    @public
    def down(self) -> None:
        """Stop local mode, if it is running. Deployments and evidence are kept on disk."""
        from sluice.services.installation.local.control import stop

        self._require_local("down")
        stop(self._target.home)

    def _require_local(self, method: str) -> None:
        if not self._target.traits.needs_start:
            raise InvalidInputError(
                f"`{method}()` controls local mode, but this client uses a cluster, where Helm"
                " installs and removes Sluice",
                code="ConflictingArguments",
            )


def build_deploy_request(
    model: ModelVersion | str,
    name: str | None,
    policy: Mapping[str, Any] | None,
    **options: Any,
) -> "DeployRequest":
    """Return the request for the arguments of `deploy`, which the deploy task shares."""
    from sluice.services.deploy.release import DeployRequest
    from sluice.services.policy.label_options import parse_policy_options

    name = "" if name is None else require_text(name, "name")
    return DeployRequest(
        model=model, name=name, policy=policy or {}, **parse_policy_options(**options)
    )


def _to_manifest(manifest: Any) -> Path | Sequence[Mapping[str, Any]]:
    if isinstance(manifest, str | os.PathLike):
        return make_absolute(manifest)
    return list(manifest) if isinstance(manifest, Sequence) else [manifest]
