"""The imports of a Python file, including those inside functions."""

import ast
from pathlib import Path


def list_imports(path: Path, package: str = "") -> set[str]:
    """Return the imported modules. `from a import b` gives both `a` and `a.b`.

    Relative imports, which only the stub of a package has, count if `package` is given.
    """
    names: set[str] = set()
    for node in ast.walk(ast.parse(path.read_bytes())) if path.suffix in {".py", ".pyi"} else ():
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and (package or not node.level):
            module = ".".join(filter(None, (package if node.level else "", node.module)))
            names.update([module, *(f"{module}.{alias.name}" for alias in node.names)])
    return names
