"""A quick, seeded version of `make fuzz`."""

from contextlib import ExitStack
from random import Random

import pytest
from support.fuzzing.mutations import mutate
from support.fuzzing.targets import TARGETS


@pytest.mark.parametrize("name", TARGETS)
def test_no_invalid_input_gives_a_server_error(name, tmp_path):
    dice, results = Random(1), set()
    with ExitStack() as stack:
        target = TARGETS[name](tmp_path, stack)
        assert [seed for seed in target.seeds if not target(seed)] == []
        for _ in range(3000):
            data = mutate(dice.choice(target.seeds), dice)
            results.add(target(mutate(data, dice) if dice.random() < 0.3 else data))
    assert results == {True, False}
