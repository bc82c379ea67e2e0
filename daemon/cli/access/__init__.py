"""The client's side of `encamp forward` and `encamp cp`. It runs on laptops, so nothing here may need Linux."""
