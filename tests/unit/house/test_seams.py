import sluice
from support.house import ROOT
from support.imports import list_imports


def test_the_corpus_uses_only_public_names_and_the_seams() -> None:
    helpers = {"support.corpus", "support.data.archives", "support.house", "support.messages"}
    paths = [ROOT / f"tests/{name.replace('.', '/')}.py" for name in helpers]
    allowed = {"sluice", "sluice_client", "support.seams", *helpers}
    public = {f"sluice.{name}" for name in sluice.__all__}
    internal = {
        f"{path.name}: {name}"
        for path in (*paths, *(ROOT / "tests/corpus").rglob("*.py"))
        for name in list_imports(path) - allowed - public
        if name.startswith(("sluice", "support"))
        and name.rpartition(".")[0] not in allowed - {"sluice"}
    }
    assert internal == set()
