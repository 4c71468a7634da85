"""Adds a team's modules to the files of a model that is being imported.

Invariant: only source files, small settings files that they name, and files that the user specifies
are copied. If code that was found automatically cannot be packaged, the model keeps using the
installed code, and its self-check detects a change.
"""

import inspect
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from importlib.machinery import SourceFileLoader
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from types import CodeType, FunctionType
from typing import Any, Final

from sluice_base.text import Text
from sluice_package.bytecode import find_foreign_bytecode
from sluice_package.environment.worker import Worker
from sluice_package.imported.description import Format, Storage
from sluice_package.imported.flavours import OwnModules, SourceModel
from sluice_package.pickled_modules import scan_pickle
from sluice_package.portable.problems import format_names

from sluice_components.errors import ModelError
from sluice_components.own_code import references
from sluice_components.own_code.finder import INIT, Files, ModuleFinder, list_files
from sluice_components.own_code.references import scan_object, scan_source, walk_code
from sluice_components.own_code.screening import find_resources, find_secret, screen_logged

_FOLDER: Final = "code"
_WITH_CODE: Final = frozenset({Format.PICKLE, Format.SKOPS, Format.PYFUNC})


@dataclass(frozen=True, slots=True, kw_only=True)
class Bundle:
    """The result of packaging a model's code."""

    storage: Storage
    notes: Sequence[str] = ()
    libraries: frozenset[str] = frozenset()
    """The top-level modules of the libraries that the model and its code use."""
    modules: frozenset[str] = frozenset()
    """The top-level modules in the package, which are therefore not requirements."""


def bundle_code(
    folder: Path, storage: Storage, *, stated: Sequence[str] = (), origin: Path, worker: Any = None
) -> Bundle:
    """Copy the own modules that a model uses into its folder.

    Args:
        folder: The copy of the model's files.
        storage: How the model is stored there.
        stated: Modules, packages, folders of them, and files that they read.
        origin: The model's original file or folder, beside which modules are found too.
        worker: The interpreter that runs the model, unless it is this one.

    Raises:
        ModelError: Specified code does not exist, is compiled, or contains a secret.
    """
    if storage.format not in _WITH_CODE:
        unused = Text("{--code} is ignored, because a model in this format runs no Python code")
        return Bundle(storage=storage, notes=[unused] if stated else [])
    code = storage.code or _FOLDER
    notes = list(screen_logged(folder / code)) if storage.code else []
    present = [one.stem for one in (folder / code).glob("*")]
    finder = ModuleFinder([origin.absolute().parent, Path.cwd()], present, worker)
    extra = finder.add_stated(stated)
    for file in list_files(folder):
        finder.add(scan_source(file) if file.suffix == ".py" else scan_pickle(file))
    while finder.add(_scan_loaded(folder, storage, finder.files, extra, worker)):
        pass
    try:
        files = _select_files(finder.files, extra, notes, is_stated=bool(stated))
    except ModelError as error:
        if stated:
            raise
        files = {}
        notes.append(
            Text(
                "the package does not include {}, so servers need that code installed and refuse"
                " the model when it changes: {}",
                format_names(sorted(_list_modules(finder.files))),
                error,
            )
        )
    notes += (
        f"{one.name} has the name of an installed module, which the model uses instead; if the"
        " model needs your file, rename it and save the model again"
        for one in sorted(finder.shadowed)
    )
    _copy(files, folder / code)
    return Bundle(
        storage=storage.model_copy(update={"code": code}) if files else storage,
        notes=[*notes, *_check_reloaded(files)],
        libraries=frozenset(finder.libraries),
        modules=_list_modules(files).union(present),
    )


def _scan_loaded(
    folder: Path, storage: Storage, modules: Files, extra: list[Path], worker: Any
) -> set[str]:
    """Load a copy of the model with these modules, and return those that it has or lacks."""
    if not worker and find_foreign_bytecode(folder):
        return set()
    with TemporaryDirectory(prefix="sluice-code-") as scratch:
        copy = shutil.copytree(folder, Path(scratch, "model"))
        (code := copy / (storage.code or _FOLDER)).mkdir(exist_ok=True)
        _copy(modules | find_resources(modules)[0] | _place(extra, modules), code)
        try:
            names = _scan_model(copy, storage.model_copy(update={"code": ""}), code, worker)
            # MLflow imports a model from code under a random name.
            return {name for name in names if not name.startswith("code_model_")}
        except ModuleNotFoundError as error:
            return {error.name or ""}
        except (Exception, SystemExit):  # noqa: BLE001 - the import loads it again, and reports this
            return set()


def _scan_model(folder: Path, storage: Storage, code: Path, worker: Any) -> set[str]:
    if not worker:
        with OwnModules(code).activate():
            return scan_object(SourceModel(folder, storage).native)
    with Worker(worker.python) as other:  # the import's worker must load only the packaged copies
        other.add_path(code)
        scanner = other.import_text("sluice_references", inspect.getsource(references))
        return set(scanner.scan_object(SourceModel(folder, storage, other).native))


def _select_files(modules: Files, extra: list[Path], notes: list[str], *, is_stated: bool) -> Files:
    if compiled := sorted(path for path in modules if path.suffix != ".py"):
        raise ModelError(
            f"{compiled[0]} is compiled for one platform",
            hint="build a wheel of it, and install that as a library",
            code="InvalidCodePath",
        )
    settings, unknown = find_resources(modules)
    files = modules | settings | _place(extra, modules)
    if outside := [file for file in extra if file not in files.values()]:
        raise ModelError(
            Text("{--code}: {} is not in the folder of a module that the model uses", outside[0]),
            hint="move it there, and read it relative to `__file__`",
            code="InvalidCodePath",
        )
    if place := find_secret(files):
        raise ModelError(
            f"the code seems to contain a secret ({place})",
            hint="read it from an environment variable, or move it out of the model's code",
            code="SecretInCode",
        )
    if unknown := [one for one in unknown if not any(f.name.endswith(one) for f in extra)]:
        problem = f"the code may read {', '.join(unknown)}, and data is packaged only on request"
        hint = Text("pass {--code} for the code and for each file that predictions need")
        if not is_stated:
            raise ModelError(problem, hint=hint, code="InvalidCodePath")
        notes.append(Text("{}; {}", problem, hint))
    if is_stated and not files:
        notes.append(Text("{--code} added nothing, because the model imports no module from it"))
    return files


def _place(extra: list[Path], modules: Files) -> Files:
    """Give each file the same position relative to the modules as it has now."""
    roots = sorted({file.parents[len(path.parts) - 1] for path, file in modules.items()})
    return {
        PurePosixPath(*file.relative_to(root).parts): file
        for file in extra
        for root in roots
        if file.is_relative_to(root)
    }


def _copy(files: Files, to: Path) -> None:
    for path, file in files.items():
        (to / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, to / path)
        if path.suffix == ".py" and path.parent.name:
            # A namespace package would be merged with an installed one.
            (to / path.parts[0] / INIT).touch()


def _list_modules(files: Files) -> frozenset[str]:
    return frozenset(path.parts[0].partition(".")[0] for path in files if path.suffix == ".py")


def _check_reloaded(files: Files) -> Iterator[str]:
    """Warn if a notebook still runs functions that have since been edited in their file."""
    for path, file in sorted(files.items()):
        module = sys.modules.get(".".join(path.with_suffix("").parts).removesuffix(".__init__"))
        if not isinstance(getattr(module, "__loader__", None), SourceFileLoader):
            continue
        members = [*vars(module).values()]
        members += [one for kind in members if type(kind) is type for one in vars(kind).values()]
        running = [one.__code__ for one in members if type(one) is FunctionType]
        running = [code for code in running if code.co_filename == str(file)]
        with suppress(SyntaxError, ValueError):
            saved = set(map(_fingerprint, walk_code(compile(file.read_bytes(), path, "exec"))))
            if not saved.issuperset(map(_fingerprint, running)):
                yield (
                    f"{path} was edited after this process imported it, and the package has the"
                    " edited file; if the model was trained before that, restore the file or"
                    " restart and train again"
                )


def _fingerprint(code: CodeType) -> tuple[object, ...]:
    constants = (_fingerprint(one) if isinstance(one, CodeType) else one for one in code.co_consts)
    return code.co_code, code.co_names, *constants
