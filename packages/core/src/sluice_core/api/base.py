"""Base classes of the API types: immutable, with camelCase keys and no unknown keys."""

import ast
import inspect
import sys
from functools import cache
from itertools import pairwise
from typing import Any

from pydantic import BaseModel, ConfigDict, GetJsonSchemaHandler
from pydantic.alias_generators import to_camel
from pydantic_core import CoreSchema


@cache
def _read_docstrings(module: str) -> dict[tuple[str, str], str]:
    """Return the docstrings of the fields in a module, by the names of the class and the field."""
    nodes = ast.walk(ast.parse(inspect.getsource(sys.modules[module])))
    found = {}
    for owner in (one for one in nodes if isinstance(one, ast.ClassDef)):
        for pair in pairwise(owner.body):
            match pair:
                case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                    found[owner.name, name] = inspect.cleandoc(text)
                case _:
                    pass
    return found


class ApiModel(BaseModel):
    """Base class of API types. A field's docstring is its description in the CRD and reference."""

    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        alias_generator=to_camel,
        validate_by_name=True,
        validate_by_alias=True,
        defer_build=True,  # a command uses few of the types that it imports
    )

    @classmethod
    def __get_pydantic_json_schema__(  # type: ignore[explicit-override]  # from 3.12 on
        cls, core_schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        """Describe each field with its docstring.

        Pydantic's `use_attribute_docstrings` would parse the source whenever a command starts.
        """
        schema = handler(core_schema)
        properties = handler.resolve_ref_schema(schema).get("properties", {})
        for name, field in cls.model_fields.items():
            owner = next(one for one in cls.__mro__ if name in inspect.get_annotations(one))
            text = field.description or _read_docstrings(owner.__module__).get(
                (owner.__name__, name)
            )
            if text and (key := field.alias if field.alias in properties else name) in properties:
                properties[key]["description"] = text
        return schema

    def to_dict(self) -> dict[str, Any]:
        """Return JSON values with camelCase keys, omitting unset fields."""
        return self.model_dump(mode="json", by_alias=True, exclude_none=True)


class StatusModel(ApiModel, extra="ignore"):
    """A value that Sluice writes and reads back, possibly after an upgrade or a downgrade.

    Every field has a default and unknown fields are ignored, so any version can read it.
    """


class ObjectMeta(ApiModel, extra="allow"):
    """Kubernetes object metadata. Sluice reads only the name."""

    name: str
    """Name of the object."""
