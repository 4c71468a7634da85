"""Changes an input in ways that often leave its JSON valid, so that it gets past the decoder."""

import re
from random import Random

_TOKEN = re.compile(rb'"[^"]*"|[-\w.+]+|\[[^][]*]|{[^{}]*}')
_SCALAR = re.compile(rb'"[^"]*"|[-\w.+]+')
VALUES = (
    *b"null true 0 -1 1.5 1e308 1e999 -1e-999 NaN 9223372036854775808".split(),
    *b"1e39 1e300 -1e308 5e-324 9223372036854775807 -9223372036854775808".split(),
    b"9" * 300,
    *b'"" [] {} [[]] [{}] [null]'.split(),
    *rb'"\u0000" "\ud800" "\u00b2" "1e999999999999999999999" "nan" {"a":[1]} {"a":{"b":1}}'.split(),
    *(b'"0001-01-01T00:00:00+23:59"', b'"9999-12-31T23:59:59-23:59"', b"\xff", b"9" * 5000),
    *(b'"%b"' % (b"9" * 5000), b"[" * 1000 + b"]" * 1000, b'{"a":' * 1000 + b"1" + b"}" * 1000),
    b"[" * 240 + b"]" * 240,
)


def mutate(data: bytes, dice: Random) -> bytes:
    """Replace one value, name or flat container with an awkward value, or with another of them."""
    tokens = list(dice.choice((_TOKEN, _SCALAR)).finditer(data))
    if not tokens:
        return dice.choice(VALUES)
    old = dice.choice(tokens)
    new = dice.choice(VALUES) if dice.random() < 0.7 else dice.choice(tokens)[0]
    return data[: old.start()] + new + data[old.end() :]
