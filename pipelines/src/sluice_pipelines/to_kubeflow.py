"""Compile a graph to a Kubeflow pipeline, and configure its steps for a cluster."""

import inspect
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from kfp import dsl, kubernetes
from sluice_components.kfp_component import build_component
from sluice_components.notify.component import notify
from sluice_components.notify.stage import WEBHOOK
from sluice_components.parameter import unpack
from sluice_components.predict.job import LEDGER_NAMESPACE, LEDGER_URL
from sluice_components.privacy.plan import KEY_VARIABLE, PrivacyPlan
from sluice_components.register.publish import PUBLISHER_URL
from sluice_components.register.signatures import SIGNING_KEY
from sluice_components.registry_address import REGISTRY_URI, TRACKING_URI
from sluice_features.online import STORE_VARIABLE

from sluice_pipelines.graph import RETURNED, Graph, Parameter, Task, TaskOutput
from sluice_pipelines.settings import ClusterSettings, StepSettings, find_step_of_task, is_own_task

USER: Final = 65532
"""Numeric user of our images; Kubeflow marks steps `runAsNonRoot`."""
START_SECONDS: Final = 900
"""The time allowed for each attempt to be scheduled on a node and to pull its image."""
S3_SECRETS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
S3_ADDRESSES: Final = ("AWS_ENDPOINT_URL", "AWS_DEFAULT_REGION")
MLFLOW_SECRETS: Final = (
    "MLFLOW_TRACKING_USERNAME",
    "MLFLOW_TRACKING_PASSWORD",
    "MLFLOW_TRACKING_TOKEN",
)
MLFLOW_ADDRESSES: Final = (TRACKING_URI, REGISTRY_URI, "MLFLOW_WORKSPACE", "MLFLOW_S3_ENDPOINT_URL")
SOURCE_STEPS: Final = frozenset({"fingerprint", "ingest", "fill", "predict"})
"""Steps that read sources."""
ENGINE_STEPS: Final = frozenset({"validate", "split"})
"""The other steps that connect to the engine."""
REGISTRY_STEPS: Final = frozenset({"champion", "evaluate", "register", "predict", "index-subjects"})
"""Steps that call MLflow and read or write packages in its artifact store."""
LEDGER_STEPS: Final = {
    "predict": "serving-token",
    "fingerprint-reviews": "training-token",
    "add-reviews": "training-token",
    "register": "training-token",
    "fill": "training-token",
}
"""Steps that use the ledger, each with the key of its token in the ledger's Secret."""


def build_pipeline(graph: Graph, settings: ClusterSettings | None = None) -> Any:
    """Return the Kubeflow pipeline, with its tasks configured for a cluster if there are settings.

    A pipeline with notifications has no outputs, because Kubeflow cannot return outputs from an
    exit handler.
    """
    returns = _build_return_type(graph) if settings is None or settings.notify is None else None

    def pipeline(*values: Any) -> Any:
        parameters = dict(zip(graph.parameters, values, strict=True))
        if settings is not None and settings.notify is not None:
            last = notify(pipeline=graph.name, event=settings.notify.event)
            configure_task(last.set_caching_options(enable_caching=False), "notify", settings)
            with dsl.ExitHandler(last, name=graph.activity):
                _add_tasks(graph, parameters, settings)
            return None
        outputs = _add_tasks(graph, parameters, settings)
        return outputs[RETURNED] if RETURNED in outputs else returns and returns(**outputs)

    kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
    pipeline.__signature__ = inspect.Signature(  # type: ignore[attr-defined]
        [
            inspect.Parameter(k, kind, default=v, annotation=str)
            for k, v in graph.parameters.items()
        ],
        return_annotation=returns,
    )
    return dsl.pipeline(pipeline, name=graph.name, description=graph.description)


def _build_return_type(graph: Graph) -> Any:
    """Return the type of the pipeline's only unnamed output, or a tuple of its named outputs."""
    kinds = {
        name: getattr(dsl, one.kind.__name__) for name, one in graph.outputs.items() if one.kind
    }
    build_tuple: Any = NamedTuple
    return kinds.get(RETURNED) or (build_tuple("Outputs", list(kinds.items())) if kinds else None)


def _add_tasks(
    graph: Graph, parameters: Mapping[str, Any], settings: ClusterSettings | None
) -> dict[str, Any]:
    """Add the tasks to the pipeline that is being defined, and return the graph's outputs."""
    added: dict[str, Any] = {}

    def resolve(value: Any) -> Any:
        if isinstance(value, TaskOutput):
            return added[value.task].outputs[value.name]
        return parameters[value.name] if isinstance(value, Parameter) else value

    for task in graph.tasks:
        arguments = {name: resolve(value) for name, value in task.arguments.items()}
        built = build_component(task.step, task.name if is_own_task(task.name) else "")
        added[task.name] = built(**arguments).after(*(added[one] for one in sorted(task.after)))
        _configure(added[task.name], task, graph, settings)
    return {name: resolve(output) for name, output in graph.outputs.items()}


def _configure(added: Any, task: Task, graph: Graph, settings: ClusterSettings | None) -> None:
    step = find_step_of_task(task.name)
    if not task.is_cached:
        added.set_caching_options(enable_caching=False)
    if settings is not None:
        configure_task(added, step, settings, graph.secrets)
        if step in ENGINE_STEPS:
            _add_secret_variables(added, settings, graph.engine_secrets)
        if step == "evaluate":
            _add_secret_variables(added, settings, graph.view_secrets)
        if plan := task.arguments.get("privacy"):
            _add_privacy_variables(added, settings, PrivacyPlan.model_validate(unpack(plan)))
    for name, value in task.variables.items():
        added.set_env_variable(name, value)


def configure_task(
    task: Any,
    step: str,
    settings: ClusterSettings,
    variables: Sequence[str] = (),
    limits: StepSettings | None = None,
) -> Any:
    """Apply the cluster settings to a step's task and return the task.

    Args:
        task: The Kubeflow task.
        step: The name of the step.
        settings: The cluster settings.
        variables: The variables that the project's sources use, which are keys of the Secret.
        limits: The resources and retries, for a step that `settings.steps` does not have.
    """
    limits = limits or settings.step(step)
    task.set_container_image(limits.image or settings.image)
    _set_resources(task, limits)
    _set_timeout_and_retries(task, limits)
    _set_environment(task, step, settings)
    if step in SOURCE_STEPS:
        _add_secret_variables(task, settings, variables)
    _set_volumes(task, settings)
    return task


def _add_secret_variables(task: Any, settings: ClusterSettings, variables: Sequence[str]) -> None:
    """Set each variable of a task from the Secret's key of the same name, if it has that key."""
    if variables:
        keys = _map_to_themselves(tuple(variables))
        kubernetes.use_secret_as_env(task, settings.secret, keys, optional=True)


def _add_privacy_variables(task: Any, settings: ClusterSettings, plan: PrivacyPlan) -> None:
    """Give a task the access to the erasure list and the pseudonym key that its plan needs."""
    _add_secret_variables(task, settings, [KEY_VARIABLE] if plan.needs_key else [])
    if plan.has_subjects:
        token = {"training-token": "SLUICE_LEDGER_TOKEN"}
        kubernetes.use_secret_as_env(task, settings.ledger_secret, token, optional=True)
        address = _map_to_themselves((LEDGER_URL,))
        kubernetes.use_config_map_as_env(task, settings.config_map, address, optional=True)


def secret_keys(step: str) -> tuple[str, ...]:
    """Return the Secret keys that a step receives as environment variables of the same name."""
    if step == "notify":
        return (WEBHOOK,)
    return _select_keys(step, S3_SECRETS, MLFLOW_SECRETS)


def config_map_keys(step: str) -> tuple[str, ...]:
    """Return the ConfigMap keys that a step receives."""
    ledger = (LEDGER_URL, LEDGER_NAMESPACE) if step in LEDGER_STEPS else ()
    publisher = (PUBLISHER_URL,) if step == "register" else ()
    return (*_select_keys(step, S3_ADDRESSES, MLFLOW_ADDRESSES), *ledger, *publisher)


def _select_keys(step: str, store: tuple[str, ...], registry: tuple[str, ...]) -> tuple[str, ...]:
    # MLflow proxies packages, unless its server is configured to send clients to the store.
    if step in REGISTRY_STEPS:
        return (*store, *registry)
    return store if step in SOURCE_STEPS else ()


def _set_resources(task: Any, limits: StepSettings) -> None:
    task.set_cpu_request(limits.cpu)
    task.set_cpu_limit(limits.cpu_limit)
    task.set_memory_request(limits.memory)
    task.set_memory_limit(limits.memory_limit)


def _set_timeout_and_retries(task: Any, limits: StepSettings) -> None:
    # Set this even for zero retries, because Kubeflow's defaults would retry the step.
    task.set_retry(
        num_retries=limits.retries,
        backoff_duration=f"{_pause(limits)}s",
        backoff_factor=2.0,
        backoff_max_duration=f"{find_total_seconds(limits)}s",
    )
    kubernetes.set_timeout(task, int(limits.timeout.total_seconds()))


def find_total_seconds(limits: StepSettings) -> int:
    """Return the seconds from the start of the first attempt to the end of the last.

    This includes backoff. After this time, Argo stops the running attempt and starts no more.
    """
    attempts = limits.retries + 1
    pauses = sum(list_pauses(limits))
    return attempts * (int(limits.timeout.total_seconds()) + START_SECONDS) + pauses


def list_pauses(limits: StepSettings) -> list[int]:
    """Return the seconds to wait before each retry."""
    return [_pause(limits) << retry for retry in range(limits.retries)]


def _pause(limits: StepSettings) -> int:
    return max(1, int(limits.backoff.total_seconds()))


def _set_environment(task: Any, step: str, settings: ClusterSettings) -> None:
    task.set_env_variable("HOME", "/tmp")  # noqa: S108 - the only writable folder
    secrets = _map_to_themselves(secret_keys(step))
    if step == "notify" and not (settings.notify and settings.notify.webhook):
        secrets = {}
    if secrets:
        kubernetes.use_secret_as_env(task, settings.secret, secrets, optional=True)
    if step in LEDGER_STEPS:
        token = {LEDGER_STEPS[step]: "SLUICE_LEDGER_TOKEN"}
        kubernetes.use_secret_as_env(task, settings.ledger_secret, token, optional=True)
    if step == "fill":
        url = {"url": STORE_VARIABLE}
        kubernetes.use_secret_as_env(task, settings.feature_store_secret, url, optional=True)
    if step == "register":
        key = {"key": SIGNING_KEY}
        kubernetes.use_secret_as_env(task, settings.signing_secret, key, optional=True)
    addresses = _map_to_themselves(config_map_keys(step))
    if settings.tracking_uri and addresses.pop(TRACKING_URI, ""):
        del addresses[REGISTRY_URI]  # the setting replaces both addresses
        task.set_env_variable(TRACKING_URI, settings.tracking_uri)
    if addresses:
        kubernetes.use_config_map_as_env(task, settings.config_map, addresses, optional=True)


def _set_volumes(task: Any, settings: ClusterSettings) -> None:
    user = None if settings.omit_user_ids else USER
    kubernetes.set_security_context(task, run_as_user=user, run_as_group=user, run_as_non_root=True)
    kubernetes.empty_dir_mount(task, volume_name="tmp", mount_path="/tmp")  # noqa: S108
    for path, claim in settings.claims.items():
        kubernetes.mount_pvc(task, pvc_name=claim, mount_path=path)
    if settings.pull_secrets:
        kubernetes.set_image_pull_secrets(task, list(settings.pull_secrets))


def _map_to_themselves(names: tuple[str, ...]) -> dict[str, str]:
    """Map each key to an environment variable of the same name."""
    found: Mapping[str, str] = {name: name for name in names}
    return dict(found)
