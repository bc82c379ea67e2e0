"""The agent restores what another program removes from an allocation's link to the private network."""

import subprocess

import pytest

from tests.support.harness import wait_for
from tests.support.private_network import found_cluster, group, needs_wireguard, prepared_machines, run_job

pytestmark = [pytest.mark.root, pytest.mark.long, needs_wireguard, pytest.mark.timeout(400)]


def test_an_allocation_gets_its_address_routes_and_carrier_back(tmp_path_factory):
    with prepared_machines(tmp_path_factory.mktemp("m"), 2) as (first, second):
        found_cluster(first, second)
        first.as_root("cluster", "network", "enable")
        shop = run_job(first, "shop", group("db", second), group("web", first))
        db, web = shop["db"], shop["web"]
        assert web.reaches(db)
        for damage in ("-4 address flush dev eth1", "-4 route flush dev eth1", "link set eth1 down"):
            subprocess.run(["nsenter", f"--net={db.namespace}", "ip", *damage.split()], check=True)
            wait_for(f"the repair of `ip {damage}`", lambda: web.reaches(db), 30)
