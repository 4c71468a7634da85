"""A real Spark cluster for tests and benchmarks."""
