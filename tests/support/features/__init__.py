"""Test support for feature views."""
