from io import BytesIO

import numpy as np
import pyarrow as pa
from sluice_components.table.spool import TableSpool


def test_text_is_compressed_and_floats_are_not():
    floats = pa.table({"x": np.zeros(10_000), "flag": [True] * 10_000})
    texts = pa.table({"x": np.zeros(10_000), "city": ["Rio de Janeiro"] * 10_000})
    spool = TableSpool(file := BytesIO())
    spool.add(texts)
    assert file.tell() < texts.nbytes / 2
    spool.add(floats)
    assert file.tell() > floats.nbytes
    assert list(spool) == [texts, floats]
