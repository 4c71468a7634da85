"""Writes an object of a running session as a Python module, with the definitions that it needs.

Unlike a pickle, the module can be reviewed and edited, and it works in any version of Python.
"""

import ast
import inspect
import linecache
import math
import os
import re
import symtable
import sys
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import suppress
from types import FunctionType, MethodType, ModuleType
from typing import Any, Final, NoReturn

import numpy as np
import pandas as pd
from sluice_base.masking import find_login, has_secret_parameter

from sluice_components.errors import ProjectError

_MOST_VALUES: Final = 1000
"""A longer array is probably data, which may include the hold-out."""
_LINE_LENGTH: Final = 88
_SHORTEST_KEY: Final = 8
_EXTRAS: Final = ("sample_weight", "groups")
_EXPERIMENTAL: Final = {
    "IterativeImputer": "enable_iterative_imputer",
    "HalvingGridSearchCV": "enable_halving_search_cv",
    "HalvingRandomSearchCV": "enable_halving_search_cv",
}
_RESTORE: Final = """\
def _restore(value, state, items):
    if state is not None and hasattr(value, "__setstate__"):
        value.__setstate__(state)
    elif state is not None:
        vars(value).update(state)
    for key, item in items.items():
        value[key] = item
    return value"""


def write_module(value: Any) -> tuple[str, str]:
    """Return the text of a module, and the name of its function that is, or builds, the value.

    Raises:
        ProjectError: A part has no source code, or is a table or a secret.
    """
    writer = _Writer()
    try:
        expression = writer.write(value)
    except RecursionError:
        writer.refuse("an object that contains itself")
    name = expression
    if hasattr(value, "fit"):
        name, body = "build_estimator", textwrap.indent(f"return {expression}", "    ")
        writer.blocks.append(f"def {name}():\n{body}")
    elif not any(f"def {name}(" in block for block in writer.blocks):
        parameters = inspect.signature(value).parameters.values()
        wanted = (one for one in parameters if one.default is one.empty or one.name in _EXTRAS)
        names = [one.name for one in wanted if one.kind is one.POSITIONAL_OR_KEYWORD]
        given = ", ".join([*(f"{one}={one}" if one in _EXTRAS else one for one in names), "**rest"])
        name, body = "train_model", textwrap.indent(f"return ({expression})({given})", "    ")
        writer.blocks.append(f"def {name}({', '.join([*names, '**rest'])}):\n{body}")
    imports = "\n".join(sorted(writer.imports, key=lambda line: (line[0] == "f", line)))
    return "\n\n\n".join(filter(None, [imports, *writer.blocks])) + "\n", name


def list_changed_parameters(estimator: Any) -> dict[str, Any]:
    """Return the parameters of an estimator that differ from the defaults of its class."""
    signature = inspect.signature(type(estimator)).parameters
    defaults = {name: one.default for name, one in signature.items()}
    return {
        name: value
        for name, value in estimator.get_params(deep=False).items()
        if repr(value) != repr(defaults.get(name))
        and (name in defaults or not (isinstance(value, float) and math.isnan(value)))
    }


def find_public_module(value: Any) -> str:
    """Return the shortest module that has a class or function, or "" if it is not importable.

    A private module can change in any release.
    """
    name = getattr(value, "__name__", None)
    module = getattr(value, "__module__", None)
    if isinstance(value, np.ufunc) and not module:
        module = "numpy" if hasattr(np, value.__name__) else "scipy.special"
    if not (isinstance(name, str) and isinstance(module, str)) or module == "__main__":
        return ""
    parts = module.split(".")
    modules = (".".join(parts[: end + 1]) for end in range(len(parts)))
    return next((m for m in modules if vars(sys.modules.get(m, object)).get(name) is value), "")


class _Writer:
    """Collects the imports and the definitions that its expressions need."""

    def __init__(self) -> None:
        self.imports = set[str]()
        self.blocks = list[str]()
        self._bound: dict[str, Any] = {}
        self._place = "`estimator`"
        self._keys = [
            value
            for name, value in os.environ.items()
            if len(value) >= _SHORTEST_KEY
            and not value.startswith("/")  # such as `PWD`, or the file of a token
            and has_secret_parameter(f"?{name}={value}")
        ]
        """A variable that was read from the environment would be saved as its value."""

    def refuse(self, what: str, hint: str = "") -> NoReturn:
        raise ProjectError(
            f"{self._place} uses {what}, which cannot be saved with the project",
            hint=hint or "create it inside a training function, and pass that as `estimator`",
            code="UnsavedCode",
        ) from None

    def write(self, value: Any) -> str:
        """Return an expression that evaluates to an equal value."""
        if (text := self._write_plain(value)) is not None:
            return text
        if module := find_public_module(value):
            if module != "builtins" and self._bind(value.__name__, value):
                self.imports.add(f"from {module} import {value.__name__}")
            if switch := _EXPERIMENTAL.get(value.__name__):
                self.imports.add(f"import sklearn.experimental.{switch}")
            return str(value.__name__)
        if isinstance(value, MethodType):
            return f"{self.write(value.__self__)}.{value.__name__}"
        if isinstance(value, type) or isinstance(inspect.unwrap(value), FunctionType):
            return self._write_definition(value)
        return self._write_object(value)

    def _is_secret(self, text: str) -> bool:
        has_password = (login := find_login(text)) is not None and bool(login.password)
        return has_password or has_secret_parameter(text) or any(one in text for one in self._keys)

    def _write_plain(self, value: Any) -> str | None:
        kind = type(value)
        if kind is str and self._is_secret(value):
            self.refuse(
                "a password or a key", "read it from an environment variable inside the function"
            )
        if kind is float and not math.isfinite(value):
            return f"float({str(value)!r})"
        if value is None or kind in {bool, int, float, str, bytes, range, slice}:
            return repr(value)
        if kind is dict:
            return _join("{", [f"{self.write(k)}: {self.write(v)}" for k, v in value.items()], "}")
        if kind in {set, frozenset}:
            return _join(f"{kind.__name__}([", sorted(map(self.write, value)), "])")
        if kind in {list, tuple}:
            items = list(map(self.write, value))
            end = "]" if kind is list else ",)" if len(items) == 1 else ")"
            return _join("[" if kind is list else "(", items, end)
        return None

    def _write_object(self, value: Any) -> str:
        if isinstance(value, pd.DataFrame | pd.Series | pd.Index | np.ndarray | np.generic):
            return self._write_array(value)
        if isinstance(value, ModuleType):
            self.imports.add(f"import {value.__name__}")
            return value.__name__
        if type(value).__module__.startswith("scipy.stats") and hasattr(value, "dist"):
            self.imports.add("import scipy.stats")
            return self._write_call(f"scipy.stats.{value.dist.name}", value.args, value.kwds)
        if hasattr(value, "get_params"):
            text = self._write_call(self.write(type(value)), (), list_changed_parameters(value))
            return text + _write_output_setting(value)
        with suppress(TypeError, ValueError):  # it has no attributes or no signature
            names = inspect.signature(type(value)).parameters
            if names and names.keys() == vars(value).keys():
                return self._write_call(self.write(type(value)), (), vars(value))
        return self._write_reduced(value)

    def _write_array(self, value: Any) -> str:
        if isinstance(value, np.generic):
            return self.write(value.item())
        if isinstance(value, pd.DataFrame) or value.size > _MOST_VALUES:
            self.refuse(
                f"a {type(value).__name__} of {len(value):,} rows",
                "use only the rows that Sluice passes, because others may be in the hold-out; add"
                " a lookup table under `joins`, or as a dict",
            )
        if isinstance(value, pd.Series):
            return self._write_call(self.write(pd.Series), [value.to_dict()], {"name": value.name})
        kind = self.write(pd.Index if isinstance(value, pd.Index) else np.array)
        return self._write_call(kind, [value.tolist()], {"dtype": str(value.dtype)})

    def _write_reduced(self, value: Any) -> str:
        """Follow the protocol of `pickle`."""
        try:
            build, arguments, state, items, pairs = (*value.__reduce_ex__(2), None, None, None)[:5]
        except TypeError:
            build = items = None
        if not callable(build) or items:
            self.refuse(f"an object of the type {type(value).__name__}")
        text = self._write_call(self.write(build), arguments, {})
        if state is None and pairs is None:
            return text
        if self._bind("_restore", _RESTORE):
            self.blocks.insert(0, _RESTORE)
        return _join("_restore(", [text, self.write(state), self.write(dict(pairs or ()))], ")")

    def _write_call(self, name: str, arguments: Any, options: Mapping[str, Any]) -> str:
        named = (f"{key}={self.write(one)}" for key, one in options.items())
        return _join(f"{name}(", [*map(self.write, arguments), *named], ")")

    def _write_definition(self, value: Any) -> str:
        inner = value if isinstance(value, type) else inspect.unwrap(value)
        functions = list(_list_functions(inner))
        if not (found := _find_node(inner, functions)):
            self.refuse(
                f"{inner.__qualname__}, whose source code is unavailable",
                "define it in a notebook cell or in a file",
            )
        node, text = found
        enclosed = {name: one for function in functions for name, one in _read_cells(function)}
        scope = functions[0].__globals__ if functions else vars(sys.modules[inner.__module__])
        if isinstance(node, ast.ClassDef):
            scope, enclosed = scope | enclosed, {}
        name = getattr(node, "name", "")
        enclosed.pop(name, None)
        if name and not enclosed and not self._bind(name, value):
            return name
        if not isinstance(node, ast.ClassDef) and self._replace_defaults(node.args, inner):
            text = ast.unparse(node)
        for used in sorted(list_globals(text) & scope.keys() - {name, *enclosed}):
            self._write_global(used, scope[used], name or "a lambda")
        dotted = {".".join(pair) for pair in re.findall(r"(?<![\w.])(\w+)\.(\w+)", text)}
        self.imports.update(
            f"import {one}"  # importing a package need not import its modules
            for one in dotted & sys.modules.keys()
            if isinstance(scope.get(one.partition(".")[0]), ModuleType)
        )
        return self._add_definition(name, text, enclosed)

    def _add_definition(self, name: str, text: str, enclosed: Mapping[str, Any]) -> str:
        names = ", ".join(enclosed)
        if not name:
            return self._write_call(f"(lambda {names}: {text})", (), enclosed) if names else text
        if names:
            body = textwrap.indent(ast.unparse(ast.parse(text)), "    ")
            text = f"def _make_{name}({names}):\n{body}\n    return {name}"
            if self._bind(f"_make_{name}", text):
                self.blocks.append(text)
            return self._write_call(f"_make_{name}", (), enclosed)
        self.blocks.append(text)
        return name

    def _replace_defaults(self, arguments: ast.arguments, function: Any) -> bool:
        """Write the values that the defaults had at the definition, unless they are literals."""
        stated = [*arguments.defaults, *filter(None, arguments.kw_defaults)]
        if all(isinstance(one, ast.Constant) for one in stated):
            return False

        def parse(value: Any) -> ast.expr:
            return ast.parse(self.write(value), mode="eval").body

        named = function.__kwdefaults__ or {}
        arguments.defaults = list(map(parse, function.__defaults__ or ()))
        arguments.kw_defaults = [
            parse(named[one.arg]) if one.arg in named else None for one in arguments.kwonlyargs
        ]
        return True

    def _write_global(self, name: str, value: Any, user: str) -> None:
        if name.startswith("__") or (name in self._bound and self._bound[name] is value):
            return
        if isinstance(value, ModuleType):
            self._bind(name, value)
            alias = f" as {name}" * (name != value.__name__)
            self.imports.add(f"import {value.__name__}{alias}")
            return
        outer, self._place = self._place, f"the variable `{name}` in {user}"
        if (text := self.write(value)) != name and self._bind(name, value):
            self.blocks.append(f"{name} = {text}")
        self._place = outer

    def _bind(self, name: str, value: Any) -> bool:
        """Reserve a name of the module for a value, and return whether it was free."""
        if name not in self._bound:
            self._bound[name] = value
            return True
        known = self._bound[name]
        if known is not value and not (isinstance(known, str) and known == value):
            self.refuse(
                f"a second definition of `{name}`",
                "rename one, or run the cells again that still use the earlier definition",
            )
        return False


def _join(start: str, items: list[str], end: str) -> str:
    line = f"{start}{', '.join(items)}{end}"
    if "\n" not in line and len(line) <= _LINE_LENGTH:
        return line
    lines = textwrap.indent("".join(f"{one},\n" for one in items), "    ")
    return f"{start}\n{lines}{end.lstrip(',')}"


def _write_output_setting(estimator: Any) -> str:
    """Keep `set_output`, and the session's `set_config(transform_output=...)`."""
    if not (hasattr(estimator, "set_output") and hasattr(estimator, "fit_transform")):
        return ""
    default = sys.modules["sklearn"].get_config()["transform_output"]
    kind = getattr(estimator, "_sklearn_output_config", {}).get("transform", default)
    return "" if kind == "default" else f".set_output(transform={kind!r})"


def _list_functions(definition: Any) -> Iterator[Any]:
    """Yield a function itself, or the methods in the source of a class."""
    if not isinstance(definition, type):
        yield definition
        return
    for member in vars(definition).values():
        one: Any = inspect.unwrap(member) if callable(member) else None
        is_own = isinstance(one, FunctionType) and one.__module__ == definition.__module__
        if is_own and linecache.getlines(one.__code__.co_filename):  # `dataclass` generates some
            yield one


def _read_cells(function: Any) -> Iterator[tuple[str, Any]]:
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable has no value yet
            if not name.startswith("__"):
                yield name, cell.cell_contents


def _find_node(definition: Any, functions: list[Any]) -> tuple[Any, str] | None:
    """Return the syntax tree and the text of a definition.

    `inspect.getsource` finds no class of a notebook, and returns whole lines for a lambda.
    """
    code = functions[0].__code__ if functions else None
    is_class = isinstance(definition, type)
    for lines in _list_sources(definition, code):
        try:
            nodes = list[Any](ast.walk(ast.parse("".join(lines))))
        except SyntaxError:
            continue
        found = [one for one in nodes if _is_definition(one, definition, code, is_class=is_class)]
        if found:
            node = found[-1]
            if isinstance(node, ast.Lambda) or node.col_offset:
                return node, ast.unparse(node)
            return node, "".join(lines[_find_start(node) - 1 : node.end_lineno]).rstrip()
    return None


def _list_sources(definition: Any, code: Any) -> Iterator[list[str]]:
    if code:
        yield linecache.getlines(code.co_filename)
        with suppress(OSError):  # the interactive interpreter
            yield inspect.findsource(code)[0]
        return
    scope = vars(sys.modules.get(definition.__module__, object))
    yield linecache.getlines(scope.get("__file__", ""))
    yield from (cell.splitlines(keepends=True) for cell in reversed(scope.get("_ih", ())))


def _is_definition(node: Any, definition: Any, code: Any, *, is_class: bool) -> bool:
    if is_class:
        is_named = isinstance(node, ast.ClassDef) and node.name == definition.__name__
        return is_named and (
            not code or _find_start(node) <= code.co_firstlineno <= node.end_lineno
        )
    if isinstance(node, ast.FunctionDef):
        return (node.name, _find_start(node)) == (code.co_name, code.co_firstlineno)
    if not isinstance(node, ast.Lambda) or code.co_name != "<lambda>":
        return False
    body: Any = node.body
    start, end = (body.lineno, body.col_offset), (body.end_lineno, body.end_col_offset)
    spans = (((a, c), (b, d)) for a, b, c, d in code.co_positions() if d)
    is_inside = all(start <= first and last <= end for first, last in spans)
    return node.lineno == code.co_firstlineno and is_inside


def _find_start(node: Any) -> int:
    return int(min(one.lineno for one in (node, *node.decorator_list)))


def list_globals(text: str) -> set[str]:
    """Return the module-level names that a piece of code reads."""
    names, waiting = set[str](), [symtable.symtable(text, "code", "exec")]
    while waiting:
        waiting += (table := waiting.pop()).get_children()
        symbols = table.get_symbols()
        names |= {one.get_name() for one in symbols if one.is_global() and one.is_referenced()}
    return names
