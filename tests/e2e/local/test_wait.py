"""`votesync wait` on a real cluster: the default rate ends when somebody waits, a chosen one does not."""

import pytest

from tests.support.files import find_files


def write_client_environment(cluster, variable):
    override = f"services:\n  client_1:\n    environment:\n      {variable}\n"
    (cluster.directory / "compose.override.yml").write_text(override)


def test_wait_lets_clients_with_the_default_rate_finish(make_cluster):
    cluster = make_cluster("default-rate", 1)
    write_client_environment(cluster, 'MESSAGES: "400"')  # more than six minutes at the default rate
    cluster.up()
    assert "1 of 1 clients finished" in cluster.cli("wait", "--timeout", "180").stdout
    assert cluster.data().count(b"Mensagem") == 400
    histories = find_files(cluster.directory, "shared_data/history/*")
    assert not any(path.suffix == ".full-speed" for path in histories), "the next batch can be watched again"
    (run,) = cluster.rows("runs", "show")
    assert run["settings"]["cluster"]["rate"] == 1


@pytest.mark.parametrize("chosen_with", ["option", "override"])
def test_wait_keeps_a_rate_that_the_user_chose(make_cluster, chosen_with):
    cluster = make_cluster("chosen-rate", 1)
    if chosen_with == "override":
        write_client_environment(cluster, 'RATE: "0.01"')
        cluster.up()
    else:
        cluster.up("--rate", "0.01")
    cluster.cli("wait", "--timeout", "4", code=124)
    assert cluster.data().count(b"Mensagem") < 50
