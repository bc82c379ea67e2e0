"""Certificate authorities that the servers keep: `store.py` has their roots and keys, and `signing.py` signs."""
