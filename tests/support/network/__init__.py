"""Keep tests from contacting other hosts."""
