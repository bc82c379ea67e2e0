"""Runs in the guest: starts a podman task for each GPU id in the arguments, and prints its output or its error."""

import asyncio
import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace

from plugins.device import Reservation
from plugins.driver import DriverError
from plugins.kit_bench import Bench
from plugins.podman_driver.driver import PodmanDriver

CONFIG = {
    "image": "localhost/encamp-test:1",
    "network_mode": "none",
    "args": ["/bin/sh", "-c", "echo $FROM_CDI"],
}


async def main(root):
    bench = Bench(
        SimpleNamespace(driver_class=PodmanDriver, needs_supervisor=False, plugin_settings=dict), root
    )
    await bench.open()
    for gpu in sys.argv[1:]:
        task = bench.task(CONFIG, devices=Reservation(env={"NVIDIA_VISIBLE_DEVICES": gpu}))
        try:
            await bench.driver.start(task)
            await bench.driver.wait(task.id)
            await bench.driver.destroy(task.id)
            print(f"{gpu}: {bench.log(task, 'stdout').decode()}")
        except DriverError as error:
            print(f"{gpu}: {error}")
    await bench.close()


with tempfile.TemporaryDirectory() as directory:
    asyncio.run(main(Path(directory)))
