"""CloudEvents whose data is a ledger record.

`time` is the default for `at`. `source` and `id` together are the default for `event_id`, because
the specification defines them as an event's identity.

Source: CloudEvents 1.0.2, section "Context Attributes".
"""

from datetime import datetime
from typing import Annotated, Any, Literal

from pydantic import AwareDatetime, BaseModel, ConfigDict, Field, ValidationError

from sluice_ledger.server.media_types import is_json
from sluice_ledger.validation import format_errors

LABEL_TYPE, KPI_TYPE = "dev.sluice.label.v1", "dev.sluice.kpi.v1"
NonEmpty = Annotated[str, Field(min_length=1)]


class CloudEvent(BaseModel):
    """The CloudEvents envelope. Extension attributes are allowed and ignored."""

    model_config = ConfigDict(frozen=True, extra="ignore", strict=True)

    specversion: Literal["1.0"]
    type: NonEmpty
    source: NonEmpty
    id: NonEmpty
    time: Annotated[AwareDatetime, Field(strict=False)] | None = None
    datacontenttype: str | None = None
    data: dict[str, Any]


def parse_event(item: object, event_type: str) -> dict[str, Any]:
    """Return the fields of the record that an event carries.

    Raises:
        ValueError: The item is not a valid event of this type. The message names the attribute.
    """
    try:
        event = CloudEvent.model_validate(item)
    except ValidationError as error:
        raise ValueError(f"CloudEvent: {format_errors(error)}") from None
    if event.datacontenttype is not None and not is_json(event.datacontenttype):
        raise ValueError("CloudEvent: datacontenttype: use a JSON type, such as application/json")
    if event.type != event_type:
        raise ValueError(
            f"CloudEvent: type: this endpoint expects {event_type!r}, not {event.type!r}"
        )
    return {**_defaults(event, event_type), **event.data}


def _defaults(event: CloudEvent, event_type: str) -> dict[str, Any]:
    told: dict[str, Any] = {}
    if event.time is not None:
        told["at"] = _seconds(event.time)
    if event_type == KPI_TYPE:
        told["event_id"] = f"{event.source}#{event.id}"
    return told


def _seconds(time: datetime) -> float:
    return time.timestamp()
