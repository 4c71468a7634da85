"""The docs match the repository: links resolve, and commands and fields exist."""

import re
import tomllib
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from sluice_core.api import v1alpha1
from sluice_core.api.base import ApiModel
from sluice_core.phase import Outcome, Phase
from sluice_operator.backend.seldon.route_table import STICKY
from sluice_operator.controller.settings import Settings
from sluice_operator.gateway.revision_routes import ROUTE_HEADER
from sluice_operator.rollout.status import PauseReason
from support.house import ROOT, commands, files, pages

LINK = re.compile(r"\]\(([^)\s]+)\)")
FENCED = re.compile(r"```.*?```", re.DOTALL)
QUOTED = re.compile(r"`[^`\n]+`")
NAME = re.compile(r"\w+")
REFERENCE = re.compile(r"[Ss]ee `([\w.]+)`")
HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)
QUESTIONS = tomllib.loads(Path(__file__).with_name("questions.toml").read_text())


def relative_name(page: Path) -> str:
    return str(page.relative_to(ROOT))


def anchors_of(page: Path) -> set[str]:
    """The anchors of the headings, as GitHub generates them."""
    headings = HEADING.findall(FENCED.sub("", page.read_text(encoding="utf-8")))
    plain = (re.sub(r"[^\w\- ]", "", heading.strip().lower()) for heading in headings)
    return {heading.replace(" ", "-") for heading in plain}


@pytest.mark.parametrize("page", pages(), ids=relative_name)
def test_every_link_resolves(page: Path) -> None:
    text = FENCED.sub("", page.read_text(encoding="utf-8"))
    links = [link for link in LINK.findall(text) if "://" not in link]
    for link in links:
        target, _, anchor = link.partition("#")
        there = (page.parent / target).resolve() if target else page
        assert there.exists(), f"{link} leads nowhere"
        assert not anchor or anchor in anchors_of(there), f"{link}: no such heading"


def test_a_docstring_refers_to_names_that_the_code_has() -> None:
    sources = [path for path in files() if path.suffix == ".py" and "src" in path.parts]
    texts = {path: path.read_text(encoding="utf-8") for path in sources}
    known = {name for text in texts.values() for name in NAME.findall(QUOTED.sub("", text))}
    stale = [
        f"{relative_name(path)}: {reference}"
        for path, text in texts.items()
        for reference in REFERENCE.findall(text)
        if not known.issuperset(reference.split("."))
    ]
    assert stale == []


def test_every_page_of_the_docs_is_in_the_index() -> None:
    index = (ROOT / "docs" / "index.md").read_text()
    for page in (ROOT / "docs").glob("*/*.md"):
        assert f"({page.relative_to(ROOT / 'docs')}" in index, page.name


@pytest.mark.parametrize("reader", QUESTIONS)
def test_common_questions_are_answered_on_a_page_of_the_index(reader: str) -> None:
    index = (ROOT / "docs" / "index.md").read_text()
    assert len(QUESTIONS[reader]) >= 10
    for question, page, answer in QUESTIONS[reader]:
        assert f"({page})" in index, question
        assert answer in (ROOT / "docs" / page).read_text(), question


@pytest.mark.parametrize(("page", "line"), sorted(set(commands("make"))))
def test_a_target_that_a_page_names_exists(page: str, line: str) -> None:
    targets = re.findall(r"^([a-z0-9-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert line.split()[1] in targets, f"{page}: {line}"


def test_the_conditions_and_events_page_lists_every_name_that_a_rollout_uses() -> None:
    page = (ROOT / "docs" / "reference" / "conditions-and-events.md").read_text()
    told = {
        event
        for story in (ROOT / "tests" / "scenarios").glob("*.txt")
        for event in re.findall(r"^ +\d+s \w+ .*?  (\w+): ", story.read_text(), re.MULTILINE)
    }
    written = {
        event
        for module in (ROOT / "operator" / "src").rglob("*.py")
        for event in re.findall(r'\breason="([A-Z]\w+)", (?:\n\s*)?message', module.read_text())
    }
    enums = {member.value for names in (Phase, PauseReason, Outcome) for member in names}
    assert len(told) > 15
    assert {name for name in told | written | enums if f"`{name}`" not in page} == set()


@pytest.mark.parametrize("name", ["Conditions", "Events"])
def test_the_runbook_has_an_entry_for_each_name(name: str) -> None:
    told = chapter(ROOT / "docs" / "operations" / "runbook.md", name)
    entries = dict(re.findall(r"^### (\w+)\n(.+)", told, re.MULTILINE))
    reference = chapter(ROOT / "docs" / "reference" / "conditions-and-events.md", name)
    rows = r"^\| `(\w+)`(?! \| Normal \|)"  # a normal event needs no response
    assert set(re.findall(rows, reference, re.MULTILINE)) == entries.keys()
    assert all(len(said) > 20 for said in entries.values())


def test_the_contract_page_lists_exactly_the_tested_cases() -> None:
    page = (ROOT / "tests" / "contracts" / "seldon" / "README.md").read_text()
    listed = [plain(case) for case in re.findall(r"^\| (\w+: .+?) \|", page, re.MULTILINE)]
    suite = ROOT / "tests" / "contracts" / "seldon"
    known = {
        plain(f"{file.stem.removeprefix('test_')}: {name}")
        for file in suite.glob("test_*.py")
        for name in re.findall(r"^def test_(\w+)", file.read_text(), re.MULTILINE)
    }
    assert sorted(listed) == sorted(known)
    assert f"All {len(known)} cases" in page


def test_pages_document_the_actual_model_address_and_route_header() -> None:
    (admin,) = Settings.model_fields["envoy_admin_urls"].default
    notes = (ROOT / "helm" / "sluice" / "templates" / "NOTES.txt").read_text()
    assert f'ternary $gateway "{urlsplit(admin).hostname}"' in notes
    install = (ROOT / "docs" / "get-started" / "install.md").read_text()
    for page, address in ((install, "http://sluice-gateway."), (notes, "http://{{ $service }}.")):
        assert address in page
        assert f"response header {STICKY} names" in page.replace("`", "")
    tutorial = (ROOT / "docs" / "get-started" / "tutorial.md").read_text()
    assert f"the header `{ROUTE_HEADER}` names the revision" in tutorial


def plain(text: str) -> str:
    return re.sub(r"[\W_]", "", text.lower())


def chapter(page: Path, name: str) -> str:
    """The text under a second-level heading."""
    return page.read_text().split(f"\n## {name}\n")[1].split("\n## ")[0]


def test_the_modeldeployment_page_lists_every_field() -> None:
    page = (ROOT / "docs" / "reference" / "modeldeployment.md").read_text()
    types = [t for t in vars(v1alpha1).values() if isinstance(t, type) and issubclass(t, ApiModel)]
    fields = {field.alias or name for t in types for name, field in t.model_fields.items()}
    known = set(re.findall(r"\w+", page))
    assert sorted(fields - known) == []


def test_the_pages_on_gates_list_every_metric_comparison_and_role() -> None:
    names = ("concepts/modeldeployment.md", "reference/gates.md")
    page = "".join((ROOT / "docs" / one).read_text() for one in names)
    for name in [*v1alpha1.Metric, *v1alpha1.Comparison, *v1alpha1.GateRole]:
        assert f"`{name}`" in page, name
