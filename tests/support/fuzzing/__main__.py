"""Runs Atheris on one target: `python -m support.fuzzing TARGET [LIBFUZZER_OPTION...]`."""

import sys
from contextlib import ExitStack
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import atheris

from support.fuzzing.mutations import mutate
from support.house import ROOT

UNITS = ("ledger", "package", "serving", "streams", "topics")
with atheris.instrument_imports(
    include=[f"sluice_{one}" for one in UNITS], enable_loader_override=False
):
    from support.fuzzing.targets import TARGETS


def mutate_either_way(data: bytes, most: int, seed: int) -> bytes:
    return mutate(data, Random(seed))[:most] if seed % 2 else atheris.Mutate(data, most)


def main(name: str, *options: str) -> None:
    corpus = ROOT / "build" / "fuzz" / name
    corpus.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(TARGETS[name].seeds):
        (corpus / f"seed-{number}").write_bytes(seed)
    with TemporaryDirectory() as folder, ExitStack() as stack:
        target = TARGETS[name](Path(folder), stack)
        arguments = [
            name,
            str(corpus),
            f"-artifact_prefix={corpus}-",
            "-max_len=20000",
            "-timeout=10",
        ]
        atheris.Setup([*arguments, *options], target, custom_mutator=mutate_either_way)
        atheris.Fuzz()


main(*sys.argv[1:])
