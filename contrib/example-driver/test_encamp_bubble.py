"""The conformance kit, and what bubblewrap adds."""

from encamp_bubble import Bubble

from encamp import ShellContract


class TestBubble(ShellContract):
    driver_class = Bubble

    def stubborn(self):
        """A signal ends bubblewrap itself, and the command with it."""
        return

    def test_only_its_own_directories_can_be_written_to(self, tmp_path):
        async def story(bench):
            script = "touch /etc/mine; touch mine && echo done"
            task = bench.task(self.shell(script))
            await bench.driver.start(task)
            assert (await bench.driver.wait(task.id)).successful
            assert b"Read-only file system" in bench.log(task, "stderr")
            assert b"done" in bench.log(task, "stdout")
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)
