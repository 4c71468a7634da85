"""Imports the labels of a database or a lake table incrementally, in bounded memory."""
