"""Runs the stream process against model servers, without an operator."""
