"""Processes tables in parts, on DuckDB or on Spark, so that they do not have to fit in memory."""
