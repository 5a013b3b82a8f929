"""A client's numbers are checked from one recorded start to the next, wherever the file is cut into batches."""

import pytest

from tests.support.verify_builders import file_of
from votesync_cli.verify.readers.client_starts import ClientStart, ClientStarts
from votesync_cli.verify.rules.check import Evidence, check


@pytest.mark.parametrize("count", [3, 1500])
@pytest.mark.parametrize("is_of_all", [True, False])
@pytest.mark.parametrize("step", ["first", "same", "next", "later"])
@pytest.mark.parametrize("distance", [-1, 0, 1])
def test_a_client_may_restart_its_numbers_only_at_a_start(tmp_path, count, is_of_all, step, distance):
    begin = {"first": 0, "same": count - 1, "next": count, "later": count + 5}[step]
    numbers = [*range(count), *range(begin, begin + count)]
    file = tmp_path / "output.txt"
    file.write_bytes(file_of([[(0, "a", time, str(number))] for time, number in enumerate(numbers)]))
    starts = ClientStarts([ClientStart(3 * (count + distance) + 1, is_of_all)])
    verdict = next(each for each in check(file, Evidence(client_starts=starts)).verdicts if each.rule == "session-order")
    is_explained = step == "next" or (distance == 0 and (is_of_all or step == "first"))
    assert verdict.status == ("PASS" if is_explained else "NOT CHECKED")
    assert ("second run" in verdict.remark) == (step == "first" and not is_explained)
