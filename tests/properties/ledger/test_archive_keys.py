"""The index of a file has the hashes by which searches and erasures look for it."""

import pyarrow as pa
from hypothesis import given
from hypothesis import strategies as st
from sluice_ledger.archive.parquet import hash_table
from sluice_ledger.archive_keys import hash_keys

subjects = st.none() | st.sampled_from(["0a", "1b", "0a 2c"])
rows = st.lists(st.tuples(st.text(min_size=1, max_size=3), subjects, subjects), min_size=1)


@given(st.lists(rows, min_size=1, max_size=3))
def test_a_table_has_each_hash_of_its_requests_and_subjects_once(chunks):
    schema = pa.schema(dict.fromkeys(("request_id", "subject", "row_subject"), pa.string()))
    table = pa.concat_tables(
        pa.table(list(zip(*one, strict=True)), schema=schema) for one in chunks
    )
    keys = set()
    for request, *named in (row for one in chunks for row in one):
        keys.update([request], *(one.split() for one in named if one))
    assert hash_table(table).tolist() == sorted(hash_keys(keys))
