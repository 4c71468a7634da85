"""Reads the responses to a draft's requests as a relay will, and checks that they make sense."""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from sluice_base.text import Text
from sluice_core.errors import SpecError
from sluice_kube.resources import Object
from sluice_package.extraction import Expression, PredictionReader, UnreadableBodyError
from sluice_package.portable.problems import format_names

from sluice.services.messages.notices import inform, warn
from sluice.services.own_server.detect import ask_for
from sluice.services.own_server.options import Server
from sluice.services.own_server.probe import Answer

_SHOWN: Final = 3


def check_names(given: Server, response: Object, answer: Any, rows: int) -> bool:
    """Return whether the response has a class beside each score. Other names are an error."""
    reader = PredictionReader(response)
    with suppress(UnreadableBodyError):  # `check_predictions` reports it with its source
        reader.read(answer, {rows})
    if (names := next(iter(reader.score_names.unlisted.values()), None)) and not given.score:
        raise ask_for(
            f"the scores in `{response['score']}` are named {format_names(names)}, which are not"
            " the classes",
            Text(
                "use these names in {--classes}, or pass {--score} if the scores are always in the"
                " order of the classes"
            ),
        )
    return reader.has_named_scores


def check_ids(expression: str, requests: Sequence[Any]) -> None:
    """Reject an ID that different requests share, because they would share their labels."""
    select = Expression("request.id", expression).select
    inform(f"request: ID {select(requests[0])!r}")
    ids = {json.dumps(one, sort_keys=True): repr(select(one)) for one in requests}
    if len(set(ids.values())) < len(ids):
        hint = Text("pass a unique field as {--request-id}, or omit it to use x-request-id")
        raise ask_for(f"different requests have the same `{expression}`", hint)


def warn_about_own_ids(replies: Mapping[str, Sequence[Answer]]) -> None:
    """Warn if callers will get their server's request ID, which matches no prediction."""
    if any("x-request-id" in one.headers for found in replies.values() for one in found):
        warn(
            "the server sets x-request-id itself, so callers must read the ID for labels from the"
            " response header x-sluice-request-id"
        )


def check_predictions(
    given: Server, response: Object, answers: Mapping[str, Sequence[Any]], rows: Sequence[int]
) -> None:
    """Show what each server predicts for the requests, which have these numbers of rows."""
    texts = (f"{key} `{', '.join(v) if key == 'classes' else v}`" for key, v in response.items())
    inform(f"response: {', '.join(texts)}")
    for source, documents in answers.items():
        reader = PredictionReader(response)
        predictions, shares = _read_all(reader, source, documents, rows)
        shown = [repr(one) for one in predictions[:_SHOWN]]
        for row, share in enumerate(shares[:_SHOWN]):
            shown[row] += f" with probability {share:.3g}"
        inform(f"{source} predicts {', '.join(shown)}{', …' * (sum(rows) > _SHOWN)}")
        if len(rows) > 1 and len(set(predictions)) == 1:
            problem = f"{source} predicts {predictions[0]!r} for all {len(rows)} requests"
            warn(Text("{}; if that is unexpected, check {--prediction} and {--score}", problem))
        if len(rows) > 1 and reader.positive and "score" in response and not given.score:
            _check_direction(source, reader.positive, predictions, shares)
        if shares and min(shares) < 1 / len(reader.classes):
            warn(
                Text(
                    "a predicted class is not the most probable one; unless the server has its own"
                    " threshold, check {--positive}, {--score} and the order of {--classes}"
                )
            )
    if sum(rows) == 1:
        inform(Text("to check more than one row, put several bodies in the file of {--request}"))


def _read_all(
    reader: PredictionReader, source: str, documents: Sequence[Any], rows: Sequence[int]
) -> tuple[list[Any], list[float]]:
    predictions, shares = list[Any](), list[float]()
    for number, (document, count) in enumerate(zip(documents, rows, strict=True), 1):
        try:
            found = reader.read(document, {count})
        except UnreadableBodyError as error:
            where = f", request {number}" if len(rows) > 1 else ""
            raise SpecError.wrap(error, f"{source}{where}: ") from error
        predictions += found.predictions
        shares += found.confidences or ()
    return predictions, shares


def _check_direction(
    source: str, positive: str, predictions: Sequence[str], shares: Sequence[float]
) -> None:
    """Reject scores from which no threshold would produce the predicted classes."""
    pairs = list(zip(predictions, shares, strict=True))
    lowest = min((share for one, share in pairs if one == positive), default=1)
    highest = max((1 - share for one, share in pairs if one != positive), default=0)
    if round(lowest, 2) < round(highest, 2):
        raise ask_for(
            f"{source} seems to predict {positive!r} at a probability of {lowest:.2f}, but not at"
            f" {highest:.2f}",
            Text(
                "correct the order of {--classes}, select the highest of sorted scores with"
                " {--confidence}, or pass {--score} if this reading is right"
            ),
        )
