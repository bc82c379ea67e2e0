"""The java driver keeps the contract, with a real JVM and a real OCI runtime."""

import shutil
import subprocess
import zipfile
from pathlib import Path
from typing import Any, ClassVar

import pytest

from plugins.configblock import check, decode
from plugins.driver import ConfigError, Driver, DriverError
from plugins.java_driver import jvm
from plugins.java_driver.config import JavaConfig
from plugins.java_driver.driver import JavaDriver
from plugins.kit import Bench, DriverContract, Scenario, eventually

SOURCE = Path(__file__).parent / "java/Task.java"
#: the kit's tasks have 64 MB.
SMALL = ["-Xmx16m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
JDK = """openjdk version "17.0.15" 2025-04-15
OpenJDK Runtime Environment (build 17.0.15+6-Debian-1deb12u1)
OpenJDK 64-Bit Server VM (build 17.0.15+6-Debian-1deb12u1, mixed mode, sharing)
"""


@pytest.fixture(scope="session")
def classes(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the compiled program, also as task.jar."""
    javac = shutil.which("javac")
    if javac is None:
        pytest.skip("no Java compiler is installed (Debian: default-jdk-headless)")
    target = tmp_path_factory.mktemp("java")
    subprocess.run([javac, "-d", target, SOURCE], check=True)
    with zipfile.ZipFile(target / "task.jar", "w") as jar:
        jar.writestr("META-INF/MANIFEST.MF", "Manifest-Version: 1.0\nMain-Class: Task\n")
        jar.write(target / "Task.class", "Task.class")
    return target


class Java(DriverContract):
    """Puts the program into the directory of each task, as a download would."""

    driver_class: ClassVar[type[Driver]] = JavaDriver
    needs_supervisor: ClassVar[bool] = True
    sleeping_prints: ClassVar[bytes] = b"ready"
    classes: Path

    def play(self, root: Path, story: Any) -> None:
        async def with_files(bench: Bench) -> None:
            plain = bench.task

            def task(config: Scenario, **changes: Any) -> Any:
                made = plain(config, **changes)
                for file in self.classes.iterdir():
                    shutil.copy(file, f"{made.task_dir}/local")
                return made

            bench.task = task  # type: ignore[method-assign]
            await story(bench)

        super().play(root, with_files)

    def program(self, *args: str, **more: Any) -> Scenario:
        """A task with the jar."""
        return {"jar_path": "local/task.jar", "jvm_options": SMALL, "args": list(args), **more}


@pytest.mark.root
@pytest.mark.runc
class TestJavaContract(Java):
    @pytest.fixture(autouse=True)
    def _classes(self, classes: Path) -> None:
        self.classes = classes

    def sleeping(self) -> Scenario:
        return self.program("sleep")

    def exiting(self, code: int) -> Scenario:
        return self.program("exit", str(code))

    def broken(self) -> Scenario:
        return self.program("sleep", cap_add=["sys_time"])

    def stubborn(self) -> Scenario | None:
        # then the JVM does not handle signals, and the first process of a pid namespace ignores them
        return self.program("sleep", jvm_options=[*SMALL, "-Xrs"])

    def printing(self, stdout: str, stderr: str) -> Scenario | None:
        return self.program("print", stdout, stderr)

    def printing_env(self, name: str) -> Scenario | None:
        return self.program("env", name)

    def echo_argv(self) -> list[str] | None:
        return ["cat"]

    def failing_argv(self, code: int) -> list[str] | None:
        return ["sh", "-c", f"exit {code}"]

    def test_facts_are_those_of_the_jvm(self, tmp_path: Path) -> None:
        """The attributes are what `java -version` prints."""
        told = subprocess.run(["java", "-version"], capture_output=True, text=True, check=True).stderr

        async def story(bench: Bench) -> None:
            found = (await bench.driver.fingerprint()).attributes
            assert f'version "{found["driver.java.version"]}"' in told
            assert [found["driver.java.runtime"], found["driver.java.vm"]] == told.splitlines()[1:3]
            assert not any(key.startswith("driver.exec") for key in found)

        self.play(tmp_path, story)

    @pytest.mark.parametrize(
        "place",
        [{"class_path": "/local"}, {"jar_path": "local/task.jar"}, {"class_path": "none.jar:local/task.jar"}],
    )
    def test_a_class_runs(self, tmp_path: Path, place: Scenario) -> None:
        """A class is found in a directory, in the task's jar and on a path; the task is isolated."""
        config = {"class": "Task", "args": ["property", "user.dir"], "jvm_options": SMALL, **place}

        async def story(bench: Bench) -> None:
            task = bench.task(config)
            await bench.driver.start(task)
            result = await bench.driver.wait(task.id)
            assert result.successful, bench.log(task, "stderr")
            await eventually(lambda: bench.log(task, "stdout") == b"/\n", "the directory is printed")
            await bench.driver.destroy(task.id)

        self.play(tmp_path, story)

    def test_the_heap_is_sized_by_the_task_s_memory(self, tmp_path: Path) -> None:
        async def story(bench: Bench) -> None:
            task = bench.task(self.program("exit", "0", jvm_options=["-XX:+PrintCommandLineFlags"]))
            await bench.driver.start(task)
            await bench.driver.wait(task.id)
            await eventually(lambda: b"MaxHeapSize" in bench.log(task, "stdout"), "the flags are printed")
            await bench.driver.destroy(task.id)
            heap = int(bench.log(task, "stdout").split(b"MaxHeapSize=")[1].split()[0])
            assert heap < task.limits.memory_mb * 2**20

        self.play(tmp_path, story)

    def test_refusals_name_this_driver(self, tmp_path: Path) -> None:
        """What the operator must allow is named with the block of this driver."""

        async def story(bench: Bench) -> None:
            for changes, config in (
                ({"user": "root"}, {}),
                ({}, {"pid_mode": "host"}),
                ({}, {"cap_add": ["bpf"]}),
            ):
                with pytest.raises(DriverError, match='plugin "java"'):
                    await bench.driver.start(bench.task(self.program("sleep", **config), **changes))

        self.play(tmp_path, story)


def test_without_a_jvm_the_driver_is_not_there(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    java = Java()
    java.classes = tmp_path / "none"
    java.classes.mkdir()

    async def story(bench: Bench) -> None:
        found = await bench.driver.fingerprint()
        assert (found.health, found.attributes["driver.java"]) == ("undetected", "")
        assert found.description == "no JVM: java is not on the PATH of the agent"
        with pytest.raises(DriverError, match="no JVM"):
            await bench.driver.start(bench.task(java.program("sleep")))

        (tmp_path / "java").write_text("#!/bin/sh\n")
        (tmp_path / "java").chmod(0o755)
        found = await bench.driver.fingerprint()
        assert found.health == "undetected"
        assert f"tasks do not see the JVM {tmp_path}/java" in found.description

    java.needs_supervisor = False  # type: ignore[misc]
    java.play(tmp_path / "bench", story)


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({"jar_path": "a.jar"}, ["-jar", "a.jar"]),
        ({"jar_path": "a.jar", "args": ["1"], "jvm_options": ["-Xmx1g"]}, ["-Xmx1g", "-jar", "a.jar", "1"]),
        ({"class": "A"}, ["A"]),
        ({"class": "A", "class_path": "x:y"}, ["-cp", "x:y", "A"]),
        ({"class": "A", "class_path": "x", "jar_path": "a.jar"}, ["-cp", "a.jar:x", "A"]),
    ],
)
def test_the_command_line(config: dict[str, Any], expected: list[str]) -> None:
    made = decode(JavaConfig, {**config, "cap_drop": ["all"], "work_dir": "/local"}).command("/j")
    assert made["args"] == expected
    assert (made["command"], made["cap_drop"], made["work_dir"]) == ("/j", ["all"], "/local")


@pytest.mark.parametrize(
    ("config", "problem"),
    [
        ({}, ("", "nothing to run: give jar_path, or class with class_path")),
        ({"jar_path": "a", "class_path": "b"}, ("class_path", "the JVM ignores it")),
        ({"jar_path": "a", "work_dir": "b"}, ("work_dir", "must be an absolute path")),
        ({"jar_path": "a", "command": "b"}, ("command", "unknown key")),
        ({"jar_path": "a", "jvm_options": "-Xmx1g"}, ("jvm_options", "expected a list")),
    ],
)
def test_config_errors_name_their_place(config: dict[str, Any], problem: tuple[str, str]) -> None:
    with pytest.raises(ConfigError) as caught:
        decode(JavaConfig, config)
    [(path, why)] = caught.value.problems
    assert path == problem[0] and why.startswith(problem[1])


def test_interpolated_values_are_accepted() -> None:
    config = {"class": "${meta.main}", "class_path": "${NOMAD_TASK_DIR}", "work_dir": "${NOMAD_TASK_DIR}"}
    assert check(JavaConfig, config) == []


def test_what_jvms_say_about_themselves() -> None:
    assert jvm.read_version(JDK) == {
        "driver.java": "1",
        "driver.java.version": "17.0.15",
        "driver.java.runtime": "OpenJDK Runtime Environment (build 17.0.15+6-Debian-1deb12u1)",
        "driver.java.vm": "OpenJDK 64-Bit Server VM (build 17.0.15+6-Debian-1deb12u1, mixed mode, sharing)",
    }
    old = jvm.read_version('Picked up JAVA_TOOL_OPTIONS: -Xmx1g\njava version "1.6.0_65"\nJava(TM) SE\n')
    assert (old["driver.java.version"], old["driver.java.runtime"], old["driver.java.vm"]) == (
        "1.6.0_65",
        "Java(TM) SE",
        "",
    )
    assert jvm.read_version("Error: could not find libjava.so") == {}


def test_where_a_task_sees_the_jvm(tmp_path: Path) -> None:
    (tmp_path / "jdk").mkdir()
    (tmp_path / "link").symlink_to("jdk")
    program = f"{tmp_path}/jdk/bin/java"
    assert jvm.inside_task("/usr/lib/jvm/17/bin/java", {}) == "/usr/lib/jvm/17/bin/java"
    assert jvm.inside_task(program, {}) == ""
    assert jvm.inside_task(program, {"/usr": "/usr", f"{tmp_path}/link": "/java"}) == "/java/bin/java"
