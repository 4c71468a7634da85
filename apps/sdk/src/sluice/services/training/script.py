"""Starts a project from the training function of a script or notebook."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, Self

from sluice_base.errors import InvalidValueError
from sluice_base.text import Text
from sluice_components.draft.own_inputs import OwnInputs
from sluice_components.draft.project import Draft
from sluice_components.errors import ProjectError
from sluice_components.own_code.call import write_files
from sluice_components.own_code.finder import ModuleFinder
from sluice_components.own_code.script import Extract, extract_function, list_words
from sluice_components.project.code_files import read_code
from sluice_components.project.own_code import OwnCode
from sluice_components.project.yaml_document import parse_document

from sluice.services.training.project_text import FILE, change_sections

_MODULE: Final = "training_code"
_SUPPLIED: Final = frozenset({"seed", "random_state"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Script:
    """A training function, and the files that the project needs for it."""

    file: Path
    code: OwnCode
    extract: Extract

    @classmethod
    def read(cls, address: str, folder: Path) -> Self:
        """Read `FILE:FUNCTION` for a project in a folder. None of its code runs.

        Raises:
            ProjectError: The function is missing, or one of its files would replace another.
        """
        path, _, name = address.rpartition(":")
        if not (path and name.isidentifier()):
            raise ProjectError(
                Text("{--function}: {} does not name a file and a function", address),
                hint="write it like train.py:fit or analysis.ipynb:fit",
                code="InvalidFunctionName",
            )
        extract = extract_function(file := Path(path), name)
        module = file.stem if extract.is_importable else _MODULE
        code = OwnCode(function=f"{module}.{name}")
        with TemporaryDirectory(prefix="sluice-code-") as scratch:
            write_files({} if extract.is_importable else {code.file: extract.text}, Path(scratch))
            finder = ModuleFinder([], [], None)
            finder.folders += [Path(scratch), file.absolute().parent, folder.absolute()]
            finder.add([module])
            is_found = not extract.is_importable or file.absolute() in finder.files.values()
            texts = {str(to): one.read_text("utf-8-sig") for to, one in finder.files.items()}
            if not is_found:  # a library has the same name
                raise ProjectError(
                    f"{file} has the name of a library", hint="rename it", code="InvalidCodePath"
                )
            write_files(texts, Path(scratch))
            try:
                read_code(code, Path(scratch))
            except InvalidValueError as error:
                raise ProjectError.wrap(error, f"{file}: ") from None
        for to, text in texts.items():
            if (folder / to).exists() and (folder / to).read_text("utf-8-sig") != text:
                raise ProjectError(
                    f"{folder / to} already exists with other content",
                    hint="remove it, or create the project in another folder",
                    code="FileExists",
                )
        return cls(file=file, code=code.model_copy(update={"files": texts}), extract=extract)

    @property
    def inputs(self) -> OwnInputs:
        """What the code shows about its columns."""
        return OwnInputs(words=list_words(self.code.prune().files))

    def insert(self, text: str, draft: Draft) -> str:
        """Return a drafted project file with the function as its estimator."""
        section = draft.add_words({"function": self.code.function})
        return change_sections(text, parse_document(text, FILE), {"estimator": section})

    def save(self, project: Path) -> list[str]:
        """Write the files that the project's folder lacks, and return what the user should know."""
        folder = project.parent
        new = {to: text for to, text in self.code.files.items() if not (folder / to).exists()}
        write_files(new, folder)
        notes = [f"estimator: {self.code.function}, which also does all preprocessing"]
        notes += (f"created {folder / to}, a copy" for to in new if to != f"{_MODULE}.py")
        if not self.extract.is_importable:
            notes.append(
                f"created {folder / self.code.file} with {self.code.name} and the definitions that"
                f" it uses; the other code of {self.file} is left out, and was not run"
            )
        return [*notes, *(f"to do: {one}" for one in self._list_tasks())]

    def _list_tasks(self) -> Iterator[str]:
        name, wanted = self.code.name, [p for p in self.extract.parameters if p not in _SUPPLIED]
        for variable in self.extract.missing:
            yield (
                f"{name} uses `{variable}`, which the script computes from data or arguments;"
                f" compute it from the function's rows, or define it in {self.code.file}"
            )
        if not wanted:
            yield f"add a parameter for the training rows to {name}, unless it returns a Pipeline"
        if wanted[2:]:
            yield (
                f"Sluice passes only {wanted[0]} and {wanted[1]} (X and y); set"
                f" {', '.join(wanted[2:])} under `estimator.parameters`, or create them in {name}"
            )
        if not self.extract.returns:
            yield f"make {name} return its model"
        for step in self.extract.steps:
            yield f"the script also runs `{step}`; if that prepares the rows, move it into {name}"
        yield (
            "check that the returned model predicts from raw rows; if it needs computed columns,"
            " return a function such as `lambda rows: model.predict(add_features(rows))`"
        )
