"""`sluice rollout init --retrain -n`: the ConfigMap and the CronJob that retrain in a cluster."""

import re
import shlex
from collections.abc import Callable
from copy import deepcopy
from pathlib import Path
from typing import Any, Final

import yaml
from sluice_base.text import Text
from sluice_components.errors import ComponentError
from sluice_components.project.config import Project
from sluice_components.project.includes import inline_schemas, inline_views
from sluice_components.project.own_code import find_own_code, get_section
from sluice_components.project.yaml_document import read_document
from sluice_core.api.load import load
from sluice_core.errors import SpecError
from sluice_monitor.retraining.job import RETRAINS_LABEL
from sluice_pipelines.settings import FILE, ClusterSettings
from typing_extensions import override

from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.cluster.sources import find_local_sources
from sluice.services.installation.cluster_services import ClusterServices, connect
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn
from sluice.services.policy.retraining_draft import name_cron_job, read_project
from sluice.services.training.installation import add_installed_settings, upload_local_sources
from sluice.services.training.job import build_pod
from sluice.services.training.remote import PipelineOptions

Plain = dict[str, Any]
_WORKER: Final = ("sluice_monitor.retraining.worker", f"/project/{PROJECT_FILE}")
_AMBIGUOUS: Final = re.compile(r"[yYnN]|[-+.0-9].*")
"""Strings that PyYAML leaves unquoted, although kubectl or YAML 1.2 may read another type."""
_HEAD: Final = """\
# A copy of the project, and the template of the Jobs that retrain it. Apply it with kubectl.
# After you change the project, delete this file and run `sluice rollout init --retrain` again.
"""


def write_with_jobs(
    target: Target, name: str, file: Path, project: Path, write_deployment: Callable[[], str]
) -> str:
    """Write the deployment and, next to it, both objects. Return the next steps.

    If only the deployment exists and it names the CronJob, it is kept.
    """
    jobs = file.with_name(f"{file.stem}-retraining.yaml")
    is_update = not jobs.exists() and _uses_cron_job(file, name)
    steps = f"kept {file}" if is_update else write_deployment()
    if jobs.exists():
        return Text("{}\nkept {}; to update it, delete it and repeat this command", steps, jobs)
    with connect(target) as installation:
        jobs.write_text(_format_objects(project, name, installation), encoding="utf-8")
    context = ("--context", target.context) if target.context else ()
    # Without --server-side, kubectl repeats the project's code in an annotation of at most 256 KiB.
    command = shlex.join(("kubectl", "apply", "--server-side", "-f", str(jobs), *context))
    return Text("{}\ncreated {}; retraining needs it, so run `{}`", steps, jobs, command)


def _uses_cron_job(file: Path, name: str) -> bool:
    try:
        retraining = load(file).spec.retraining
    except SpecError:
        return False
    return retraining is not None and retraining.cron_job == name_cron_job(name)


def _format_objects(file: Path, model: str, installation: ClusterServices) -> str:
    """Return both objects for a project file, with the settings that `sluice train -n` uses."""
    project = read_project(file, model).project
    options = add_installed_settings(PipelineOptions(file=file, settings=None), installation)
    settings = options.load_cluster().settings
    if not settings.base and any(source.is_local for source in project.sources):
        settings = settings.model_copy(update={"base": _upload(project, file, installation)})
    stated = settings.model_dump(mode="json", exclude_unset=True, exclude={"deploy"})
    data = {str(PROJECT_FILE): _copy_project(file, project), FILE: yaml.safe_dump(stated)}
    if function := project.features.function:
        data[function.file] = function.source
    name = name_cron_job(model)
    metadata = {"name": name, "namespace": settings.namespace}
    objects = (
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data},
        build_cron_job(name, model, settings, has_search=bool(project.tune)),
    )
    return _HEAD + yaml.dump_all(objects, Dumper=_BlockDumper, sort_keys=False, allow_unicode=True)


def build_cron_job(
    name: str, deployment: str, settings: ClusterSettings, *, has_search: bool = False
) -> Plain:
    """Build the suspended CronJob, which reads the project from the ConfigMap of the same name.

    It gets no signing key, because backtests run the candidates' code from the same template.
    """
    limits = settings.step("tune" if has_search else "train")
    pod = build_pod(settings.model_copy(update={"deploy": None}), limits, name, _WORKER)
    worker = pod["containers"][0]
    worker["env"] = [one for one in worker["env"] if one["name"] != "SLUICE_SIGNING_KEY"]
    labels, template = {RETRAINS_LABEL: deployment}, {"spec": {"template": {"spec": pod}}}
    return {
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": {"name": name, "namespace": settings.namespace, "labels": labels},
        "spec": {"suspend": True, "schedule": "@yearly", "jobTemplate": template},
    }


def _upload(project: Project, file: Path, installation: ClusterServices) -> str:
    """Return the location of a copy of the local sources, or an empty string."""
    remedy = f"use a URL as the source, or set `base` in {FILE}"
    try:
        base = upload_local_sources(find_local_sources(project, file.parent), installation)
    except ComponentError as error:
        warn(f"{file}: retraining will fail: {error.problem}; {remedy}")
        return ""
    warn(f"{file}: retraining reads a copy of the local files, which gets no new rows; {remedy}")
    return base


def _copy_project(file: Path, project: Project) -> str:
    """Return the project's text, including its shared views, Avro schemas and own code."""
    stated = read_document(file).values
    whole = deepcopy(inline_schemas(inline_views(stated, file.parent).values, file.parent)[0])
    for path, code in find_own_code(project):  # the keys of a ConfigMap cannot have folders
        section = get_section(whole, path[:-1])
        section[path[-1]] = code.model_dump(mode="json", exclude={"digest"})
    if whole == stated:
        return file.read_text(encoding="utf-8-sig")
    return yaml.dump(whole, Dumper=_BlockDumper, sort_keys=False, allow_unicode=True)


class _BlockDumper(yaml.SafeDumper):
    """Writes the text of a file as a literal block, so that it can be read and edited."""

    @override
    def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> yaml.ScalarNode:
        if tag == yaml.SafeLoader.DEFAULT_SCALAR_TAG and _AMBIGUOUS.fullmatch(value):
            style = '"'
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)
