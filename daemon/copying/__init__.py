"""Files and folders as a stream of bytes, for `encamp cp`. Both ends use this code, and distrust each other."""
