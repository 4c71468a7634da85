"""Identifies a recipe: everything except the data that decides which model a project trains."""

import platform
import sys
from importlib.metadata import version
from importlib.util import find_spec
from typing import Final

from sluice_package.model_code import list_imports

from sluice_components.environment import (
    NEEDED_TO_PREDICT,
    OUR_SOURCE,
    digest_json,
    find_packages,
    source_digest,
)
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.own_code import find_own_code, get_section

_NOT_IN_RECIPE: Final = frozenset(
    {"name", "register", "label_delay", "slices", "protected"}
    | {"acceptance", "champion", "checks", "serving_test"}
)
"""The sections that only judge or name a model."""
_KNOWN: Final = frozenset({"sklearn", *NEEDED_TO_PREDICT, *sys.stdlib_module_names})
"""The version identifies these modules. A team can edit its own without changing the version."""


def list_parts(project: Project) -> dict[str, str]:
    """Return the digests of the code and the parameters, and the version of each library."""
    modules = {project.estimator.class_.partition(".")[0]}
    if function := project.features.function:
        modules |= {name for _, name in list_imports(function.source, later=True)}
    stated = {k: v for k, v in as_parameter(project).items() if k not in _NOT_IN_RECIPE}
    for path, code in find_own_code(project):
        if path[0] in stated:  # its digest stands for the files, without comments and layout
            files: dict[str, str] = get_section(stated, path).pop("files")
            texts = (text for name, text in code.prune().files.items() if name.endswith(".py"))
            imported = {name for text in texts for _, name in list_imports(text, later=True)}
            modules |= imported - {name.partition("/")[0].removesuffix(".py") for name in files}
    own = (find_spec(name) for name in modules - _KNOWN if name.isidentifier())
    return {
        "code": source_digest((*OUR_SOURCE, *(one.name for one in own if one))),
        "parameters": digest_json(stated),
        "python": ".".join(platform.python_version_tuple()[:2]),
        **{name: version(name) for name in (*NEEDED_TO_PREDICT, *find_packages(modules))},
    }
