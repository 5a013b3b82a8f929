"""The pages on monitoring and examples/monitoring are correct: real nodes export what they name."""

import http.client
import re

import yaml

from tests.support.cli import ROOT
from tests.support.waiting import until

GUIDE = (ROOT / "docs/guides/operating.md").read_text("utf-8")
REFERENCE = (ROOT / "docs/reference/metrics.md").read_text("utf-8")
EXAMPLES = ROOT / "examples" / "monitoring"
NAME = re.compile(r"votesync_[a-z_]+")
FAMILY = re.compile(
    r"# TYPE (?P<name>\S+) (?P<kind>gauge|counter|histogram|info)\n(# UNIT (?P=name) \w+\n)?# HELP (?P=name) .+\n"
)
SAMPLE = re.compile(r'(?P<name>votesync_[a-z_]+)(\{[a-z]+="[^"\\]*"(,[a-z]+="[^"\\]*")*\})? (\d+(\.\d+)?(e-?\d+)?)')
ENDS = {"counter": ["_total"], "info": ["_info"], "gauge": [""], "histogram": ["_bucket", "_count", "_sum"]}


def fetch(cluster, node, path):
    """The status and the text that a node answers."""
    connection = http.client.HTTPConnection(str(cluster.seen(f"cluster_sync_{node + 1}").client_address))
    connection.request("GET", path)
    answer = connection.getresponse()
    return answer.status, answer.read().decode()


def measure(cluster, node):
    """The names that a node has samples for or may have, and the samples. The text must hold nothing else."""
    *families, end = re.split(r"(?m)^(?=# (?:TYPE|EOF))", fetch(cluster, node, "/metrics")[1])[1:]
    assert end == "# EOF\n"
    names = set()
    samples = {}
    for family in families:
        head = FAMILY.match(family)
        assert head, family
        own = {head["name"] + suffix for suffix in ENDS[head["kind"]]}
        for line in family[head.end() :].splitlines():
            sample = SAMPLE.fullmatch(line)
            assert sample, line
            assert sample["name"] in own
            name, _, value = line.rpartition(" ")
            samples[name] = float(value)
        names |= own
    return names, samples


def test_nodes_export_what_the_page_and_the_example_name(make_cluster):
    cluster = make_cluster("watched", 3)
    cluster.up("--messages", "50")
    cluster.await_clients()
    leader = cluster.leader()
    assert fetch(cluster, leader, "/health") == (200, "healthy\n")
    until(lambda: all(measure(cluster, node)[1]["votesync_lag_rounds"] == 0 for node in range(3)), "all have everything")
    metrics = [measure(cluster, node) for node in range(3)]
    names, own = metrics[leader]
    assert [samples["votesync_is_leader"] for _, samples in metrics] == [float(node == leader) for node in range(3)]
    assert sum(samples["votesync_messages_total"] for _, samples in metrics) >= 150
    assert own["votesync_latency_seconds_count"] == own['votesync_latency_seconds_bucket{le="+Inf"}'] == 150
    assert own['votesync_free_bytes{disk="journal"}'] > 0

    rules = yaml.safe_load((EXAMPLES / "alerts.yml").read_text("utf-8"))["groups"][0]["rules"]
    assert all(NAME.findall(rule["expr"]) and set(NAME.findall(rule["expr"])) <= names for rule in rules)
    config = yaml.safe_load((EXAMPLES / "prometheus.yml").read_text("utf-8"))
    assert [(EXAMPLES / name).exists() for name in config["rule_files"]] == [True]
    described = set(NAME.findall(REFERENCE))
    assert described | set(NAME.findall(GUIDE)) <= names | {"votesync_latency_seconds"}
    assert {re.sub("_(bucket|count|sum)$", "", name) for name in names} <= described

    cluster.kill(*{0, 1, 2} - {leader})
    until(lambda: fetch(cluster, leader, "/health")[0] == 503, "a node without a majority is not healthy")
    assert re.match("no leader known|leader without a majority", fetch(cluster, leader, "/health")[1])
    until(lambda: "`votesync recover`" in fetch(cluster, leader, "/health")[1], "it says what to do")
