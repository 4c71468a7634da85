"""Measures how many of a text's words were uncommon in training, without storing any word."""

import re
from collections import Counter
from collections.abc import Iterable
from itertools import islice
from typing import Final
from zlib import crc32

import numpy as np
from numpy.typing import NDArray

from sluice_package.arrays import Values, factorize

MAX_CHARACTERS: Final = 500
"""Only the start of a text is read, which limits the cost of a request."""
MAX_WORDS: Final = 4096
MIN_TEXTS: Final = 3
_SENTENCE, _LOOKED_AT = 3, 200
_HASHES: Final = 2**16
"""So few that many words share each hash, and enough that a new word rarely looks familiar."""
_UNSPACED: Final = "\u0e00-\u0eff\u2e80-\u9fff"
"""In Thai, Lao, Chinese and Japanese, each character counts as a word."""
_WORD: Final = re.compile(rf"[{_UNSPACED}]|[^\W\d_{_UNSPACED}]+")


def has_sentences(texts: Iterable[object]) -> bool:
    """Return whether most of the first texts have several words, unlike codes and names."""
    is_long = [len(_hash_words(text)) >= _SENTENCE for text in islice(texts, _LOOKED_AT)]
    return 2 * sum(is_long) > len(is_long)


def find_common_words(texts: Iterable[object]) -> frozenset[int]:
    """Return the hashes of the words that occur in the most of these distinct texts."""
    counts = Counter(word for text in texts for word in sorted(_hash_words(text)))
    return frozenset(word for word, count in counts.most_common(MAX_WORDS) if count >= MIN_TEXTS)


def measure_unfamiliar(texts: Values, common: frozenset[int]) -> NDArray[np.float64]:
    """Return the share of each text's distinct words that are not common. NaN if it has none."""
    codes, distinct = factorize(texts)
    shares = (len(one - common) / len(one) if one else np.nan for one in map(_hash_words, distinct))
    return np.array([*shares, np.nan])[codes]


def _hash_words(text: object) -> set[int]:
    words = set(_WORD.findall(str(text)[:MAX_CHARACTERS].casefold()))
    return {crc32(word.encode()) % _HASHES for word in words}
