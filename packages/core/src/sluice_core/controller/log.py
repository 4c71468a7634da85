"""Logging configuration, in JSON or text format."""

import json
import logging
import sys
from datetime import UTC, datetime

from sluice_base.masking import hide_passwords
from typing_extensions import override

from sluice_core.text import LineFormatter

FACTS = ("namespace", "deployment")
"""The structured log fields that identify a ModelDeployment."""


def log_fields(key: tuple[str, str]) -> dict[str, str]:
    """Return the `extra` fields that identify a ModelDeployment in a log record."""
    return dict(zip(FACTS, key, strict=True))


class JsonFormatter(logging.Formatter):
    """Formats each record, including any exception, as one line of JSON."""

    @override
    def format(self, record: logging.LogRecord) -> str:
        line = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname,
            "logger": record.name,
            "message": hide_passwords(record.getMessage()),
        }
        line |= {name: vars(record)[name] for name in FACTS if name in vars(record)}
        if record.exc_info:
            line["exception"] = hide_passwords(self.formatException(record.exc_info))
        return json.dumps(line)


def configure_logging(form: str, level: str) -> None:
    """Log to standard error, and limit kopf and the HTTP libraries to warnings and errors."""
    handler = logging.StreamHandler(sys.stderr)
    text = LineFormatter("%(asctime)s %(levelname)s %(name)s: %(message)s")
    handler.setFormatter(JsonFormatter() if form == "json" else text)
    logging.basicConfig(handlers=[handler], level=level, force=True)
    for chatty in ("kopf", "httpx", "httpcore", "urllib3", "aiohttp"):
        logging.getLogger(chatty).setLevel(logging.WARNING)
