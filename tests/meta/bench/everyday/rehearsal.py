"""How soon a rehearsal finds out that a backup is broken."""

import shutil
import time

from tests.chaos.programs import Failure
from tests.meta.bench.everyday.products import SHARE
from tests.meta.bench.everyday.work import Row

_VERDICT = Row("rehearse a broken backup", "s", "the whole command, with three checks in 3 s")


def rehearsal(product):
    shutil.rmtree(SHARE / "backups", ignore_errors=True)
    (SHARE / "backups").mkdir()
    product.command("backup-target apply share.backup-target.hcl")
    product.command("deploy broken.yaml")
    product.command("exec broken/db rm /data/intact")
    product.command("volume backup broken-data")
    began_s = time.monotonic()
    try:
        product.command("job rehearse broken")
    except Failure as failure:
        assert "check" in str(failure), failure
        yield _VERDICT, time.monotonic() - began_s
    else:
        raise Failure("the rehearsal has passed")
