"""Rules for a model that runs in a server of its own."""

import re
from collections.abc import Callable

from sluice_core.api.metric import SCORE_METRICS, Metric
from sluice_core.api.server import SERVER_PREFIX, Method, Server, is_server_uri
from sluice_core.api.v1alpha1 import BackendType, Model, Spec, StrategyType
from sluice_core.api.validation.rule import Rule, SectionRules

_MODEL = SectionRules(lambda spec: spec.model)
_RELAYED = SectionRules(lambda spec: spec.model if spec.model.is_relayed else None)
_RESPONSE = SectionRules(lambda spec: spec.model.response)
_SETTINGS = [name for name in (*Server.model_fields, "baseline") if name != "secret_name"]
_SCORE_METRICS = [one.value for one in sorted(SCORE_METRICS - {Metric.TOP_PRECISION})]
_MIRRORING_TYPES = [StrategyType.SHADOW.value, StrategyType.BLUE_GREEN.value]
_BINARY = 2
_DOT_SEGMENT = "//|/[.][.]?(/|$)"


def _is_package_or_server(model: Model, _: Spec) -> bool:
    if not model.uri or is_server_uri(model.uri):
        return model.version is not None and "uri" not in model.model_fields_set
    return all(getattr(model, name) is None for name in _SETTINGS)


def _mirrors(spec: Spec) -> bool:
    if steps := spec.strategy.steps:
        return any(step.mirror and step.mirror.percent for step in steps)
    return spec.strategy.type in _MIRRORING_TYPES


def _fits_goal(model: Model, _: Spec) -> bool:
    if model.objective is None or model.is_judged_on_feedback:
        return True
    count = len(model.response.classes) if model.response else 0
    return {"amount": count == 0, "classify": count > 0}.get(model.objective.goal, count == _BINARY)


def _fits_feedback(model: Model, _: Spec) -> bool:
    if not model.is_judged_on_feedback:
        return not (model.request and model.request.method is Method.GET)
    probes = model.identity and model.identity.probes
    return model.is_relayed and not (
        model.response or model.sample or model.allow_mirroring or probes
    )


def _build_relay_rule(
    name: str, cel: str, holds: Callable[[Model, Spec], object], message: str
) -> Rule:
    """Build a rule on the whole spec that applies only to a URL or an image."""
    return _RELAYED.build(
        name=name,
        at="spec",
        cel=f"!(has(self.model.url) || has(self.model.image)) || ({cel})",
        holds=lambda model, spec: bool(holds(model, spec)),
        message=message,
    )


_CLASSES = "(has(self.response) ? self.response.classes.size() : 0)"
_IS_FEEDBACK = "(has({0}.objective) && {0}.objective.goal == 'feedback')"
_LACKS_POSITIVE = (
    "(has({0}.objective) && {0}.objective.goal == 'detect' && has({0}.response)"
    " && {0}.response.classes.size() == 2 && !has({0}.response.positive))"
)
NEEDS_POSITIVE = Rule(
    name="detector-names-its-class",
    at="",
    cel=f"!{_LACKS_POSITIVE.format('self.spec.model')}"
    f" || (oldSelf.hasValue() && {_LACKS_POSITIVE.format('oldSelf.value().spec.model')})",
    message="spec.model.response.positive: the goal detect needs the class to find; set it to the"
    " rare class",
    allows_existing=True,
)
"""Python checks it for manifests only, because stored deployments may lack the field."""


def lacks_positive(model: Model) -> bool:
    """Return whether a detector leaves open which of its classes it must find."""
    is_detector = model.objective is not None and model.objective.goal == "detect"
    return is_detector and model.response is not None and not model.response.positive


SERVER = (
    NEEDS_POSITIVE,
    _MODEL.build(
        name="model-is-a-package-or-a-server",
        at="spec.model",
        cel=f"has(self.uri) ? !(self.uri.startsWith('{SERVER_PREFIX}') || "
        + " || ".join(f"has(self.{name})" for name in _SETTINGS)
        + ") : has(self.version)",
        holds=_is_package_or_server,
        message="set either uri for a package, or version and the settings of your own server",
    ),
    _MODEL.build(
        name="server-has-one-address",
        at="spec.model",
        cel="has(self.image) == has(self.port) && !(has(self.url) && has(self.image))",
        holds=lambda one, _: bool(one.image) == bool(one.port) and not (one.url and one.image),
        message="set either url, or image and port",
    ),
    _MODEL.build(
        name="only-an-image-has-a-command",
        at="spec.model",
        cel="has(self.image) || !(has(self.command) || has(self.args) || has(self.env))",
        holds=lambda one, _: bool(one.image) or {one.command, one.args, one.env} == {None},
        message="command, args and env apply only to an image; remove them",
    ),
    _MODEL.build(
        name="image-gets-no-secret",
        at="spec.model",
        cel="!has(self.image) || !has(self.secretName) || has(self.sample)",
        holds=lambda one, _: bool(one.sample) or not (one.image and one.secret_name),
        message="secretName: an image gets no credentials from a spec; remove this field",
    ),
    SectionRules(lambda spec: spec.model.request).build(
        name="paths-are-normalized",
        at="spec.model.request",
        cel=f"!self.path.matches('{_DOT_SEGMENT}')"
        f" && !self.otherPaths.exists(p, p.matches('{_DOT_SEGMENT}'))",
        holds=lambda one, _: (
            not any(re.search(_DOT_SEGMENT, path) for path in (one.path, *one.other_paths))
        ),
        message="a path with //, /./ or /../ matches no request; remove these parts",
    ),
    _MODEL.build(
        name="baseline-is-like-the-model",
        at="spec.model",
        cel="!has(self.baseline) || (has(self.baseline.url) == has(self.url)"
        " && has(self.baseline.image) == has(self.image)"
        " && (has(self.url) || has(self.image) || !has(self.baseline.serverPath)))",
        holds=lambda one, _: (
            not one.baseline
            or (
                (bool(one.baseline.url), bool(one.baseline.image))
                == (bool(one.url), bool(one.image))
                and (one.is_relayed or not one.baseline.server_path)
            )
        ),
        message="baseline has another kind of address than the model; set url in both, image in"
        " both, or only version",
    ),
    _MODEL.build(
        name="server-digest-is-verifiable",
        at="spec.model",
        cel="!has(self.version) || self.digest == ''"
        " || (has(self.image) && self.image.endsWith(self.digest))",
        holds=lambda one, _: not one.version or (one.image or "").endswith(one.digest),
        message="digest: only a package or an image can be verified; remove this field, or use the"
        " digest of the image",
    ),
    _MODEL.build(
        name="goal-fits-the-classes",
        at="spec.model",
        cel="!has(self.objective) || self.objective.goal == 'feedback'"
        f" || (self.objective.goal == 'classify' ? {_CLASSES} > 0"
        f" : {_CLASSES} == (self.objective.goal == 'amount' ? 0 : 2))",
        holds=_fits_goal,
        message="objective.goal does not fit response.classes; list two for detect and score, all"
        " for classify, and none for amount",
    ),
    _MODEL.build(
        name="feedback-reads-no-predictions",
        at="spec.model",
        cel=f"{_IS_FEEDBACK.format('self')} ? (has(self.url) || has(self.image))"
        " && !has(self.response) && !has(self.sample)"
        " && !(has(self.allowMirroring) && self.allowMirroring)"
        " && !(has(self.identity) && self.identity.probes.size() > 0)"
        " : !(has(self.request) && has(self.request.method) && self.request.method == 'GET')",
        holds=_fits_feedback,
        message="the goal feedback needs a url or an image, and GET needs that goal; with it,"
        " remove response, sample, allowMirroring and identity.probes",
    ),
    _RESPONSE.build(
        name="classifier-lists-its-classes",
        at="spec.model.response",
        cel="self.classes.size() > 1"
        " || (self.classes.size() == 0 && !has(self.score) && !has(self.confidence))",
        holds=lambda one, _: (
            len(one.classes) > 1 or not (one.classes or one.score or one.confidence)
        ),
        message="a classifier has at least two classes; list all of them in classes",
    ),
    _RESPONSE.build(
        name="positive-is-one-of-two-classes",
        at="spec.model.response",
        cel="!has(self.positive) || (self.classes.size() == 2 && self.positive in self.classes)",
        holds=lambda one, _: (
            not one.positive or (len(one.classes) == _BINARY and one.positive in one.classes)
        ),
        message="positive must be one of exactly two classes; correct it, or remove it",
    ),
    _RESPONSE.build(
        name="threshold-replaces-the-prediction",
        at="spec.model.response",
        cel="!has(self.threshold) || (self.classes.size() == 2 && !has(self.prediction)"
        " && double(self.threshold) > 0.0 && double(self.threshold) < 1.0)",
        holds=lambda one, _: (
            not one.threshold or (len(one.classes) == _BINARY and not one.prediction)
        ),
        message="threshold selects one of two classes by score; use a value between 0 and 1, and"
        " remove prediction",
    ),
    Rule(
        name="error-cap-is-positive",
        at="spec.model.objective.errorCap",
        cel="double(self) > 0.0",
        message="errorCap is zero; use about the 99th percentile of the absolute errors",
    ),
    _build_relay_rule(
        "response-has-a-prediction",
        f"{_IS_FEEDBACK.format('self.model')} || has(self.model.response)"
        " && (has(self.model.response.prediction) || has(self.model.response.score))",
        lambda one, _: (
            one.is_judged_on_feedback
            or (one.response and (one.response.prediction or one.response.score))
        ),
        "model.response does not select a prediction; set its prediction or score",
    ),
    _build_relay_rule(
        "sample-needs-rows",
        "!has(self.model.sample) || (has(self.model.request) && has(self.model.request.rows))",
        lambda one, _: not one.sample or (one.request and one.request.rows),
        "model.sample needs the inputs of each request; set model.request.rows",
    ),
    _build_relay_rule(
        "mirroring-is-explicit",
        "(has(self.model.allowMirroring) && self.model.allowMirroring)"
        " || (self.strategy.steps.size() > 0"
        " ? !self.strategy.steps.exists(s, has(s.mirror) && s.mirror.percent > 0)"
        f" : !(self.strategy.type in {_MIRRORING_TYPES}))",
        lambda one, spec: one.allow_mirroring or not _mirrors(spec),
        "mirroring repeats the side effects and the cost of each request; set"
        " model.allowMirroring: true, or use a Canary without mirror steps",
    ),
    _build_relay_rule(
        "server-needs-the-gateway",
        "self.backend.type != 'SeldonV1'",
        lambda _, spec: spec.backend.type is not BackendType.SELDON_V1,
        "SeldonV1 serves only model packages; set backend.type: Kubernetes",
    ),
    _build_relay_rule(
        "responses-stay-unchanged",
        "!has(self.outputs) && !(has(self.fallback) && has(self.fallback.default))",
        lambda _, spec: not (spec.outputs or (spec.fallback and spec.fallback.default)),
        "outputs and fallback.default cannot write your server's format; remove them, and use"
        " fallback.previous",
    ),
    _build_relay_rule(
        "threshold-is-below-the-timeout",
        "!has(self.model.request) || self.gates.all(g, !has(g.threshold)"
        " || duration(g.threshold) / duration('1s') < self.model.request.timeoutSeconds)",
        lambda one, spec: (
            not one.request
            or all(
                g.threshold.total_seconds() < one.request.timeout_seconds
                for g in spec.gates
                if g.threshold
            )
        ),
        "no response can be slower than model.request.timeoutSeconds; lower the gate's threshold",
    ),
    _build_relay_rule(
        "server-has-no-backtest",
        "!self.strategy.steps.exists(s, has(s.backtest))",
        lambda _, spec: not spec.strategy.backtest,
        "a backtest needs a model package; remove the step, or import the model",
    ),
    _build_relay_rule(
        "server-scores-no-stream",
        "!has(self.stream) || !has(self.stream.input)",
        lambda _, spec: not (spec.stream and spec.stream.input),
        "scoring a topic needs a model package; remove stream.input, or import the model",
    ),
    _build_relay_rule(
        "server-has-no-feature-views",
        "!self.gates.exists(g, g.metric == 'FeatureSkew')",
        lambda _, spec: all(gate.metric is not Metric.FEATURE_SKEW for gate in spec.gates),
        "FeatureSkew needs a model package with feature views; remove the gate",
    ),
    _build_relay_rule(
        "inputs-need-a-sample",
        "has(self.model.sample) || !(has(self.recording)"
        " || (has(self.monitor) && has(self.monitor.review))"
        " || self.gates.exists(g, g.metric == 'FeatureDrift' || (has(g.by) && g.by.size() > 0)))",
        lambda one, spec: (
            one.sample
            or not (
                spec.recording
                or (spec.monitor and spec.monitor.review)
                or any(g.by or g.metric is Metric.FEATURE_DRIFT for g in spec.gates)
            )
        ),
        "recording, monitor.review, FeatureDrift and gates by segment need the server's inputs; set"
        " model.sample, or remove them",
    ),
    _build_relay_rule(
        "score-gates-need-a-score",
        "!has(self.model.response) || has(self.model.response.score)"
        " || has(self.model.response.confidence)"
        f" || !self.gates.exists(g, g.metric in {_SCORE_METRICS})",
        lambda one, spec: (
            not one.response
            or one.response.has_probabilities
            or all(gate.metric not in _SCORE_METRICS for gate in spec.gates)
        ),
        "BrierScore, LogLoss and Ranking need probabilities; set model.response.score, or use"
        " another metric",
    ),
)
