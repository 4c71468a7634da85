"""Computes feature views with SQL, on DuckDB or on Spark."""
