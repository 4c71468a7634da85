"""Converts tables to and from DataFrames."""
