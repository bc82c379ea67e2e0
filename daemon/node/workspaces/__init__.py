"""What a task with a `workspace` needs of its node: the folder, its Python environment, and a way for its output."""
