"""Spark's results are received while their consumer is busy."""

import threading

import pytest
from sluice_components.spark.session import read_ahead


def test_results_are_received_before_they_are_requested_and_the_error_comes_last():
    is_drained = threading.Event()

    def produce():
        yield from (1, None, 3)
        is_drained.set()
        raise KeyError("fourth")

    results = read_ahead(produce())
    assert next(results) == 1
    assert is_drained.wait(30)
    assert [next(results), next(results)] == [None, 3]
    with pytest.raises(KeyError, match="fourth"):
        next(results)


def test_a_consumer_that_stops_releases_the_job():
    may_continue, is_released = threading.Event(), threading.Event()

    def produce():
        try:
            yield 1
            while may_continue.wait():
                yield 2
        finally:
            is_released.set()

    results = read_ahead(produce())
    assert next(results) == 1
    results.close()
    may_continue.set()
    assert is_released.wait(30)
    assert list(read_ahead([1, 2])) == [1, 2]
