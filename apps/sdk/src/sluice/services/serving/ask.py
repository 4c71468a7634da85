"""Sends the rows of a file, or an example row, to a served model for `sluice ask`."""

import json
import os
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pandas as pd
from sluice_base.network import find_proxy, format_proxy
from sluice_client import ModelMetadata, Prediction, Predictor
from sluice_client.endpoints import SUBJECT_HEADER, USER_HEADER
from sluice_client.v2 import PROBABILITIES, build_inputs, build_request
from sluice_components.errors import DataError
from sluice_components.ingest.open_source import column_names
from sluice_components.ingest.stage import build_table
from sluice_components.project.config import UNREADABLE, Project
from sluice_components.project.load import load_project
from sluice_components.project.source import Source
from sluice_components.table.convert import find_deciding_key
from sluice_components.table.format import TableFormat
from sluice_components.table.origin import read_origin
from sluice_components.table.spellings import to_settings
from sluice_kube.errors import ExternalError, SluiceError
from sluice_package.contract import Contract
from sluice_package.example_requests import DATATYPES, build_example_inputs
from sluice_package.portable.output_rule import PROBABILITY_PREFIX
from sluice_package.portable.spelling import Spelling, find_spelling
from sluice_package.schema import Column, ColumnType, Schema

from sluice import errors
from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.router import Router
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn
from sluice.services.messages.python_wording import omit_row_number
from sluice.services.project import parse_source
from sluice.services.serving.served_model import (
    TOKEN_VARIABLE,
    find_problems,
    open_predictor,
    read_token,
)

if TYPE_CHECKING:
    from sluice.services.serving.reasons import Reasons

_MAX_SHOWN: Final = 10
"""The number of problems that are listed individually. The rest are counted."""
_TYPES: Final = {
    "INT64": ColumnType.INTEGER,
    "FP64": ColumnType.FLOAT,
    "BOOL": ColumnType.BOOLEAN,
    "BYTES": ColumnType.STRING,
}
_MARKS: Final = ("replaced", "flagged", "unknown_entity")
_NO_RESPONSE: Final = frozenset({"EndpointUnavailable", "RequestTimeout", "InvalidUrl"})


class RefusedRequestError(SluiceError):
    """The model or its router responded with an error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """The options of `sluice ask`: the model to call and the rows to send."""

    name: str
    """The name of the deployment."""
    url: str
    """The URL of a router, or empty for the target installation's."""
    target: Target
    project: Path | None
    """The model's project file. If None, ./sluice.yaml is used if it belongs to this model."""
    table: str | None
    """A file, folder, glob pattern or URL, or None to send an example."""
    rows: int
    token_file: Path | None = None
    probabilities: bool = False
    """Whether to request the probability of each class."""
    reasons: bool = False
    user: str = ""
    """The user ID to send with the requests, or empty for none."""
    subject: str = ""
    """The person that the rows are about, or empty for the user."""
    inputs: Mapping[str, str] = field(default_factory=dict)
    """Values, as typed, that replace those of the example or of every row."""
    source: Mapping[str, str] = field(default_factory=dict)
    """Format options of the table, which override the project's."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One table row, converted to request inputs."""

    line: str
    """The location of the row, such as `customers.csv:57`."""
    inputs: list[dict[str, Any]]

    @property
    def record(self) -> dict[str, Any]:
        """The values by input."""
        return {one["name"]: one["data"][0] for one in self.inputs}


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The response for a row, or the reason why there is none."""

    row: Row
    answer: Prediction | None = None
    error: str = ""
    reasons: "Reasons | None" = None


def ask_model(question: Question, show_curl: Callable[[str], None] | None = None) -> list[Result]:
    """Send one request per row. If an example is sent, first pass its curl command to `show_curl`.

    Raises:
        DataError: The table lacks a model input, or a cell has the wrong type.
        RefusedRequestError: The model does not exist, is not ready or requires a token.
        ExternalError: The model is unreachable.
    """
    project, token, name = _find_project(question), read_token(question.token_file), question.name
    _check_header("--user", question.user)
    _check_header("--subject", question.subject)
    warn_once = cache(warn)
    limited = partial(warn_once, f"{name} is rate limiting requests; retrying after a delay")
    with (
        _open_router(question) as router,
        _use_command_errors(router.url),
        open_predictor(router.url, name, limited, token=token) as model,
    ):
        known = model.metadata()
        typed = _parse_typed_inputs(question.inputs, known)
        if question.table is None:
            columns = describe_columns(known.inputs, project)
            example = router.find_example(known.revision) or _invent_example(columns)
            rows = [_replace_inputs(Row(line="example", inputs=example), typed)]
            if show_curl:
                show_curl(_format_curl(router, rows[0], question, has_token=bool(token)))
        else:
            read = _read_rows(question, question.table, known, project)
            rows = [_replace_inputs(row, typed) for row in read]
        results = [_ask(model, router.url, row, question) for row in rows]
    for answer in (one.answer for one in results if one.answer):
        for problem in find_problems(name, answer, probabilities=question.probabilities):
            warn_once(problem)
    return _add_reasons(question, results) if question.reasons else results


def _add_reasons(question: Question, results: Sequence[Result]) -> list[Result]:
    from sluice.services.serving.reasons import explain_responses  # noqa: PLC0415 - slow to import

    records, responses = [one.row.record for one in results], [one.answer for one in results]
    found = explain_responses(question.target, question.name, records, responses)
    return [replace(one, reasons=own) for one, own in zip(results, found, strict=True)]


def require_answers(results: Sequence[Result]) -> None:
    """Check that every row has a prediction.

    Raises:
        RefusedRequestError: Some rows were rejected. The message lists their lines.
    """
    if refused := [f"{one.row.line}: {one.error}" for one in results if one.answer is None]:
        raise RefusedRequestError(_join_problems(refused))


def _check_header(option: str, value: str) -> None:
    if value != value.strip() or not value.isprintable():
        raise SluiceError(
            f"{option} has a control character, or begins or ends with a space",
            hint="remove it, because an HTTP header cannot contain it",
            code="InvalidUser" if option == "--user" else "InvalidSubject",
        )


@contextmanager
def _use_command_errors(url: str) -> Iterator[None]:
    """Raise the predictor's exceptions with the codes and the advice of the command."""
    try:
        yield
    except errors.SluiceError as error:
        message = f"{error}{format_proxy(find_proxy(url, os.environ))}"
        if error.code in _NO_RESPONSE:
            raise ExternalError(message, code="EndpointUnavailable") from error
        if error.code == "UnexpectedResponse":
            raise ExternalError(message, code=error.code) from error
        if error.code == "Unauthorized":
            message += f" (set {TOKEN_VARIABLE}, or pass --token-file)"
        raise RefusedRequestError(message) from error


@contextmanager
def _open_router(question: Question) -> Iterator[Router]:
    url, target = question.url, question.target
    if url:
        yield Router(url=url if "://" in url else f"http://{url}")
    else:
        with choose_installation(target).open_router(question.name) as router:
            yield router


def _find_project(question: Question) -> Project | None:
    """Return the model's project, which specifies the table format, or None."""
    if question.project is not None:
        return load_project(question.project)
    if not PROJECT_FILE.exists():
        return None
    project = load_project(PROJECT_FILE)
    return project if question.name in {project.name, project.registered_name} else None


def describe_columns(datatypes: Mapping[str, str], project: Project | None) -> list[Column]:
    """Return the inputs as columns. Only the project distinguishes timestamps from strings."""
    stated = {} if project is None else {column.name: column for column in project.columns}
    columns = []
    for name, datatype in datatypes.items():
        column = stated.get(name)
        if column is None or DATATYPES[column.type] != datatype:
            column = Column(name=name, type=_TYPES.get(datatype, ColumnType.FLOAT))
        columns.append(column)
    return columns


def _invent_example(columns: Sequence[Column]) -> list[dict[str, Any]]:
    # The target is unknown here, and not needed.
    contract = Contract.model_construct(input=Schema(columns=tuple(columns)), target="")
    return build_example_inputs(contract, turn=1)


def _parse_typed_inputs(texts: Mapping[str, str], known: ModelMetadata) -> list[dict[str, Any]]:
    """Return the values of `--input` as tensors. An empty value is missing."""
    datatypes = {**({known.time_input: "BYTES"} if known.time_input else {}), **known.inputs}
    if unknown := next((name for name in texts if name not in datatypes), None):
        why = "a feature view supplies it" if unknown in known.looked_up else "no such field"
        raise DataError(
            f"--input {unknown}: {why}",
            hint=f"use one of {', '.join(datatypes)}",
            code="UnknownField",
        )
    values = {
        name: _parse_value(name, text, datatypes[name], find_spelling(known.spellings, name))
        for name, text in texts.items()
    }
    return build_inputs(values, {name: datatypes[name] for name in values})


def _parse_value(name: str, text: str, datatype: str, spelling: Spelling | None) -> Any:
    if not text or datatype == "BYTES":
        return text or None
    kind = _TYPES.get(datatype, ColumnType.FLOAT)
    with suppress(ValueError):  # on a command line, 1.234 is always just over one
        return json.loads(text.lower())
    if type(value := (spelling or Spelling()).read(text, kind)) is str:
        raise DataError(
            f"--input {name}: {text!r} is not of type {kind}",
            hint="correct the value",
            code="TypeMismatch",
        )
    return value


def _replace_inputs(row: Row, typed: Sequence[dict[str, Any]]) -> Row:
    return replace(row, inputs=list({one["name"]: one for one in (*row.inputs, *typed)}.values()))


def _read_rows(
    question: Question, table: str, known: ModelMetadata, project: Project | None
) -> Iterator[Row]:
    """Read the model's inputs, and its lookup time and subject if the table has them."""
    datatypes = {name: kind for name, kind in known.inputs.items() if name not in question.inputs}
    columns, time = describe_columns(datatypes, project), known.time_input
    folder, source = _locate_table(question, table, project)
    if project is None and (spelling := find_spelling(known.spellings, time)):
        source = source.model_copy(update=to_settings(spelling))
    if time and time not in datatypes and time in column_names(folder, source):
        datatypes[time] = DATATYPES[ColumnType.TIMESTAMP]
        columns.append(Column(name=time, type=ColumnType.TIMESTAMP, nullable=True))
    subject = known.subject_column
    if (
        subject
        and subject not in {*known.inputs, *question.inputs}
        and subject in column_names(folder, source)
    ):
        datatypes[subject] = DATATYPES[ColumnType.STRING]
        columns.append(Column(name=subject, type=ColumnType.STRING, nullable=True, personal=True))
    if not columns:
        raise DataError(
            f"--input specifies every field, so {table} would not be used",
            hint="omit one of them",
            code="ConflictingArguments",
        )
    joins = project.joins if project else ()
    if joins and {column.name for column in columns} <= set(column_names(folder, source)):
        joins = ()
    frame = build_table(source, joins, columns, base=folder)
    for name in (one.name for one in columns if one.type is ColumnType.TIMESTAMP):
        if (spelling := find_spelling(known.spellings, name)) and spelling.timezone:
            frame[name] = frame[name].dt.tz_localize("UTC")  # or the server would read it as local
    return _build_rows(frame, question.rows, columns, datatypes)


def _locate_table(question: Question, table: str, project: Project | None) -> tuple[Path, Source]:
    """Return the project's folder, and the table with the project's format options."""
    folder = (question.project or PROJECT_FILE).parent
    source = parse_source({**question.source, "path": table}, folder)
    if project is None:
        return folder, source
    # The file type is detected from the file.
    keys = TableFormat.model_fields.keys() - {"format", *question.source}
    return folder, source.model_copy(update={key: getattr(project.source, key) for key in keys})


def _build_rows(
    frame: pd.DataFrame, count: int, columns: Sequence[Column], datatypes: Mapping[str, str]
) -> Iterator[Row]:
    """Yield the first `count` rows as request inputs.

    Raises:
        DataError: A cell has the wrong type. The message gives its line and column.
    """
    origin = read_origin(frame)
    assert origin is not None, "every table that was read has one"
    lines, first = list(origin[:count]), frame.head(count)
    if problems := list(_find_unreadable(first, lines, columns)):
        raise DataError(_join_problems(problems), code="TypeMismatch")
    for line, row in zip(lines, first.to_dict("records"), strict=True):
        yield Row(line=line, inputs=build_inputs(row, datatypes))


def _find_unreadable(
    frame: pd.DataFrame, lines: Sequence[str], columns: Sequence[Column]
) -> Iterator[str]:
    for column in columns:
        cells = frame.get(f"{UNREADABLE}{column.name}", pd.Series(dtype="str"))
        for line, cell in zip(lines, cells, strict=False):
            if not pd.isna(cell):
                advice = find_deciding_key(cell, column.type) or "correct the cell"
                yield f"{line}: {column.name}: {cell!r} is not of type {column.type}; {advice}"


def _ask(model: Predictor, url: str, row: Row, question: Question) -> Result:
    try:
        with _use_command_errors(url):
            answer = model.predict(
                row.record,
                user=question.user,
                subject=question.subject,
                probabilities=question.probabilities,
            )
    except RefusedRequestError as error:
        # Each request has one row, so the file and line are more useful than "row 0".
        return Result(row=row, error=omit_row_number(str(error)))
    return Result(row=row, answer=answer)


def _join_problems(problems: Sequence[str]) -> str:
    more = len(problems) - _MAX_SHOWN
    return "\n".join([*problems[:_MAX_SHOWN], *([f"and {more} more"] if more > 0 else [])])


def _format_curl(router: Router, row: Row, question: Question, *, has_token: bool) -> str:
    """Return the request as a curl command, in which the shell substitutes the token."""
    request = build_request(row.inputs, probabilities=question.probabilities)
    body, token_file = json.dumps(request, ensure_ascii=False), question.token_file
    header = "-H 'content-type: application/json'"
    if has_token:
        source = f"(cat {shlex.quote(str(token_file))})" if token_file else TOKEN_VARIABLE
        header += f' -H "authorization: Bearer ${source}"'
    for name, value in ((USER_HEADER, question.user), (SUBJECT_HEADER, question.subject)):
        header += f" -H {shlex.quote(f'{name}: {value}')}" if value else ""
    url = f"{(router.lasting_url or router.url).rstrip('/')}/v2/models/{question.name}"
    first = f"# while `{router.opened_by}` is running:\n" if router.opened_by else ""
    return f"{first}curl {shlex.quote(f'{url}/infer')} {header} -d {shlex.quote(body)}"


def to_dict(result: Result) -> dict[str, Any]:
    """Return a result as it appears in the JSON output."""
    asked = {"line": result.row.line, "request": {"inputs": result.row.inputs}}
    if result.answer is None:
        return asked | {"error": result.error}
    answer = result.answer
    marked = {"fallback": answer.fallback} if answer.fallback else {}
    return asked | {
        "id": answer.request_id,
        "revision": answer.revision,
        **marked,
        **answer.outputs,
        **(result.reasons.to_dict() if result.reasons else {}),
    }


def format_cells(results: Sequence[Result]) -> list[tuple[str, ...]]:
    """Return a header and a row for each prediction, or nothing if there are no predictions."""
    answers = [(one.row.line, one.answer) for one in results if one.answer is not None]
    if not answers:
        return []
    has_interval = any("lower" in answer.outputs for _, answer in answers)
    certainty = "interval" if has_interval else "confidence"
    # Revisions can have different classes.
    classes = dict.fromkeys(c for _, one in answers for c in one.outputs.get(PROBABILITIES, ()))
    names = [PROBABILITY_PREFIX + name for name in classes]
    rows = [("line", "prediction", certainty, *names, "revision", "request_id")]
    for line, answer in answers:
        cells = (line, _format_prediction(answer), _format_certainty(answer))
        source = f"fallback:{answer.fallback}" if answer.fallback else answer.revision
        known = answer.outputs.get(PROBABILITIES, {})
        shares = [_format_value(known.get(name, "")) for name in classes]
        rows.append((*cells, *shares, source, answer.request_id))
    return rows


def _format_prediction(answer: Prediction) -> str:
    """Format a prediction, and note whether it was replaced or flagged, or its key is unknown."""
    marks = (f" ({mark.replace('_', ' ')})" for mark in _MARKS if answer.outputs.get(mark))
    return _format_value(answer.outputs.get("prediction")) + next(marks, "")


def _format_certainty(answer: Prediction) -> str:
    outputs = answer.outputs
    if "lower" in outputs:
        return f"{_format_value(outputs['lower'])} to {_format_value(outputs['upper'])}"
    return _format_value(outputs.get("confidence", ""))


def _format_value(value: Any) -> str:
    return str((round(value, 4) or value) if isinstance(value, float) else value)
