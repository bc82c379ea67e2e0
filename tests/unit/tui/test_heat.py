"""The heat map at all sizes of clusters and screens."""

import pytest
from rich.cells import cell_len

from tui import heat


def nodes(count, places, **cells):
    return [
        {"id": str(n), "name": f"node-{n}", "datacenter": f"dc{n % places}", "class": "", "status": "ready",
         "cpu": n % 101, "memory": 0, "allocs": 1, **cells}
        for n in range(count)
    ]  # fmt: skip


@pytest.mark.parametrize(("width", "height"), [(80, 18), (120, 34), (20, 1)])
@pytest.mark.parametrize(
    ("count", "places"), [(1, 1), (40, 4), (300, 4), (10_000, 1), (10_000, 17), (10_000, 200)]
)
def test_each_node_is_in_one_cell_and_the_map_fits(count, places, width, height):
    made = heat.heat_map(nodes(count, places), "cpu", width, height)
    ids = [node["id"] for line in made for cell in line.cells for node in cell.nodes]
    assert len(ids) == len(set(ids)) == count
    assert len(made) <= max(height, places)
    assert (
        max(cell_len(line.label.text + "".join(cell.styled.text for cell in line.cells)) for line in made)
        <= width
    )


def test_few_nodes_have_their_names():
    (line,) = heat.heat_map(nodes(2, 1, cpu=45), "cpu", 80, 18)
    assert [cell.styled.text.strip() for cell in line.cells] == ["▄ node-0  45%", "▄ node-1  45%"]


def test_the_steps_differ_without_colours_and_a_lost_node_is_never_hidden():
    assert len({heat.sign_of(nodes(1, 1, cpu=load), "cpu").text for load in (0, 10, 40, 70, 90)}) == 5
    crowd = [*nodes(9, 1, cpu=100), *nodes(1, 1, status="down", cpu=0)]
    assert heat.sign_of(crowd, "cpu") == heat.BAD
    assert heat.worst(heat.Cell(heat.BAD, crowd), "cpu")["status"] == "down"
