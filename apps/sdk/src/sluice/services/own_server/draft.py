"""Builds `spec.model` and the quality gate for a server, and reports what was read."""

import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import fields, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, TypeVar
from urllib.parse import urlsplit

import pandas as pd
from pydantic import ValidationError
from sluice_base.labels import spell_classes
from sluice_base.text import Option, Text
from sluice_components.model_inputs import class_text
from sluice_components.objective import require_fit
from sluice_components.project.target import StatedObjective
from sluice_core.api import server as api
from sluice_core.errors import SpecError
from sluice_kube.resources import Object, status_of
from sluice_package.extraction import (
    Expression,
    count_rows,
)
from sluice_package.objective import CLEAR_MINORITY, Goal, Objective, find_rare_class, infer_goal
from sluice_package.package import ModelPackage

from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform, warn
from sluice.services.messages.text import format_count
from sluice.services.own_server import detect
from sluice.services.own_server.detect import (
    BINARY,
    Form,
    ask_for,
    encode_request,
    is_upload,
    read_requests,
    read_responses,
)
from sluice.services.own_server.feedback import (
    TIMEOUT_SECONDS,
    check_feedback_options,
    warn_about_jobs,
)
from sluice.services.own_server.options import Server
from sluice.services.own_server.probe import (
    Answer,
    check_ids,
    check_names,
    check_predictions,
    draft_identity,
    read_secret,
    save_secret,
    send_request,
    warn_about_own_ids,
)
from sluice.services.own_server.sample import Sample, store_sample

Policy = TypeVar("Policy")
_NEEDS: Final = {
    **dict.fromkeys(("target", "features", "slices", "personal", "source", "sample_to"), "sample"),
    "predicted": "target",
    "random_split": "log_only",
    "candidate_version": "candidate",
}
_FORMS: Final = {
    "url": "a URL such as http://localhost:8000/predict, without credentials or a query",
    "image": "an image with its digest, as NAME@sha256:DIGEST",
    "version": "up to 63 letters, digits, dots and dashes",
    "secretName": "lowercase letters, digits and dashes",
}
GOALS: Final = Text(
    "{--objective classify} if both are common, or {--objective detect} and {--positive} if one is"
    " rare, or {--objective score} if only the probabilities matter"
)


def list_options(given: Server) -> set[str]:
    """Return the names of the options that the user has passed."""
    values = {one.name: getattr(given, one.name) for one in fields(given)}
    return {
        name
        for name, value in values.items()
        if (value if isinstance(value, str | bool | tuple | list | dict) else value is not None)
    }


def _name_option(name: str) -> Option:
    return Option(f"--{name.replace('_', '-')}")


def _check(option: str, **stated: Any) -> None:
    try:
        api.Server.model_validate(stated)
    except ValidationError:
        problem, form = Text("{} is invalid", _name_option(option)), _FORMS[next(iter(stated))]
        raise SpecError(problem, hint=f"pass {form}", code="InvalidValue") from None


def _split_url(url: str, option: str) -> tuple[str, str, int]:
    """Return the base URL, the path and the port."""
    _check(option, url=url)
    parts, port = urlsplit(url), 0
    with suppress(ValueError):
        port = parts.port or 80
    _check(option, url=url, port=port)
    return f"{parts.scheme}://{parts.netloc}", parts.path, port


def move_model(model: Object, place: str, version: str, option: str) -> Object:
    """Return `spec.model` for another version at a URL or image. Callers keep their path."""
    _check("candidate_version" if option == "candidate" else "version", version=version)
    if "image" in model:
        _check("image" if option == "url" else option, image=place)
        pinned = {"digest": place.partition("@")[2]} if model.get("digest") else {}
        return {**model, **pinned, "version": version, "image": place}
    (url, path, _), request = _split_url(place, option), dict(model.get("request") or {})
    if path.strip("/"):
        request["serverPath"] = path
        if path == request.get("path", api.ServerRequest().path):
            del request["serverPath"]
    return {**model, "version": version, "url": url, "request": request}


def build_baseline(model: Object) -> Object:
    """Return the `baseline` that stands for a `spec.model`."""
    known = {**model, **(model.get("request") or {})}
    return {key: known[key] for key in ("version", "url", "image", "serverPath") if key in known}


def _format_url(model: Object) -> str:
    return f"{model['url']}{model['request'].get('serverPath', model['request']['path'])}"


def _normalize(given: Server) -> Server:
    """Check the options that need no request, and spell the classes as the ledger does."""
    passed = list_options(given)
    for name in sorted({"url", "request"} - passed - check_feedback_options(given, passed)):
        raise ask_for("a server needs its URL and one request", Text("pass {}", _name_option(name)))
    for name in sorted(passed & _NEEDS.keys()):
        if _NEEDS[name] not in passed:
            problem = Text("{} requires {}", _name_option(name), _name_option(_NEEDS[name]))
            raise ask_for(problem, "pass both or neither")
    for pair in (("score", "confidence"), ("image", "secret")):
        if passed.issuperset(pair):
            problem = Text(
                "{} and {} exclude each other", _name_option(pair[0]), _name_option(pair[1])
            )
            raise SpecError(problem, hint="omit one of them", code="ConflictingArguments")
    if given.objective not in {"", *api.ServerGoal}:
        problem = Text("{--objective} is {!r}", given.objective)
        raise SpecError(problem, hint=f"use {' or '.join(api.ServerGoal)}", code="InvalidObjective")
    _check("secret", secretName=given.secret or None)
    positive = class_text(given.positive)
    return replace(
        given,
        classes=spell_classes(list_texts(given.classes)),
        positive=positive,
        features=list_texts(given.features),
        slices=list_texts(given.slices),
        personal=list_texts(given.personal),
    )


def list_texts(given: Sequence[Any]) -> list[str]:
    """Return the items of a list, or of a text with commas."""
    if isinstance(given, str):
        return list(filter(None, map(str.strip, given.split(","))))
    return list(map(class_text, given))


def _locate(given: Server) -> tuple[Object, list[str]]:
    """Return the addresses of `spec.model`, and the URL of each running version."""
    url, path, port = _split_url(given.url, "url")
    place = {"image": given.image, "port": port} if given.image else {"url": url}
    first: Object = {"version": "", **place, "request": {"path": path or "/"}}
    first = model = move_model(first, given.image or url, str(given.version or 1), "url")
    urls = [given.url]
    if given.candidate:
        model = move_model(first, given.candidate, str(given.candidate_version or 2), "candidate")
        if model["version"] == first["version"]:
            raise ask_for("both versions have the same name", Text("pass {--candidate-version}"))
        if {**model, "version": first["version"]} == first:
            raise ask_for(Text("{--candidate} is the same server"), "pass the second version")
        urls += [] if given.image else [_format_url(model)]
    return {**model, "baseline": build_baseline(first)}, urls


def draft_model(
    target: Target,
    name: str,
    given: Server,
    build_policy: Callable[[ModelPackage], Policy],
    *,
    is_new: bool = True,
) -> tuple[Object, Policy]:
    """Return `spec.model`, and the policy for a package that describes the server.

    Raises:
        SpecError: An option is invalid or missing, or a response cannot be read.
        ExternalError: A server is unavailable.
    """
    given = _normalize(given)
    (model, urls), requests = _locate(given), read_requests(given.request)
    example = _keep_example(given, requests[0])
    secret = read_secret(target, given.secret, urls) if given.secret else {}
    replies = _collect_responses(given, urls, requests, secret)
    answers = {url: [one.document for one in found] for url, found in replies.items()}
    request, answer = requests[0], next(iter(answers.values()))[0]
    selector = given.rows or detect.detect_rows(request, answer)
    rows = Expression("request.rows", selector).select(request)
    if not (count := count_rows(rows, len(given.features))):
        raise ask_for("the request has no rows", Text("add one to {--request}"))
    inform(f"request: {format_count(count, 'row')} in `{selector}`")
    sample = Sample(given, rows)
    response, objective = _describe_response(name, given, sample.labels, answer, count)
    if urls[0].endswith(":predict"):  # TensorFlow Serving responds in the format of the request
        either = [key for key, one in response.items() if one in ("predictions", "outputs")]
        response |= dict.fromkeys(either, "predictions || outputs")
    selected = map(Expression("request.rows", selector).select, requests)
    counts = [count_rows(one, len(given.features)) for one in selected]
    check_predictions(given, response, answers, counts)
    is_read = example or not isinstance(request, Form)  # the example makes a relay read forms
    inputs = {"rows": selector, **example} if is_read else {}
    model = {**model, "request": {**model["request"], **inputs}}
    if given.request_id:
        check_ids(given.request_id, requests)
        model["request"]["id"] = given.request_id
    else:
        warn_about_own_ids(replies)
    model |= {"response": response, "objective": {"goal": objective.goal.value}}
    if is_new and (
        identity := draft_identity(given, requests if is_read else (), [*replies.values()])
    ):
        model["identity"] = identity
    with TemporaryDirectory(prefix="sluice-sample-") as folder:
        package = sample.seal(Path(folder), response.get("classes", ()), objective)
        policy = build_policy(package)
        if given.sample is not None:
            model["sample"] = store_sample(package, name, os.fspath(given.sample_to), target)
    if given.secret:
        save_secret(target, given.secret, secret)
        model["secretName"] = given.secret
    return model | ({"allowMirroring": True} if given.allow_mirroring else {}), policy


def draft_feedback_model(target: Target, given: Server) -> Object:
    """Return `spec.model` for a service whose responses are not read.

    Raises:
        SpecError: An option is invalid, or a server responds with an error.
        ExternalError: A server is unavailable.
    """
    given = _normalize(given)
    url, is_get, query = given.url.partition("?")
    model, urls = _locate(replace(given, url=url))
    request = {**model["request"], "timeoutSeconds": TIMEOUT_SECONDS}
    bodies = [] if given.request is None else read_requests(given.request)
    if is_get:
        bodies, request = [None], request | {"method": "GET", "example": f"?{query}"}
    elif bodies:
        request |= _keep_example(given, bodies[0])
    else:
        warn(Text("without {--request}, new versions are not tested before they get traffic"))
    if given.request_id:
        check_ids(given.request_id, bodies)
        request["id"] = given.request_id
    model = {**model, "request": request, "objective": {"goal": api.ServerGoal.FEEDBACK.value}}
    secret = read_secret(target, given.secret, urls) if given.secret else {}
    replies = [
        [send_request(one + is_get + query, bodies[0], secret, accepts_any=True)]
        for one in (urls if bodies and given.response is None else ())
    ]
    if replies:
        warn_about_jobs(replies[0][0].document)
    if replies and (identity := draft_identity(given, (), replies)):
        model["identity"] = identity
    if given.secret:
        save_secret(target, given.secret, secret)
        model["secretName"] = given.secret
    return model


def admit_callers(model: Object, *, has_access: bool) -> Object:
    """Return a new deployment's `spec.model`, with which the server decides what callers may do.

    Behind `spec.access`, the Secret replaces a caller's token, so other paths stay read-only.
    """
    if has_access and "secretName" in model:
        return model
    own = _keep_authentication() if "secretName" in model else {}
    return {**model, "request": {**model["request"], "otherPaths": ["/"], **own}}


def _keep_authentication() -> dict[str, str]:
    inform("callers keep sending their own credentials; only test requests use the Secret")
    return {"credentials": api.Credentials.CALLER.value}


def _collect_responses(
    given: Server, urls: Sequence[str], requests: Sequence[Any], secret: Mapping[str, str]
) -> dict[str, list[Answer]]:
    stated = {name: getattr(given, name) for name in ("prediction", "score", "confidence")}
    as_text = any(Expression(f"response.{k}", one).reads_text for k, one in stated.items() if one)
    if given.response is None:
        send = partial(send_request, secret=secret, as_text=as_text)
        return {url: [send(url, one) for one in requests] for url in urls}
    if len(saved := read_responses(given.response, as_text=as_text)) != len(requests):
        counts = format_count(len(saved), "response"), format_count(len(requests), "request")
        raise ask_for("found {} for {}".format(*counts), Text("save one for each in {--response}"))
    return {"the saved response": [Answer(one, {}) for one in saved]}


def redraft_model(target: Target, name: str, given: Server, body: Object) -> Object:
    """Return `spec.model` for the next version of an existing deployment."""
    current, passed = body["spec"]["model"], list_options(given)
    if given.log_only:
        hint = Text("change the versions in its manifest, and run {sluice apply}")
        raise SpecError(f"{name} already exists", hint=hint, code="ConflictingArguments")
    if ("image" if given.image else "url") not in current:
        raise SpecError(
            f"{name} does not serve {'an image' if given.image else 'a URL'}",
            hint=Text("use another name, or change its manifest and run {sluice apply}"),
            code="ConflictingArguments",
        )
    if not (given.version or given.candidate):
        raise ask_for(f"{name} exists, at version {current['version']}", Text("pass {--version}"))
    if passed <= {"url", "image", "version"}:
        model = move_model(current, given.image or given.url, str(given.version), "url")
    else:
        drafted = _draft_again(target, name, given, current)
        kept = {k: v for k, v in current.get("request", {}).items() if k != "serverPath"}
        request = kept | drafted["request"] | {"path": kept.get("path", api.ServerRequest().path)}
        access = body["spec"].get("access")
        if given.secret and "secretName" not in current and (not access or access.get("anonymous")):
            request = _keep_authentication() | request
        place = drafted.get("image") or _format_url(drafted)
        model = {**current, **drafted, "request": request}
        model = move_model(model, place, drafted["version"], "url")
    # Until there is a stable revision, the earlier version must stay the first model.
    stable = (status_of(body).get("stable") or {}).get("server") or {}
    is_alike = ("image" if given.image else "url") in stable
    baseline = build_baseline(stable) if is_alike else current.get("baseline")
    is_correction = not stable and model["version"] == (baseline or current)["version"]
    return {**model, "baseline": build_baseline(model if is_correction else baseline or current)}


def _draft_again(target: Target, name: str, given: Server, current: Object) -> Object:
    feedback = api.ServerGoal.FEEDBACK.value
    if (given.objective or current.get("objective", {}).get("goal")) != feedback:
        return draft_model(target, name, given, lambda _: None, is_new=False)[0]
    drafted = draft_feedback_model(target, replace(given, objective=feedback))
    request = {key: one for key, one in drafted["request"].items() if key != "timeoutSeconds"}
    return {key: one for key, one in drafted.items() if key != "identity"} | {"request": request}


def _keep_example(given: Server, request: Any) -> dict[str, str]:
    example = "" if is_upload(request) else encode_request(request)[1].decode()
    if 0 < len(example) <= api.MAX_EXAMPLE_LENGTH:
        return {"example": example}
    cause = f"has over {api.MAX_EXAMPLE_LENGTH:,} characters" if example else "is an upload"
    unusable = list_options(given) & {"rows", "request_id", "sample"}
    for name in sorted(unusable) if isinstance(request, Form) else ():
        need = Text("{} needs the fields of the request, which {}", _name_option(name), cause)
        raise SpecError(need, hint="omit it", code="ConflictingArguments")
    problem = f"the request {cause}, so new versions are not tested with it before they get traffic"
    warn(problem + "; use a shorter one" * bool(example))
    return {}


def _describe_response(
    name: str, given: Server, labels: "pd.Series[Any]", answer: Any, rows: int
) -> tuple[dict[str, Any], Objective]:
    classes = _choose_classes(given, labels)
    counts = labels.map(class_text).value_counts() if classes else pd.Series()
    sizes = {one: int(counts.get(one, 0)) for one in classes}
    if len(classes) == BINARY and labels.empty and not given.objective:
        raise ask_for("one response does not show whether a class is rare", "pass " + GOALS)
    rare, usual = find_rare_class(sizes), Goal.CLASSIFY if classes else Goal.AMOUNT
    goal = Goal(given.objective or (usual if rare is None else Goal.DETECT))
    require_fit(StatedObjective(goal=goal), len(classes))
    response: dict[str, Any] = detect.detect_response(given, answer, rows, classes, name)
    is_single = False
    if "score" in response:
        score = Expression("response.score", response["score"]).select(answer)
        is_single = detect.is_single(score, rows)
        is_named = check_names(given, response | {"classes": classes}, answer, rows)
        if not (is_single or given.classes or is_named or detect.has_class_names(score)):
            problem = (
                f"the response does not show the order of the classes in `{response['score']}`"
            )
            raise ask_for(problem, Text("list them in that order with {--classes}"))
    positive = _choose_positive(given, goal, sizes, has_single_score=is_single)
    if classes and not given.objective:
        goal = infer_goal(sizes, positive, has_threshold=False)
    has_probabilities = not response.keys().isdisjoint(("score", "confidence"))
    if goal is Goal.SCORE and not has_probabilities:
        raise ask_for("the objective `score` requires probabilities", Text("pass {--score}"))
    if positive and "prediction" not in response:
        response["threshold"] = "0.5"
    response |= {key: one for key, one in (("classes", classes), ("positive", positive)) if one}
    return response, Objective(
        goal=goal,
        is_declared=bool(given.objective),
        positive=positive,
        has_probabilities=has_probabilities,
        loss=None if classes else "squared",
    )


def _choose_classes(given: Server, labels: "pd.Series[Any]") -> list[str]:
    if given.objective == Goal.AMOUNT or len(given.classes) > 1:
        return list(given.classes)
    seen = [class_text(one) for one in labels.drop_duplicates().sort_values()]
    is_open = labels.dtype.kind in "iuf" and len(seen) > BINARY and not given.objective
    if is_open and (labels % 1).any():
        return []
    if is_open:
        hint = Text("pass {--objective classify} or {--objective amount}")
        raise ask_for(f"the whole numbers in {given.target!r} may be classes or amounts", hint)
    if given.classes or len(seen) < BINARY:
        raise ask_for(
            "one response does not show what the model can predict",
            Text(
                "pass {--sample} and {--target}, or {--objective amount} for a regression, or list"
                " all classes with {--classes}. For two classes, add {}",
                GOALS,
            ),
        )
    return seen


def _choose_positive(
    given: Server, goal: Goal, sizes: Mapping[str, int], *, has_single_score: bool
) -> str | None:
    classes = list(sizes) if len(sizes) == BINARY else []
    if given.positive:
        spellings = (given.positive, {"true": "1", "false": "0"}.get(given.positive.lower()))
        if positive := next((one for one in spellings if one in classes), None):
            return positive
        problem = Text("{--positive} is {!r}, which is not one of two classes", given.positive)
        raise SpecError(problem, hint="correct or omit it", code="InvalidPositiveClass")
    if not classes:
        return None
    positive = "1" if sorted(classes) == ["0", "1"] else classes[1]
    if goal is Goal.DETECT:
        limit = CLEAR_MINORITY * sum(sizes.values())
        positive = next((one for one in classes if sizes[one] < limit), None)
    if positive is None or (has_single_score and not (positive == "1" and "0" in classes)):
        what = "the score is the probability of" if has_single_score else "the model detects"
        first, second = (Option("--positive", one) for one in classes)
        hint = Text("pass {} or {}", first, second)
        raise ask_for(f"one response does not show which class {what}", hint)
    return positive
