"""Reads the options of `make chaos`, and plays the rounds."""

import argparse
import itertools
import math
import os
import random
import shutil
import sys
import time
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

from tests import ROOT
from tests.chaos import django_images, installation, s3_uploads, self_hosting, shipping
from tests.chaos.engine import MachineEngine
from tests.chaos.machine import FIREWALLS
from tests.chaos.programs import Failure, run
from tests.chaos.rounds import ACTIONS, STANDBYS, Round, random_rounds
from tests.chaos.runner import Run
from tests.chaos.sandbox import PATH, sandboxed
from tests.support import engines, known_failures, s3

_PROGRAMS = (
    "systemctl dbus-daemon dockerd docker runc busybox ip iptables nft mkfs.ext4 curl openssl restic"
    " pg_ctlcluster caddy pebble dnsmasq gcc musl-gcc /usr/bin/python3 udevadm chromium certutil docker-registry"
    " wg wireguard-go tcpdump"
)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="make chaos",
        usage="%(prog)s [ROUND=NAMES] [MINUTES=N] [SEED=N] [ENCAMP=VERSION] [S3=1] [FIREWALL=NAME]"
        " [ENGINE=NAME] [OUT=DIR]",
    )
    parser.add_argument("--round", default="")
    parser.add_argument("--minutes", type=float)
    parser.add_argument("--seed", type=int)
    parser.add_argument("--encamp")
    parser.add_argument("--s3", action="store_true")
    parser.add_argument("--firewall", choices=list(FIREWALLS), default="")
    parser.add_argument("--engine", choices=list(engines.ENGINES), default=engines.DEFAULT.name)
    parser.add_argument("--out", type=lambda text: Path(text).absolute())
    parser.add_argument("--cache", type=Path, required=True)
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    try:
        options.known = [entry for entry in known_failures.load() if entry.round]
        rounds = _choose_rounds(options)
        _check_computer(options.firewall)
        if options.out:
            options.out.mkdir(parents=True, exist_ok=True)
        own = str(Path(sys.executable).with_name("encamp"))
        judged = installation.find(options.encamp or own, options.cache / "chaos")
        engine = engines.named(options.engine)
        engines.install(engine, options.cache)
        _fetch_for_recipes(options.round.replace(",", " ").split(), options.cache)
        session = Run(
            judged,
            options.known,
            is_checkout=not options.encamp,
            out=options.out,
            firewall=options.firewall,
            engine=MachineEngine(engine, options.cache.resolve()),
        )
        if options.s3:
            session.s3_program = s3.install(options.cache / "chaos")
        return sandboxed(partial(session.play_all, rounds))
    except (Failure, engines.InstallError, ValueError, OSError) as error:
        parser.error(str(error))
    except KeyboardInterrupt:
        return 130


def _fetch_for_recipes(rounds: list[str], cache: Path) -> None:
    """What needs the network, which the sandbox lacks. Raises: Failure."""
    with_python = "all first-deploy ship ship-and-lose week spread self-hosting busy-app busy-releases"
    if not rounds or {*with_python.split()} & {*rounds}:
        django_images.download_wheels(cache)
    if {"all", "s3-uploads"} & {*rounds}:
        django_images.download_wheels(cache, s3_uploads.REQUIREMENT)
        s3.install(cache / "chaos")
    if {"all", "self-hosting"} & {*rounds}:
        self_hosting.install_compose(cache)
    if {"all", "ship", "upgrade"} & {*rounds}:
        shutil.rmtree(cache / shipping.INSTALLER_FOLDER, ignore_errors=True)
        run("make", "-C", ROOT, "dist", f"OUT={cache.resolve() / shipping.INSTALLER_FOLDER}", timeout_s=1800)


def _choose_rounds(options: argparse.Namespace) -> Iterable[Round]:
    if options.minutes is not None and not 0 < options.minutes < math.inf:
        raise ValueError(f"MINUTES must be a positive number, not {options.minutes:g}")
    if not options.round:
        seed = random.randrange(1_000_000) if options.seed is None else options.seed
        print(f"random rounds of SEED={seed}")
        return _for_minutes(random_rounds(seed, with_backups=options.s3), options.minutes or 10)
    if options.seed is not None:
        raise ValueError("SEED chooses random rounds: give either SEED or ROUND")
    everything = [name for name in ACTIONS if name == "standby-all" or name not in STANDBYS]
    groups = {"all": everything, "known": list(dict.fromkeys(entry.round for entry in options.known))}
    rounds = []
    for word in options.round.replace(",", " ").split():
        rounds += map(Round.parse, groups.get(word, [word]))
    if not rounds:
        raise ValueError(f"ROUND={options.round} names no round")
    if options.minutes:
        return _for_minutes(itertools.cycle(rounds), options.minutes)
    return rounds


def _for_minutes(rounds: Iterable[Round], minutes: float) -> Iterator[Round]:
    deadline_s = time.monotonic() + 60 * minutes
    for round_ in rounds:
        yield round_
        if time.monotonic() > deadline_s:
            return


def _check_computer(firewall: str) -> None:
    if os.geteuid() != 0:
        raise Failure("only root can create the machines: run it with sudo")
    missing = [name for name in f"{_PROGRAMS} {firewall}".split() if not shutil.which(name, path=PATH)]
    if missing:
        raise Failure(f"install these programs first: {' '.join(missing)}")


if __name__ == "__main__":
    sys.exit(main())
