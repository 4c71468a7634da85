import gc
import sys

import pytest
from sluice_cli.imports import pause_garbage_collection


@pytest.fixture
def freezes(monkeypatch):
    calls = []
    monkeypatch.setattr(gc, "freeze", lambda: calls.append(gc.isenabled()))
    return calls


def test_only_a_first_import_excludes_objects_from_collection(freezes, monkeypatch):
    for _ in range(2):
        with pause_garbage_collection():
            monkeypatch.setitem(sys.modules, "a_large_library", sys)
    assert freezes == [False]
    assert gc.isenabled()


def test_collection_resumes_after_an_interrupted_import(freezes):
    with pytest.raises(KeyboardInterrupt), pause_garbage_collection():
        raise KeyboardInterrupt
    assert gc.isenabled()
