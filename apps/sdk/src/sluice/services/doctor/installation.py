"""The installation being checked, and the results so far.

A failed lookup raises `UnknownError`. `Doctor.check` turns it into a result, so that no check has
to test for it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache, cached_property
from http import HTTPStatus
from typing import Any, NamedTuple

from sluice_core.api.backends import BackendType
from sluice_core.controller.settings import FILE, MAY_HOLD_PASSWORDS, PREFIX
from sluice_kube.resources import SELDON_SERVER, Kind
from sluice_operator.controller.settings import Settings

from sluice.services.doctor.group import Group
from sluice.services.doctor.images import build_reset_options, find_unpulled, is_of_another_version
from sluice.services.doctor.reader import THREADS, Answer, Body, Plain, Reader, UnknownError
from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice.services.doctor.suggested_commands import SuggestedCommands

INSTANCE = "app.kubernetes.io/instance"
PART_OF = "app.kubernetes.io/part-of"
CHART_NAME = "app.kubernetes.io/name"
POD = "spec.template.spec"
"""Where a workload specifies its Pods."""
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
REVIEWS = "authorization.k8s.io/v1"


class Right(NamedTuple):
    """One verb on one resource, in one namespace or in all."""

    verb: str
    group: str
    resource: str
    subresource: str
    namespace: str

    @property
    def qualified_name(self) -> str:
        """The resource name as used by kubectl and in roles."""
        whole = ".".join(filter(None, (self.resource, self.group)))
        return "/".join(filter(None, (whole, self.subresource)))


@dataclass(frozen=True, slots=True)
class Check:
    """Records the results for one object. Problems suggest `step`, unless they name a command."""

    doctor: "Doctor"
    subject: str
    step: str = ""

    def ok(self, message: str) -> None:
        """Record that the object works."""
        self.record(CheckStatus.OK, message)

    def warn(self, message: str, step: str = "") -> None:
        """Record that the object works but needs attention."""
        self.record(CheckStatus.WARNING, message, step or self.step)

    def fail(self, message: str, step: str = "", *, is_minor: bool = False) -> None:
        """Record that the object does not work. A minor problem is only a warning."""
        status = CheckStatus.WARNING if is_minor else CheckStatus.FAILURE
        self.record(status, message, step or self.step)

    def absent(self, message: str) -> None:
        """Record that an optional object is not installed."""
        self.record(CheckStatus.NOT_INSTALLED, message)

    def skip(self, message: str, step: str = "") -> None:
        """Record why the check could not be run."""
        self.record(CheckStatus.NOT_ASKED, message, step)

    def record(self, status: CheckStatus, message: str, step: str = "") -> None:
        """Add a result to the group that is running."""
        result = CheckResult(self.doctor.group, self.subject, status, message, step)
        self.doctor.results.append(result)


@dataclass(frozen=True, slots=True, kw_only=True)
class Process:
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


class Doctor:
    """Examines one release in one namespace of one cluster. It makes each lookup once."""

    def __init__(self, reader: Reader, commands: SuggestedCommands) -> None:
        self.reader, self.commands = reader, commands
        self.namespace, self.release = commands.namespace, commands.release
        self.selector = f"{PART_OF}=sluice,{INSTANCE}={self.release}"
        self.group = Group.CLUSTER
        self.results: list[CheckResult] = []
        self._listed = cache(reader.ask_list)

    @cached_property
    def version_response(self) -> Answer:
        """The API server's response to the version request."""
        return self.reader.ask("/version")

    def run(self, group: Group, check: Callable[["Doctor"], None]) -> list[CheckResult]:
        """Run a check, and return the results that it has recorded."""
        self.group, self.results = group, []
        check(self)
        return self.results

    def about(self, subject: str, step: str = "") -> Check:
        """Return the recorder for an object that has been looked up already."""
        return Check(self, subject, step)

    @contextmanager
    def check(self, subject: str, step: str = "") -> Iterator[Check]:
        """Yield the recorder for an object. A failed lookup ends the block as `not asked`."""
        it = self.about(subject, step)
        try:
            yield it
        except UnknownError as error:
            suggest = (
                self.commands.list_permissions if error.answer.refused else self.commands.readyz
            )
            it.skip(str(error), suggest())

    def list_all(
        self, kind: Kind | str, selector: str = "", namespace: str | None = None, **how: bool
    ) -> list[Body]:
        """List a kind in the release's namespace, in another one, or with "" in all."""
        found = self._listed(self.path(kind, namespace), selector, **how).require()
        return list(map(Body, found.find("items", ())))

    def list_known(
        self, kind: Kind | str, selector: str = "", namespace: str | None = None
    ) -> list[Body]:
        """Like `list_all`, but return nothing if the lookup fails."""
        with suppress(UnknownError):
            return self.list_all(kind, selector, namespace)
        return []

    def list_watched(self, kind: Kind, selector: str = "") -> list[Body]:
        """List a kind in all namespaces that the operator watches."""
        return [
            one for place in self.watched or ("",) for one in self.list_all(kind, selector, place)
        ]

    def get(
        self, kind: Kind | str, name: str, namespace: str | None = None, **how: bool
    ) -> Body | None:
        """Return one object, or None if it does not exist."""
        return self.reader.one(f"{self.path(kind, namespace)}/{name}", **how)

    def is_served(self, kind: Kind, namespace: str | None = None) -> bool:
        """Return whether the API server may know a kind."""
        return self._listed(self.path(kind, namespace), "").code != HTTPStatus.NOT_FOUND

    def list_refused(self, rights: Iterable[Right], account: str = "") -> list[Right]:
        """Return the rights that a service account, or by default the user, does not have."""
        kind, who = "SelfSubjectAccessReview", dict[str, Any]()
        if account:
            kind, groups = "SubjectAccessReview", "system:serviceaccounts"
            who["user"] = f"system:serviceaccount:{self.namespace}:{account}"
            who["groups"] = [groups, f"{groups}:{self.namespace}", "system:authenticated"]

        def review(right: Right) -> Right | None:
            spec = who | {"resourceAttributes": right._asdict()}
            body = {"apiVersion": REVIEWS, "kind": kind, "spec": spec}
            answer = self.reader.ask(f"/apis/{REVIEWS}/{kind.lower()}s", body=body)
            return None if answer.require()["status"]["allowed"] else right

        with ThreadPoolExecutor(THREADS) as pool:
            return list(filter(None, pool.map(review, dict.fromkeys(rights))))

    def path(self, kind: Kind | str, namespace: str | None = None) -> str:
        """Return the API path of a collection, given as a `Kind` or as `VERSION/PLURAL`."""
        name = kind if isinstance(kind, str) else f"{kind.api_version}/{kind.plural}"
        group, _, plural = name.rpartition("/")
        root = f"/apis/{group}" if "/" in group else f"/api/{group}"
        place = self.namespace if namespace is None else namespace
        return f"{root}/namespaces/{place}/{plural}" if place else f"{root}/{plural}"

    def list_workloads(self) -> list[Body]:
        """List the Deployments, StatefulSets and Jobs of the release, each with its kind."""
        return [
            Body(one, kind=kind)
            for kind, group in WORKLOADS.items()
            for one in self.list_all(f"{group}/{kind.lower()}s", self.selector)
        ]

    def list_model_servers(self) -> list[Body]:
        """List the release's Seldon Servers in the form of workloads, if they can be listed."""
        return [
            Body(one, kind="Server", spec={"template": {"spec": one.find("spec.podSpec", {})}})
            for one in self.list_known(SELDON_SERVER, self.selector)
        ]

    def find_process(self, part: str) -> Process | None:
        """Return the settings of the release's operator or monitor, or None if it has none."""
        found = next((one for one in self.list_workloads() if get_part(one) == part), None)
        if found is None:
            return None
        given = {
            variable["name"].removeprefix(PREFIX).lower(): variable["value"]
            for container in list_containers(found.find(POD))
            for variable in container.get("env") or ()
            if variable["name"].startswith(PREFIX) and variable.get("value")
        }
        return Process(
            name=found.name,
            account=found.find(f"{POD}.serviceAccountName", "default"),
            values={key: given[key] for key in given.keys() & {*Settings.model_fields, *IN_FILES}},
        )

    @cached_property
    def operator(self) -> Process | None:
        """The settings of the operator, if they are known."""
        with suppress(UnknownError):
            return self.find_process("operator")
        return None

    @property
    def backend(self) -> str:
        """The operator's `SLUICE_BACKEND`, or its default if no operator was found."""
        return self.operator.setting("backend") if self.operator else BackendType.SELDON_V2

    @property
    def watched(self) -> tuple[str, ...]:
        """The namespaces that the operator is limited to, if any."""
        return self.operator.namespaces if self.operator else ()

    def is_new(self, since: str | None) -> bool:
        """Return whether a timestamp is within the grace period, by the API server's clock."""
        return bool(since and self.measure_age(since) < STARTING)

    def measure_age(self, since: str) -> timedelta:
        """Return the time since a timestamp, by the API server's clock."""
        return self.version_response.at - datetime.fromisoformat(since)

    def qualify(self, body: Body) -> str:
        """Return an object's name, prefixed with its namespace if that is not the release's."""
        return (
            body.name if body.namespace in {"", self.namespace} else f"{body.namespace}/{body.name}"
        )

    def describe(self, kind: Kind, body: Body) -> str:
        """Return the command that describes an object of a custom kind."""
        return self.commands.describe(f"{kind.plural}.{kind.group}", body.name, body.namespace)

    @property
    def chart(self) -> str:
        """The chart of the release: a component chart or the umbrella chart."""
        names = set(map(get_chart, self._list_known_workloads()))
        return names.pop() if len(names) == 1 else "sluice"

    @property
    def install_command(self) -> str:
        """The command that installs the release, or its missing parts."""
        return self.upgrade() if self._list_known_workloads() else self.commands.install()

    def upgrade(self, *options: str, chart: str = "") -> str:
        """Return the command that upgrades the release with its current values.

        Image tags of another version are reset. If an image cannot be pulled for any other reason,
        return the command that shows the values, because an upgrade would redeploy that image.
        """
        pods = self.list_known("v1/pods", self.selector) + self.list_known("v1/pods", SERVER_NAME)
        if not all(map(is_of_another_version, find_unpulled(pods))):
            return self.commands.values()
        return self.commands.upgrade(chart or self.chart, *self._reset_images(), *options)

    def _list_known_workloads(self) -> list[Body]:
        with suppress(UnknownError):
            return self.list_workloads()
        return []

    def _reset_images(self) -> list[str]:
        found: dict[str, tuple[str, ...]] = {}
        for one in self._list_known_workloads() + self.list_model_servers():
            parts = [get_chart(one)] if self.chart == "sluice" else []
            parts += CHART_OF_PART.keys() & {get_part(one)}
            place = ".".join([*parts, *WITHIN.get(one["kind"], ()), "image"])
            for image in list_images(one):
                options = build_reset_options(place, image)
                if options and (get_part(one), one["kind"]) == ("kfp", "Job"):
                    # this value is a whole reference, not a repository and a tag
                    options = ("--set", f"{place.replace('buckets', 'pipelines')}=")
                found.setdefault(place, options)
        return [option for options in found.values() for option in options]


def get_chart(workload: Body) -> str:
    """Return the Sluice chart that a workload belongs to."""
    return CHART_OF_PART.get(get_part(workload), get_part(workload))


def get_part(workload: Body) -> str:
    """Return the component name of a workload."""
    return workload.labels.get(CHART_NAME, "")


def list_containers(pod: Plain) -> list[Body]:
    """Return all containers of a Pod spec, including init containers."""
    return [Body(one) for key in ("initContainers", "containers") for one in pod.get(key) or ()]


def list_images(workload: Body) -> list[str]:
    """Return the images that a workload specifies. Seldon supplies those of some containers."""
    return [one["image"] for one in list_containers(workload.find(POD)) if "image" in one]
