"""The installation being checked, with cached lookups that several checks share."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cached_property
from typing import Any

from pydantic import BaseModel
from sluice_core.api.backends import BackendType
from sluice_core.controller.settings import FILE, MAY_HOLD_PASSWORDS, PREFIX
from sluice_kube.resources import SELDON_SERVER, Kind
from sluice_operator.controller.settings import Settings

from sluice.services.doctor.images import build_reset_options, find_unpulled, is_of_another_version
from sluice.services.doctor.reader import Answer, Plain, Reader, Unknown
from sluice.services.doctor.suggested_commands import SuggestedCommands

INSTANCE = "app.kubernetes.io/instance"
PART_OF = "app.kubernetes.io/part-of"
CHART_NAME = "app.kubernetes.io/name"
WORKLOADS = {"Deployment": "apps/v1", "StatefulSet": "apps/v1", "Job": "batch/v1"}
WITHIN = {"Job": ("buckets",), SELDON_SERVER.kind: ("server",)}
"""The key in a chart's values under which a workload kind's image is set, if not at the top."""
CHART_OF_PART = {"monitor": "operator", "alertmanager": "prometheus"}
"""Workloads that belong to another part's chart, where their values are under their own name."""
SERVER_NAME = "seldon-server-name"
"""The label by which Seldon Core 2 identifies the Pods of a Server."""
STARTING = timedelta(minutes=3)
"""The startup grace period. It covers image pulls, database creation and the 90 seconds until gates
have their first metrics."""
IN_FILES = {f"{name}{FILE}".lower() for name in MAY_HOLD_PASSWORDS}
"""Variables that give the path of a file with a setting. The doctor does not read Secret data."""
Listed = list[Plain] | Unknown


@dataclass(frozen=True, slots=True, kw_only=True)
class OperatorSettings:
    """The settings of the operator or monitor process, read from its Deployment."""

    name: str
    account: str
    values: Mapping[str, str]
    """The settings specified in the Deployment. Defaults are not included."""

    def setting(self, name: str) -> str:
        """Return a setting or its default, formatted as an environment variable value."""
        if name in self.values:
            return self.values[name]
        default: Any = Settings.model_fields[name].get_default()
        return ",".join(default) if isinstance(default, tuple) else str(default or "")

    @property
    def namespaces(self) -> tuple[str, ...]:
        """The watched namespaces. Empty means all namespaces."""
        return tuple(filter(None, (name.strip() for name in self.setting("namespaces").split(","))))


class Installation:
    """One release in one namespace of one cluster."""

    def __init__(self, reader: Reader, commands: SuggestedCommands) -> None:
        self.reader = reader
        self.commands = commands
        self.namespace = commands.namespace
        self.release = commands.release

    @cached_property
    def version_response(self) -> Answer:
        """The API server's response to the version request."""
        return self.reader.ask("/version")

    @cached_property
    def workloads(self) -> Listed:
        """Deployments, StatefulSets and Jobs of the release, each with its kind."""
        found: list[Plain] = []
        for kind, group in WORKLOADS.items():
            listed = self.listed(group, f"{kind.lower()}s", self.selector)
            if isinstance(listed, Unknown):
                return listed
            found += [one | {"kind": kind} for one in listed]
        return found

    @cached_property
    def pods(self) -> Listed:
        """Pods of the release."""
        return self.listed("v1", "pods", self.selector)

    @cached_property
    def model_servers(self) -> list[Plain]:
        """The release's Seldon Servers in the form of workloads. Empty if they cannot be listed."""
        listed = self.listed(SELDON_SERVER.api_version, SELDON_SERVER.plural, self.selector)
        return [
            one
            | {"kind": SELDON_SERVER.kind}
            | {"spec": {"template": {"spec": one["spec"].get("podSpec") or {}}}}
            for one in ([] if isinstance(listed, Unknown) else listed)
        ]

    @cached_property
    def job_templates(self) -> Listed:
        """The Job templates of the release's CronJobs."""
        listed = self.listed("batch/v1", "cronjobs", self.selector)
        if isinstance(listed, Unknown):
            return listed
        return [one["spec"]["jobTemplate"] for one in listed]

    @property
    def backend(self) -> str:
        """The operator's `SLUICE_BACKEND`, or its default if no operator was found."""
        if isinstance(self.operator, OperatorSettings):
            return self.operator.setting("backend")
        return BackendType.SELDON_V2.value

    @cached_property
    def server_pods(self) -> list[Plain]:
        """The Pods of Seldon Servers in the namespace. Empty if they cannot be listed."""
        listed = self.listed("v1", "pods", SERVER_NAME)
        return [] if isinstance(listed, Unknown) else listed

    @property
    def selector(self) -> str:
        """The label selector for the release's objects."""
        return f"{PART_OF}=sluice,{INSTANCE}={self.release}"

    @property
    def chart(self) -> str:
        """The chart of the release: a component chart or the umbrella chart."""
        known = () if isinstance(self.workloads, Unknown) else self.workloads
        names = {get_chart(one) for one in known}
        return names.pop() if len(names) == 1 else "sluice"

    @property
    def install_command(self) -> str:
        """The command that installs the release, or its missing parts."""
        there = not isinstance(self.workloads, Unknown) and self.workloads
        return self.upgrade() if there else self.commands.install()

    def upgrade(self, *options: str, chart: str = "") -> str:
        """Return the command that upgrades the release with its current values.

        Image tags of another version are reset. If an image cannot be pulled for any other reason,
        return the command that shows the values, because an upgrade would redeploy that image.
        """
        pods = [*([] if isinstance(self.pods, Unknown) else self.pods), *self.server_pods]
        if any(not is_of_another_version(image) for image in find_unpulled(pods)):
            return self.commands.values()
        return self.commands.upgrade(chart or self.chart, *self._own_images(), *options)

    def _own_images(self) -> tuple[str, ...]:
        known = () if isinstance(self.workloads, Unknown) else self.workloads
        found: dict[str, tuple[str, ...]] = {}
        for one in (*known, *self.model_servers):
            parts = [get_chart(one)] if self.chart == "sluice" else []
            parts += CHART_OF_PART.keys() & {get_part(one)}
            parts += WITHIN.get(one.get("kind", ""), ())
            place = ".".join([*parts, "image"])
            for image in list_images(one):
                options = build_reset_options(place, image)
                if options and (get_part(one), one.get("kind")) == ("kfp", "Job"):
                    # this value is a whole reference, not a repository and a tag
                    options = ("--set", f"{place.replace('buckets', 'pipelines')}=")
                found.setdefault(place, options)
        return tuple(option for options in found.values() for option in options)

    def is_new(self, since: str | None) -> bool:
        """Return whether a timestamp is within the grace period, by the API server's clock."""
        return (
            bool(since) and self.version_response.at - datetime.fromisoformat(str(since)) < STARTING
        )

    @cached_property
    def operator(self) -> OperatorSettings | Unknown | None:
        """The settings of the release's operator, or None if it has none."""
        return self._find_settings("operator")

    @cached_property
    def monitor(self) -> OperatorSettings | Unknown | None:
        """The settings of the release's monitor, or None if it has none."""
        return self._find_settings("monitor")

    def _find_settings(self, part: str) -> OperatorSettings | Unknown | None:
        if isinstance(self.workloads, Unknown):
            return self.workloads
        found = [o for o in self.workloads if get_part(o) == part]
        return read_operator_settings(found[0]) if found else None

    @property
    def namespaces(self) -> tuple[str, ...]:
        """The namespaces to search for ModelDeployments. An empty name means all namespaces."""
        return (isinstance(self.operator, OperatorSettings) and self.operator.namespaces) or ("",)

    def listed(self, group: str, plural: str, selector: str = "", namespace: str = "") -> Listed:
        """List the objects of one kind in the namespace."""
        return self.reader.listed(
            collection_path(group, plural, namespace or self.namespace), selector
        )

    def list_watched(self, kind: Kind, selector: str = "") -> Listed:
        """List the objects of one kind in all namespaces that the operator watches."""
        found: list[Plain] = []
        for place in self.namespaces:
            listed = self.reader.listed(
                collection_path(kind.api_version, kind.plural, place), selector
            )
            if isinstance(listed, Unknown):
                return listed
            found += listed
        return found

    def one(
        self, group: str, plural: str, name: str, namespace: str = ""
    ) -> Plain | Unknown | None:
        """Return one object in the namespace."""
        return self.reader.one(
            f"{collection_path(group, plural, namespace or self.namespace)}/{name}"
        )

    def qualified_name(self, body: Plain) -> str:
        """Return an object's name, prefixed with its namespace if that is not the release's."""
        metadata = body["metadata"]
        other = metadata.get("namespace", self.namespace) != self.namespace
        return f"{metadata['namespace']}/{metadata['name']}" if other else str(metadata["name"])


def collection_path(group: str, plural: str, namespace: str = "") -> str:
    """Return the API path of a collection, in one namespace or in all."""
    root = f"/apis/{group}" if "/" in group else f"/api/{group}"
    return f"{root}/namespaces/{namespace}/{plural}" if namespace else f"{root}/{plural}"


def get_chart(workload: Plain) -> str:
    """Return the Sluice chart that a workload belongs to."""
    part = get_part(workload)
    return CHART_OF_PART.get(part, part)


def get_part(workload: Plain) -> str:
    """Return the component name of a workload."""
    return str(workload["metadata"].get("labels", {}).get(CHART_NAME, ""))


def get_pod_spec(workload: Plain) -> Plain:
    """Return the Pod spec of a workload."""
    return dict(workload["spec"]["template"]["spec"])


def list_containers(pod: Plain) -> Iterator[Plain]:
    """Yield all containers of a Pod spec, including init containers."""
    yield from pod.get("initContainers") or ()
    yield from pod.get("containers") or ()


def list_images(workload: Plain) -> tuple[str, ...]:
    """Return the images that a workload specifies. Seldon supplies those of some containers."""
    return tuple(one["image"] for one in list_containers(get_pod_spec(workload)) if "image" in one)


def read_operator_settings(deployment: Plain) -> OperatorSettings:
    """Read the settings from the Deployment of the operator or monitor."""
    pod = get_pod_spec(deployment)
    given = {
        variable["name"].removeprefix(PREFIX).lower(): variable["value"]
        for container in list_containers(pod)
        for variable in container.get("env") or ()
        if variable["name"].startswith(PREFIX) and variable.get("value")
    }
    known: type[BaseModel] = Settings
    return OperatorSettings(
        name=deployment["metadata"]["name"],
        account=pod.get("serviceAccountName", "default"),
        values={name: given[name] for name in given.keys() & {*known.model_fields, *IN_FILES}},
    )
