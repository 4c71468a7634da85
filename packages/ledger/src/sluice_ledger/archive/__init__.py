"""Keeps every prediction in daily Parquet folders, and only a sample in the database.

A commit stores its sample as usual, and all its predictions as rows of `archive_block` (`intake`).
The `archiver` later moves these into files. Writers therefore never wait for the archive, and need
no Arrow. `catalog` finds the files of a request or subject. `outcomes` handles the labels and
events of predictions outside the sample, and holds them for some hours.
"""
