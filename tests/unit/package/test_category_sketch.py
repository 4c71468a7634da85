from sluice_package.sketch import CategorySketch

MAX_CATEGORIES = 4096
OVERFLOW_GROUPS = 256


def test_up_to_the_limit_every_category_is_exact():
    counts = {f"c{i}": i + 1 for i in range(MAX_CATEGORIES)}
    sketch = CategorySketch.from_counts(counts, missing=0)
    assert (sketch.categories, sketch.overflow) == (counts, {})


def test_beyond_the_limit_nothing_is_lost():
    counts = {f"c{i}": i + 1 for i in range(3 * MAX_CATEGORIES)}
    sketch = CategorySketch.from_counts(counts, missing=7)
    assert len(sketch.categories) == MAX_CATEGORIES
    assert len(sketch.overflow) <= OVERFLOW_GROUPS
    assert sum(sketch.categories.values()) + sum(sketch.overflow.values()) == sketch.count
    assert sketch.count == sum(counts.values())


def test_the_order_of_arrival_does_not_matter():
    counts = {f"c{i}": i + 1 for i in range(2 * MAX_CATEGORIES)}
    backwards = dict(reversed(counts.items()))
    assert CategorySketch.from_counts(counts, missing=0) == CategorySketch.from_counts(
        backwards, missing=0
    )


def test_a_string_that_is_not_valid_unicode_is_counted_too():
    counts = {"\ud800": 1} | {f"c{i}": 1 for i in range(MAX_CATEGORIES)}
    assert CategorySketch.from_counts(counts, missing=0).count == MAX_CATEGORIES + 1
