"""The algorithm that both databases share: deduplicate records, and count them on write."""
