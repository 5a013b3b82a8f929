"""A table in a message is aligned by the columns that a terminal shows."""

from votesync_cli.result import Table, align_table


def test_chinese_text_takes_two_columns_for_each_character():
    table = Table(("node", "state"), (("节点一", "running"), ("b", "exited")))
    assert align_table(table) == ["NODE    STATE", "节点一  running", "b       exited"]
