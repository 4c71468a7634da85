"""The imports of a Python file, including those inside functions."""

import ast
from pathlib import Path


def list_imports(path: Path) -> set[str]:
    """Return the imported modules. `from a import b` gives both `a` and `a.b`."""
    names: set[str] = set()
    for node in ast.walk(ast.parse(path.read_bytes())) if path.suffix in {".py", ".pyi"} else ():
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            names.update([node.module, *(f"{node.module}.{alias.name}" for alias in node.names)])
    return names
