"""Converts review rows to Label Studio tasks, and reads the labels in its exports.

Source: Label Studio's guide to exports, and the converter of label-studio-sdk.
"""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final
from xml.sax.saxutils import quoteattr

from sluice_base.text import Text
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import ReviewReason, ReviewRow
from sluice_ledger.records import canonical_text

from sluice.services.review.packed_row import FIELD, pack_row, unpack_row
from sluice.services.review.queue import GivenLabel, format_inputs

_LABEL: Final = "label"
_INPUTS: Final = "inputs"
Plain = dict[str, Any]


def build_config(classes: Sequence[str]) -> str:
    """Build the labelling configuration: an input table, and choices or a field for a number."""
    names = f'name="{_LABEL}" toName="{_INPUTS}" required="true"'
    choices = "".join(f"    <Choice {_format_choice(one)}/>\n" for one in classes)
    control = f'<Choices {names} choice="single">\n{choices}  </Choices>'
    if not classes:
        control = f'<TextArea {names} maxSubmissions="1" editable="true"/>'
    return f'<View>\n  <Table name="{_INPUTS}" value="${_INPUTS}"/>\n  {control}\n</View>\n'


def _format_choice(name: str) -> str:
    """Format a Choice's attributes. `$` would refer to a task field, so it needs an alias."""
    shown = name.replace("$", "\N{FULLWIDTH DOLLAR SIGN}")
    return f"value={quoteattr(shown)}" + ("" if shown == name else f" alias={quoteattr(name)}")


def build_task(row: ReviewRow, classes: Sequence[str]) -> Plain:
    """Build a task, with the model's output as its prediction unless it decides a rollout."""
    kind, key = ("choices", "choices") if classes else ("textarea", "text")
    result = {
        "from_name": _LABEL,
        "to_name": _INPUTS,
        "type": kind,
        "value": {key: [row.prediction]},
    }
    score = {} if row.confidence is None else {"score": row.confidence}
    prediction = {"model_version": row.revision, "result": [result], **score}
    return {
        "data": {
            _INPUTS: format_inputs(row) or {"request": row.request_id, "row": str(row.row)},
            "reason": row.reason.value,
            "request": row.request_id,
            FIELD: pack_row(row),
        },
        "predictions": [] if row.reason is ReviewReason.ROLLOUT else [prediction],
    }


def read_export(file: Path, by: str) -> list[GivenLabel]:
    """Return one label per annotation, or an empty one for a task with none. Ignore predictions.

    Raises:
        LedgerError: The file is not a JSON or JSON-MIN export of Sluice's tasks.
    """
    location, labels = str(file), list[GivenLabel]()
    try:
        tasks = json.loads(file.read_bytes())
        for number, task in enumerate(tasks if isinstance(tasks, list) else [tasks], 1):
            location = f"{file}:task {task.get('id', number)}"
            row = unpack_row(task.get("data", task)[FIELD], location)
            labels += [
                GivenLabel(row, _parse_value(value), _name_annotator(who, by), location)
                for value, who in _list_annotations(task)
            ] or [GivenLabel(row, "", by, location)]
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        cause = f"no field {error}" if isinstance(error, KeyError) else error
        raise LedgerError(
            f"{location}: cannot be read ({cause})",
            hint=Text(
                "label the tasks from {sluice review export} with the generated configuration, and"
                " export them as JSON or JSON-MIN (nothing was submitted)"
            ),
            code="InvalidLabelStudioExport",
        ) from error
    return labels


def _list_annotations(task: Plain) -> Iterator[tuple[Any, Any]]:
    """Yield each annotation's value and annotator. JSON-MIN stores them next to the task data."""
    if _LABEL in task:
        yield task[_LABEL], task.get("annotator")
    done = [one for one in task.get("annotations", ()) if not one.get("was_cancelled")]
    for one in [one for one in done if one.get("ground_truth")] or done:
        if values := {part.get("from_name"): part.get("value") for part in one["result"] or ()}:
            yield values[_LABEL], one.get("completed_by")


def _parse_value(value: Any) -> str:
    """Parse the value of a Choices, TextArea or Number control."""
    match value:
        case {"choices": inner} | {"text": inner} | {"number": inner} | [inner]:
            return _parse_value(inner)
        case str() | int() | float():
            return canonical_text(value).strip()
        case _:
            raise ValueError("an annotation must have exactly one label")


def _name_annotator(who: Any, by: str) -> str:
    """Return the annotator's name. An export has an email address or only a user ID."""
    name = who.get("email") or who.get("id") if isinstance(who, dict) else who
    if name and isinstance(name, str):
        return name
    return by or (f"label-studio-user-{name}" if name else "label-studio")
