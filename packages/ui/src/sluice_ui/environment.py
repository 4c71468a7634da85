"""The Jinja environment of the console and the reports."""

from functools import cache
from importlib.resources import files

from jinja2 import ChoiceLoader, Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from sluice_ui import formats


@cache
def load_environment(*packages: str) -> Environment:
    """Return an environment with the `templates` folders of some packages, and the shared ones."""
    environment = Environment(
        loader=ChoiceLoader([PackageLoader(name) for name in (*packages, "sluice_ui")]),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
    )
    environment.filters |= {
        "time": formats.format_time,
        "age": formats.format_age,
        "span": formats.format_span,
        "number": formats.format_number,
        "evidence": formats.format_evidence,
        "percent": formats.format_percent,
        "upper_first": formats.capitalize,
        "prose": formats.format_prose,
    }
    environment.globals["read_stylesheet"] = read_stylesheet
    environment.globals["ui"] = environment.get_template("ui/parts.html").module
    return environment


@cache
def read_stylesheet() -> Markup:
    """Return the text of the stylesheet."""
    text = (files("sluice_ui") / "sluice.css").read_text(encoding="utf-8")
    return Markup(text)  # noqa: S704 - part of this package
