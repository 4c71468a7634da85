"""Kafka topics: connections, offsets and record formats."""
