"""The processes that consume topics: scoring, labels and feature views."""
