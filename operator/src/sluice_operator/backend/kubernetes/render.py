"""Renders the objects of one revision from the chart's PodTemplate. No I/O.

The template decides the image, the account, the volumes and the privileges. A spec adds only its
model, a Secret, memory and replicas, and can select one of the template's environments.

The allowlists for the URL or image of a revision are annotations of the templates, which teams
cannot edit.
"""

import hashlib
import json
from collections.abc import Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass
from functools import partial

from sluice_base.allowlist import format_host, is_image_listed, is_url_listed, qualify_image
from sluice_core.api.backends import SERVER_PORT, name_server
from sluice_core.api.server import Server, ServerRequest
from sluice_core.types import DesiredTraffic, Revision
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    AUTOSCALER,
    DEPLOYMENT,
    DEPLOYMENT_LABEL,
    DISRUPTION_BUDGET,
    MANAGED_BY,
    SERVICE,
    Object,
)

from sluice_operator.backend.autoscaler import render_behavior, render_metric
from sluice_operator.backend.kubernetes.routes import PINS_KEY, name_routes
from sluice_operator.backend.model_uri import PROXIED_SCHEME
from sluice_operator.backend.objects import (
    REVISION_ANNOTATION,
    SERVER_LABEL,
    STORAGE_ANNOTATION,
    TRIED_ANNOTATION,
    DesiredObject,
    annotation,
    parse_quantity,
)
from sluice_operator.backend.observed import ObservedObjects
from sluice_operator.backend.target import (
    DeploymentTarget,
    choose_secret,
    follows_spec,
    retry_annotation,
)
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import POD_TEMPLATE, SERVER_TEMPLATE

REVISION_LABEL = REVISION_ANNOTATION
CAPABILITIES_ANNOTATION = "sluice.dev/capabilities"
ENVIRONMENTS_ANNOTATION = "sluice.dev/environments"
IMAGE_ANNOTATION = "sluice.dev/environment-image"
TEMPLATE_ANNOTATION = "sluice.dev/template-digest"
SECRET_ANNOTATION = "sluice.dev/secret"  # noqa: S105 - a name
MEMORY_ANNOTATION = "sluice.dev/memory"
CREDENTIALS = "/etc/sluice/credentials"
DIGEST_DIGITS = 16
"""How much of an image's digest a requirement must state. All of it would not fit."""
MIN_READY_SECONDS = 2
"""Gives kube-proxy time to add a ready Pod to its Service."""

URL_TEMPLATE, IMAGE_TEMPLATE = "sluice-model-url", "sluice-model-image"
_TEMPLATES = (SERVER_TEMPLATE, URL_TEMPLATE, IMAGE_TEMPLATE)
ALLOWED_ANNOTATION = "sluice.dev/allowed"
LOCATION_ANNOTATION = "sluice.dev/location"
"""The URL or the image of a revision's Deployment."""


def find_refusal(target: DeploymentTarget, revision: Revision, uri: str, template: Object) -> str:
    """Return why this backend cannot serve a revision, with the remedy, or ""."""
    images = _select_environments(revision, template)
    if len(set(images.values())) > 1:
        return f"model.requirements: {', '.join(images)} are different environments; keep only one"
    offered = [*annotation(template, CAPABILITIES_ANNOTATION).split(","), *images]
    if missing := [one for one in revision.requirements if one not in offered]:
        name = missing[0].partition("@")[0]
        if image := _read_environments(template).get(name):
            return (
                f"model.requirements: {missing[0]} does not identify the allowed image {image};"
                f" write {_format_requirement(name, image)} to use that image"
            )
        return (
            f"model.requirements: the PodTemplate {SERVER_TEMPLATE} does not offer"
            f" {', '.join(missing)}; remove it, or add it to `server.capabilities` or"
            " `server.environments` in the seldon chart"
        )
    if target.backend.server:
        return "backend.server: the Kubernetes backend has no Servers; remove this field"
    server = revision.server
    schemes = ("s3://",) if server else ("s3://", PROXIED_SCHEME)
    if (server is None or server.sample) and not uri.startswith(schemes):
        field, what = ("sample", "sample") if server else ("uri", "package")
        return (
            f"model.{field}: the Kubernetes backend cannot download {uri}; store the {what} in an"
            " S3-compatible bucket, as s3://BUCKET/PATH"
        )
    return _find_conflict(server, template) if server else ""


def _select_environments(revision: Revision, template: Object) -> dict[str, str]:
    """Return the image of each allowed environment that the revision requires.

    A requirement includes the digest, so another image is another revision with its own approval.
    """
    allowed = {_format_requirement(*one): one[1] for one in _read_environments(template).items()}
    return {name: allowed[name] for name in revision.requirements if name in allowed}


def _read_environments(template: Object) -> dict[str, str]:
    return dict(json.loads(annotation(template, ENVIRONMENTS_ANNOTATION) or "{}"))


def _format_requirement(name: str, image: str) -> str:
    return f"{name}@{image.rpartition(':')[2][:DIGEST_DIGITS]}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Renderer:
    """The inputs from which a deployment's objects are rendered."""

    target: DeploymentTarget
    routing: DesiredTraffic
    seen: ObservedObjects
    templates: Mapping[str, Object]
    workloads: Mapping[str, Object]
    """The present Deployment of each revision."""

    def render(self, revision: Revision) -> Iterator[DesiredObject]:
        """Yield the objects of a revision whose URI is known."""
        if name_template(get_location(revision)) not in self.templates:  # it keeps its Pods
            return
        name, labels = name_server(revision.name), {**SERVER_LABEL, REVISION_LABEL: revision.name}
        build = partial(DesiredObject, name=name, labels=labels, epoch=self.routing.epoch)
        # The gateway keeps the caller's Host header, by which an Istio sidecar would route HTTP.
        ports = [{"name": "http", "port": SERVER_PORT, "targetPort": "http", "appProtocol": "tcp"}]
        yield build(kind=SERVICE, spec={"selector": labels, "ports": ports})
        yield self._render_workload(revision, labels)
        budget = {"maxUnavailable": 1, "unhealthyPodEvictionPolicy": "AlwaysAllow"}
        yield build(kind=DISRUPTION_BUDGET, spec={"selector": {"matchLabels": labels}, **budget})
        if scaling := self.target.autoscaling:
            scaled = {"apiVersion": DEPLOYMENT.api_version, "kind": DEPLOYMENT.kind, "name": name}
            spec = {
                "scaleTargetRef": scaled,
                "minReplicas": scaling.min_replicas,
                "maxReplicas": scaling.max_replicas,
                "metrics": [render_metric(self.target.deployment)],
                "behavior": render_behavior(scaling),
            }
            yield build(kind=AUTOSCALER, spec=spec)

    def _render_workload(self, revision: Revision, labels: Mapping[str, str]) -> DesiredObject:
        present, settings = self.workloads.get(revision.name), self._choose_settings(revision)
        pod = self._render_pod(revision, labels, settings)
        digest = hashlib.sha256(json.dumps(pod, sort_keys=True).encode()).hexdigest()[:16]
        is_outdated = present is not None and annotation(present, TEMPLATE_ANNOTATION) != digest
        return DesiredObject(
            kind=DEPLOYMENT,
            name=name_server(revision.name),
            labels=labels,
            annotations={**settings, TEMPLATE_ANNOTATION: digest},
            epoch=self.routing.epoch,
            replaced=("template",) if is_outdated else (),
            spec={
                "replicas": self._count_replicas(revision),
                "minReadySeconds": MIN_READY_SECONDS,
                "revisionHistoryLimit": 1,
                "strategy": {"rollingUpdate": {"maxUnavailable": 0}},
                "selector": {"matchLabels": labels},
                "template": pod,
            },
        )

    def _choose_settings(self, revision: Revision) -> dict[str, str]:
        """Return the settings as annotations. The spec's memory and Secret are for its model."""
        target, routing, seen, name = self.target, self.routing, self.seen, revision.name
        present = self.workloads.get(name)
        secret, memory, tried = (
            annotation(present, key) if present else None
            for key in (SECRET_ANNOTATION, MEMORY_ANNOTATION, TRIED_ANNOTATION)
        )
        if memory is None and name in target.running:
            memory = target.running[name].memory
        is_first = revision == routing.stable and name == target.candidate  # as `model.baseline`
        if (
            memory is None
            or (is_first and revision.server)
            or follows_spec(target, routing, revision, seen)
        ):
            memory = target.memory
        secret = choose_secret(target, routing, revision, seen, secret)
        settings = {
            LOCATION_ANNOTATION: get_location(revision),
            STORAGE_ANNOTATION: seen.uris[name],
            SECRET_ANNOTATION: revision.server.secret_name if revision.server else secret,
            MEMORY_ANNOTATION: memory,
            IMAGE_ANNOTATION: self._choose_image(revision),
            TRIED_ANNOTATION: retry_annotation(routing, revision, name, seen, tried or ""),
        }
        return {key: value for key, value in settings.items() if value}

    def _choose_image(self, revision: Revision) -> str:
        """Return the image of its environment, or "". It keeps one that is no longer offered."""
        template = self.templates[name_template(get_location(revision))]
        if images := _select_environments(revision, template):
            return next(iter(images.values()))
        present = self.workloads.get(revision.name)
        offered = annotation(template, CAPABILITIES_ANNOTATION).split(",")
        if present is None or set(revision.requirements) <= set(offered):
            return ""
        return annotation(present, IMAGE_ANNOTATION)

    def _count_replicas(self, revision: Revision) -> int:
        """Keep the number that a scaler has set. A new revision starts with stable's."""
        if self.target.replicas:
            return self.target.replicas
        stable, scaling = self.routing.stable or revision, self.target.autoscaling
        like = self.workloads.get(revision.name) or self.workloads.get(stable.name)
        least = scaling.min_replicas if scaling else 1
        if like is None and (moving := self.target.running.get(stable.name)):
            return max(moving.replicas, least)
        return max(int(like["spec"]["replicas"]) if like else 0, least)

    def _render_pod(
        self, revision: Revision, labels: Mapping[str, str], settings: Mapping[str, str]
    ) -> Plain:
        target, relayed = self.target, revision.server or Server()
        template = deepcopy(self.templates[name_template(get_location(revision))]["template"])
        spec, metadata = template["spec"], template.get("metadata") or {}
        download, server = spec["initContainers"][0], spec["containers"][0]
        options = {
            "uri": settings[STORAGE_ANNOTATION],
            "deployment": target.deployment,
            "revision": revision.name,
            "digest": revision.digest,
            "ledger": target.ledger,
        }
        if not (revision.digest or relayed.is_relayed):
            key = {"name": name_routes(target.deployment), "key": PINS_KEY, "optional": True}
            pins = {"name": "SLUICE_PINS", "valueFrom": {"configMapKeyRef": key}}
            download["env"] = [*download.get("env", ()), pins]
        if image := settings.get(IMAGE_ANNOTATION):
            server["image"] = image  # the download, which has credentials, keeps the chart's image
        if relayed.is_relayed:
            options |= {"server": _format_relay_settings(relayed), "digest": ""}
            timeout = (relayed.request or ServerRequest()).timeout_seconds
            spec["terminationGracePeriodSeconds"] += timeout
        if relayed.image:
            server = spec["initContainers"][1]
            _fill_container(server, relayed)
        if secret := settings.get(SECRET_ANNOTATION):
            # Kubernetes reports a missing volume only in an event, so its reader reports it.
            volume = {"name": "credentials", "secret": {"secretName": secret, "optional": True}}
            reader, option = (server, "url-secret") if relayed.url else (download, "credentials")
            options[option] = folder = f"{CREDENTIALS}/{secret}"
            spec["volumes"].append(volume)
            reader["volumeMounts"].append({"name": "credentials", "mountPath": folder})
        download["args"] = [f"--{k}={_escape_variables(value)}" for k, value in options.items()]
        if memory := settings.get(MEMORY_ANNOTATION):
            _raise_memory(server.setdefault("resources", {}), memory)
        spec["affinity"] = spec.get("affinity") or _prefer_other_nodes(labels)
        own = {**labels, **MANAGED_BY, DEPLOYMENT_LABEL: target.deployment}
        tried = {TRIED_ANNOTATION: settings.get(TRIED_ANNOTATION, "")}
        return {
            "metadata": {
                "labels": metadata.get("labels", {}) | own,
                "annotations": metadata.get("annotations", {}) | tried,
            },
            "spec": spec,
        }


def _prefer_other_nodes(labels: Mapping[str, str]) -> Plain:
    term = {"labelSelector": {"matchLabels": labels}, "topologyKey": "kubernetes.io/hostname"}
    preferred = [{"weight": 100, "podAffinityTerm": term}]
    return {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}


def _raise_memory(resources: Plain, memory: str) -> None:
    """Never lower the template's amounts, which also cover the server and its requests."""
    resources.setdefault("requests", {}).setdefault("memory", memory)
    for amounts in (resources["requests"], resources.get("limits", {})):
        if "memory" in amounts:
            amounts["memory"] = max(amounts["memory"], memory, key=parse_quantity)


def read_templates(store: ObjectCache, namespace: str) -> dict[str, Object]:
    """Return the backend's cached PodTemplates by name."""
    return {name: one for name in _TEMPLATES if (one := store.get(POD_TEMPLATE, namespace, name))}


def get_location(revision: Revision) -> str:
    """Return the URL or the image of a revision, or "" for a package."""
    return (revision.server.url or revision.server.image or "") if revision.server else ""


def name_template(location: str) -> str:
    """Return the name of the PodTemplate for a result of `get_location`."""
    if not location:
        return SERVER_TEMPLATE
    return URL_TEMPLATE if location.startswith(("http://", "https://")) else IMAGE_TEMPLATE


def describe_unlisted(location: str, template: Object | None) -> str:
    """Return what an administrator must add to allow a URL or an image, or "" if it is allowed."""
    entries = annotation(template, ALLOWED_ANNOTATION).split() if template else ()
    if name_template(location) == URL_TEMPLATE:
        field, entry, value = "url", format_host(location), "allowedHosts"
        is_listed = is_url_listed(location, entries)
    else:
        field, entry, value = "image", qualify_image(location).partition("@")[0], "allowedImages"
        is_listed = is_image_listed(location, entries)
    backend = "" if template else ", and set global.backend to Both or Kubernetes"
    remedy = f"an administrator must add it to the Helm value seldon.relay.{value}{backend}"
    return "" if is_listed else f"model.{field}: {entry} is not allowed in this namespace; {remedy}"


def _find_conflict(server: Server, template: Object) -> str:
    """Return why an allowed server cannot run in its template, with the remedy, or ""."""
    if server.image and name_template(server.image) != IMAGE_TEMPLATE:
        return "model.image: an image has no scheme; remove it, or use model.url"
    taken = [one["containerPort"] for one in template["template"]["spec"]["containers"][0]["ports"]]
    if server.image and server.port in taken:
        return (
            f"model.port: the relay in the same Pod listens on {server.port}; choose another port"
            " with model.args or model.env"
        )
    return ""


def _format_relay_settings(server: Server) -> str:
    """Return the relay's `parameters.server` as JSON."""
    own = {"url": f"http://127.0.0.1:{server.port}"} if server.image else {}
    return json.dumps(server.to_dict() | own, sort_keys=True)


def _fill_container(container: Plain, server: Server) -> None:
    """Set the only fields of the user's container that come from the spec."""
    # A runtime may search other registries for a short name.
    container["image"] = qualify_image(server.image or "")
    for field, words in (("command", server.command), ("args", server.args)):
        if words:
            container[field] = list(map(_escape_variables, words))
    values = {one["name"]: one["value"] for one in container["env"]}
    values |= {one.name: _escape_variables(one.value) for one in server.env or ()}
    container["env"] = [  # the API server omits an empty value
        {"name": name, **({"value": value} if value else {})} for name, value in values.items()
    ]


def _escape_variables(text: str) -> str:
    """Keep Kubernetes from replacing $(NAME) with a variable, such as the object store's key."""
    return text.replace("$", "$$")
