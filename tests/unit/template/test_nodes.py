"""The functions about the nodes of the cluster."""

import pytest

from tests.support.template_sources import made

WEB = {"Name": "web", "Address": "10.0.0.2", "Port": 80, "Tags": ["Blue"]}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{{ range nodes }}{{ .Node }}={{ .Address }} {{ end }}", "alpha=10.0.0.1 beta=10.0.0.2 "),
        ('{{ range nodes "@dc2~_agent" }}{{ .TaggedAddresses.lan }}{{ end }}', "10.0.0.2"),
        (
            "{{ with node }}{{ .Node.ID }}{{ range .Services }} {{ .ID }}:{{ .Port }}{{ end }}{{ end }}",
            "n2 b:80",
        ),
        ('{{ with node "alpha@dc2" }}found{{ else }}none{{ end }}', "none"),
        (
            '{{ range service "blue.web~_agent" }}{{ with node .NodeID }}{{ .Node.Node }}{{ end }}{{ end }}',
            "alphabeta",
        ),
        ('{{ datacenters | join "," }}', "dc1,dc2"),
    ],
)
def test_nodes(text, expected):
    services = [WEB | {"ID": "a", "node_id": "n1"}, WEB | {"ID": "b", "node_id": "n2"}]
    assert made(text, env={"node.unique.name": "beta"}, services=services) == expected
