"""The ledger on PostgreSQL 15, with daily partitions and cursors in commit order."""
