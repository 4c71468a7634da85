"""The commands, options, Python names and arguments in the docs exist, in blocks and inline."""

import ast
import inspect
import pkgutil
import re
import textwrap
from contextlib import suppress
from functools import cache

import pytest
import sluice
import sluice_client
from sluice_cli.main import app
from support.house import ROOT, files, inline_code, pages, snippets
from typer.main import get_command

MANUAL = ("README.md", "docs/get-started/", "docs/guides/", "docs/concepts/")
OTHER_PROGRAMS_OPTIONS = {
    *("--force-conflicts", "--set", "--executor-image"),  # Helm and Argo Workflows
    *("--force-reinstall", "--reinstall", "--managed-python"),  # pip and uv
    *("--kubeflow", "--allow-source", "--allow-query"),  # the retraining worker
}
NOT_PYTHON = re.compile(
    r".*\.(yaml|json|onnx|css|pkl|dev|local)|(sig|ssl_\w+|mode)=.*"
    r"|sluice\.(NAMESPACE|data|deployment|digest|mirrored|model|outcome|refit|request_id"
    r"|retraining|revision|rollout|subjects)(\.\w+)*"
)
"""Files, hosts, other programs' arguments, registry tags and trace attributes."""
COMMAND = re.compile(
    r"(?:^|[$|&;] |\$\(|^\S*bin/|\$ \S*bin/|kubectl |^[A-Z_]+=\S+ )sluice ((?:(?! [|&>#])[^;)])+)"
)
VARIABLES = {
    "client": sluice.Client,
    "cluster": sluice.Client,
    "rollout": sluice.Rollout,
    "run": sluice.Run,
}
"""The types of the variables that pages use without creating them."""
RELEASED_GUIDES = ("autoscaling", "kubeflow-ui", "pipelines", "project-file")


@cache
def read_code():
    """Each inline span and each line of a shell block, with its page."""
    found = [(page, span) for page in pages() for span in inline_code(page)]
    for block in snippets("", "sh", "bash", "console", "text", "yaml"):
        found += [(block.page, line) for line in block.text.replace("\\\n", " ").splitlines()]
    return [(str(page.relative_to(ROOT)), code.strip()) for page, code in found]


def list_options(command, *, nested=False):
    own = {name for one in command.params for name in (*one.opts, *one.secondary_opts)}
    children = getattr(command, "commands", {}).values() if nested else ()
    return own.union({"--help"}, *(list_options(child, nested=True) for child in children))


def find_unknown_words(line, cli):
    if re.match(r"(rollout|features|audit|stage) [a-z]+( --|$)", line):
        line = f"sluice {line}"
    for arguments in COMMAND.findall(re.sub(r"'[^']*'|\"(?!\$\()[^\"]*\"", "TEXT", line)):
        command, words = cli, arguments.split()
        while words and hasattr(command, "commands") and words[0][0].islower():
            names = words.pop(0).split("|")
            yield from (name for name in names if name not in command.commands)
            command = command.commands.get(names[0], command)
        if not any(one.param_type_name == "argument" for one in command.params):
            yield from (word for word in words[:1] if word[0].islower())
        used = re.findall(r"(?<![^ \[])--?[a-z][\w-]*", " ".join(words))
        yield from sorted(set(used) - list_options(command))


class PythonNames:
    """Follows imports, assignments and return types, and collects the names that do not exist."""

    def __init__(self):
        self.scope = {name: getattr(sluice, name) for name in sluice.__all__ if name[0].isupper()}
        self.scope |= VARIABLES
        self.scope |= {"Predictor": sluice_client.Predictor}
        self.unknown = []

    def visit(self, node):
        """The object that a node names, its class for an instance, or None if that is unknown."""
        match node:
            case ast.Name(id=name):
                return self.scope.get(name) or find_module(name)
            case ast.Attribute(value=owner, attr=name):
                return self.find_member(self.visit(owner), name)
            case ast.Call():
                return self.check_call(node)
            case ast.ImportFrom(module=module, names=names) if module.startswith("sluice"):
                owner = pkgutil.resolve_name(module)
                self.scope |= {one.name: self.find_member(owner, one.name) for one in names}
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.withitem(optional_vars=ast.Name(id=name), context_expr=value)
            ):
                self.scope[name] = self.visit(value)
            case _:
                for child in ast.iter_child_nodes(node):
                    self.visit(child)
        return None

    def find_member(self, owner, name):
        if inspect.ismodule(owner):
            found = getattr(owner, name, None) or find_module(f"{owner.__name__}.{name}")
            exists = found is not None or hasattr(owner, name) or name in list_submodules(owner)
        elif inspect.isclass(owner):
            found, exists = getattr(owner, name, None), name in list_members(owner)
        else:
            return None
        if not exists:
            self.unknown.append(f"{owner.__name__}.{name}")
        return found

    def check_call(self, call):
        function = self.visit(call.func)
        for argument in (*call.args, *call.keywords):
            self.visit(argument)
        if not (inspect.isfunction(function) or inspect.isclass(function)):
            return None
        signature = inspect.signature(function)
        try:
            signature.bind_partial(**{one.arg: None for one in call.keywords if one.arg})
        except TypeError as error:
            self.unknown.append(f"{function.__name__}: {error}")
        result = function if inspect.isclass(function) else signature.return_annotation
        if isinstance(result, str):
            result = getattr(find_module(function.__module__.partition(".")[0]), result, None)
        return result if getattr(result, "__module__", "").startswith("sluice") else None


def find_module(name):
    with suppress(ImportError, AttributeError):
        return pkgutil.resolve_name(name) if name.startswith("sluice") else None
    return None


def list_submodules(module):
    """Includes those that cannot be imported here, because they need MLServer or Airflow."""
    return {one.name for one in pkgutil.iter_modules(getattr(module, "__path__", []))}


@cache
def list_members(kind):
    fields = (name for base in kind.__mro__ for name in inspect.get_annotations(base))
    assigned = kind.__init__.__code__.co_names if inspect.isfunction(kind.__init__) else ()
    return {*dir(kind), *fields, *assigned}


def find_unknown_names(blocks=(), spans=()):
    names = PythonNames()
    for block in blocks:
        # tests/contracts/orchestrators runs these imports, in the environments that they need
        code = re.sub(r"from sluice_client\.(airflow|prefect) .*", "", textwrap.dedent(block))
        names.visit(ast.parse(code))
    names.scope |= VARIABLES
    for span in spans:
        code = re.sub(r"=(?=[,)])", "=None", re.sub(r", (…|\.\.\.)(?=\))", "", span))
        if re.fullmatch(r"\w+(\.\w+)*(\(.*)?", code) and not NOT_PYTHON.fullmatch(span):
            with suppress(SyntaxError):
                names.visit(ast.parse(code.replace("…", "...")))
    return names.unknown


def test_every_command_and_its_options_exist():
    cli = get_command(app)
    assert [(page, code) for page, code in read_code() if any(find_unknown_words(code, cli))] == []


def test_an_option_without_its_command_exists():
    known = list_options(get_command(app), nested=True) | OTHER_PROGRAMS_OPTIONS
    assert [
        (page, option)
        for page, code in read_code()
        if page.startswith(MANUAL) and code.startswith("--")
        for option in re.findall(r"--[a-z][\w-]*", code)
        if option not in known
    ] == []


@pytest.mark.slow
def test_every_python_name_and_keyword_argument_exists():
    blocks = list(snippets("python"))
    assert [
        f"{page.relative_to(ROOT)}: {name}"
        for page in pages()
        for name in find_unknown_names(
            [b.text for b in blocks if b.page == page], inline_code(page)
        )
    ] == []


@pytest.mark.slow
def test_an_argument_without_its_function_exists():
    owners = [sluice, sluice.Client, sluice.Rollout, sluice.Model, sluice.Server]
    owners += [sluice_client.Predictor, sluice_client.PredictionLogger]
    functions = [
        one for owner in owners for _, one in inspect.getmembers(owner, inspect.isfunction)
    ]
    known = {name for function in functions for name in inspect.signature(function).parameters}
    assert [
        (page, code)
        for page, code in read_code()
        if page.startswith((*MANUAL, "docs/reference/python.md"))
        and (found := re.fullmatch(r"([a-z_]+)=(True|False|None|\{.*|\".*)?", code))
        and found[1] not in known
        and not NOT_PYTHON.fullmatch(code)
    ] == []


@pytest.mark.slow
def test_the_attributes_in_the_python_reference_exist():
    text = (ROOT / "docs" / "reference" / "python.md").read_text()
    rows = re.findall(r"^\| `(sluice\w*\.[A-Z]\w+)` \| (.*)", text, re.MULTILINE)
    spans = [
        f"{kind}.{member}"
        for kind, description in rows
        for member in re.findall(
            r"(?<!an )(?<! a )(?<! of )(?<!suggested )`([a-z_]+(?:\([^`]*\))?)`", description
        )
    ]
    assert len(spans) > 100
    assert find_unknown_names(spans=spans) == []


@pytest.mark.parametrize(
    "line",
    [
        "sluice rollout wach churn",
        "$ .venv/bin/sluice up --prot=1",
        "sluice up && kubectl sluice down --prot",
        "features fill --shrink",
        "sluice apply churn.yaml",
    ],
)
def test_a_wrong_command_is_found(line):
    assert any(find_unknown_words(line, get_command(app)))


@pytest.mark.slow
@pytest.mark.parametrize(
    "code", ["sluice.Clint", "client.deploy(model, nme=)", "client.deploy(model).wait().phse"]
)
def test_a_wrong_python_name_is_found(code):
    assert find_unknown_names(spans=[code])


def test_the_pages_that_programs_and_charts_name_exist():
    folders = {"src", "helm", "manifests", "examples"}
    sources = [path for path in files() if folders & set(path.relative_to(ROOT).parts)]
    named = {
        name
        for path in sources
        for name in re.findall(r"docs/[\w-]+/[\w-]+\.md", path.read_text(errors="ignore"))
    }
    named |= {f"docs/guides/{name}.md" for name in RELEASED_GUIDES}
    assert [name for name in named if not (ROOT / name).exists()] == []
