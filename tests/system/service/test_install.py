"""The files of the service: what `operator install-service` writes, and what systemd says of them."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from daemon.cli.commands.operator.install_service import check_reachable, plan
from daemon.cli.main import main
from daemon.config.load import load_config
from daemon.model.errors import Conflict
from daemon.model.networking.consul import ConsulSettings

ROLES = ("server", "node", "both")
PROGRAM = str(Path(sys.executable).with_name("encamp"))


def install(root: Path, *words: str) -> int:
    return main(["operator", "install-service", "-root", str(root), *words])


@pytest.mark.parametrize("role", ROLES)
def test_systemd_has_nothing_to_say_against_the_units(role: str, tmp_path: Path) -> None:
    if (verify := shutil.which("systemd-analyze")) is None:
        pytest.skip("systemd is not installed")
    units = [each for each in plan(role, PROGRAM) if each.path.endswith((".service", ".slice"))]
    for unit in units:
        (tmp_path / Path(unit.path).name).write_text(unit.text)
    done = subprocess.run(
        [verify, "verify", "--man=no", *map(str, tmp_path.iterdir())],
        capture_output=True,
        text=True,
        timeout=60,
    )
    said = [line for line in done.stderr.splitlines() if "encamp" in line]
    assert (done.returncode, said) == (0, [])


@pytest.mark.parametrize("role", ROLES)
def test_the_first_configuration_is_valid(role: str, tmp_path: Path) -> None:
    assert install(tmp_path, "-role", role) == 0
    config = load_config([tmp_path / "etc" / "encamp"])
    assert (config.server.enabled, config.client.enabled) == (role != "node", role != "server")


def test_what_people_have_changed_is_kept_and_the_way_back_leaves_it(tmp_path: Path) -> None:
    assert install(tmp_path, "-role", "node") == 0
    config, unit = tmp_path / "etc/encamp/encamp.hcl", tmp_path / "etc/systemd/system/encamp.service"
    config.write_text("# mine\n")
    assert install(tmp_path, "-role", "server") == 0
    assert config.read_text() == "# mine\n" and "User=encamp" in unit.read_text()
    assert not (tmp_path / "etc/systemd/system/encamp-leave.service").exists()
    assert install(tmp_path, "-remove") == 0
    left = {str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*") if path.is_file()}
    assert left == {"etc/encamp/encamp.hcl", "etc/default/encamp"}


def test_the_file_for_systemd_resolved_is_written_only_on_request_and_removed_again(tmp_path: Path) -> None:
    file = tmp_path / "etc/systemd/resolved.conf.d/encamp.conf"
    assert install(tmp_path, "-role", "node") == 0 and not file.exists()
    assert install(tmp_path, "-role", "server", "-resolved") != 0 and not file.exists()
    assert install(tmp_path, "-role", "node", "-resolved") == 0
    assert {f"DNS=127.0.0.1:{ConsulSettings().dns_port}", "Domains=~consul"} <= set(
        file.read_text().splitlines()
    )
    assert install(tmp_path, "-remove") == 0 and not file.exists()


def test_a_unit_that_somebody_else_has_written_is_left_alone(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    unit = tmp_path / "etc/systemd/system/encamp.service"
    unit.parent.mkdir(parents=True)
    unit.write_text("[Service]\nExecStart=/opt/mine\n")
    assert install(tmp_path, "-role", "both") == 1
    assert str(unit) in capsys.readouterr().err
    assert unit.read_text() == "[Service]\nExecStart=/opt/mine\n"
    assert not (tmp_path / "etc/encamp").exists()
    install(tmp_path, "-remove")
    assert unit.exists()


def test_a_dry_run_shows_the_files_and_writes_none(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert install(tmp_path, "-role", "both", "-dry-run") == 0
    assert "==> /etc/systemd/system/encamp-leave.service" in capsys.readouterr().out
    assert not list(tmp_path.iterdir())


def test_without_root_the_error_says_so(monkeypatch, capsys):
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    # should the check be missing, the test must not change this machine
    monkeypatch.setattr("daemon.cli.commands.operator.install_service.plan", None)
    assert main(["operator", "install-service", "-role", "both"]) == 1
    assert "needs root" in capsys.readouterr().err


def test_a_server_cannot_run_a_program_in_a_private_directory(tmp_path):
    check_reachable(Path("/bin/sh"))
    for program in (Path("~root/.local/bin/encamp").expanduser(), tmp_path / "encamp"):
        with pytest.raises(Conflict, match="cannot access .* /opt/encamp"):
            check_reachable(program)
