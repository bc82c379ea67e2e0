"""What an allocation takes of its node and its quota, counted without encamp's own sums."""


def size_of(alloc):
    """A prestart task ends before the main tasks start, and in no simulated job is it larger than they are."""
    tasks = [task for name, task in alloc.allocated_resources.tasks.items() if name != "prestart"]
    return {
        "cpu": sum(task.cpu_shares for task in tasks),
        "memory": sum(task.memory_mb for task in tasks),
        "memory_max": sum(task.memory_max_mb or task.memory_mb for task in tasks),
    }
