"""The plan `mixed`: random operations of all features overlap, and the five guarantees are checked."""
