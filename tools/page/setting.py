"""The reference for the operator's settings, generated from their docstrings."""

from sluice_core.controller.settings import PREFIX
from sluice_operator.controller.settings import Settings

from tools.page.mark import marked_page

PAGE = """\
# Operator settings

The operator reads these environment variables. It exits with an error that names the variable if a
value is invalid, or if an unknown variable starts with `SLUICE_`.
The metric `sluice_settings_info` shows the effective settings, without passwords.

To read a URL that contains a password from a file, set `SLUICE_PROMETHEUS_URL_FILE`,
`SLUICE_MLFLOW_URL_FILE`, `SLUICE_MLFLOW_TRACKING_URL_FILE` or `SLUICE_LEDGER_FILE` instead of the
variable without `_FILE`.

| variable | default | meaning |
| --- | --- | --- |
{rows}
"""


def page() -> str:
    """Return the page, with the settings in field order."""
    rows = "\n".join(_row(name) for name in Settings.model_fields)
    return marked_page(PAGE.format(rows=rows), source="sluice_operator/controller/settings.py")


def _row(name: str) -> str:
    field = Settings.model_fields[name]
    meaning = " ".join((field.description or "").split())
    return f"| `{PREFIX}{name.upper()}` | {_default(field.default)} | {meaning} |"


def _default(default: object) -> str:
    match default:
        case None | "" | ():
            return "none"
        case tuple():
            return f"`{','.join(map(str, default))}`"
        case str() | int() | float():
            return f"`{default}`"
        case _:
            return "host and process id"
