"""Functions for models that the Python of the images serves, which refuses others' bytecode."""

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from textwrap import dedent
from typing import Any

from typing_extensions import override


@dataclass(frozen=True)
class SourceFunction:
    """Wraps a function that was defined with `def`, so that it is pickled as its source."""

    function: Callable[[Any], Any]

    def __call__(self, rows: Any) -> Any:
        return self.function(rows)

    @override
    def __reduce__(self) -> tuple[Any, ...]:
        used = inspect.getclosurevars(self.function)
        source = f"from __future__ import annotations\n{dedent(inspect.getsource(self.function))}"
        given = {"source": source, "scope": {**used.globals, **used.nonlocals}}
        return eval, (f"exec(source, scope) or scope[{self.function.__name__!r}]", given)
