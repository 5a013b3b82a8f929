"""Nodes keep their cluster's identity in their common directory, and the nodes of a copy choose another one."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from node_runtime.identity import keep_identity, read_identity, read_identity_of_running_nodes


@pytest.mark.parametrize("given", ["0123abcd", "../a name/100%", "世界"])
def test_nodes_that_are_given_no_identity_have_the_one_of_their_last_start(tmp_path, given):
    keep_identity(tmp_path, "earlier")
    assert keep_identity(tmp_path, given) == given
    assert keep_identity(tmp_path, None) == given


def test_a_moved_directory_keeps_its_identity(tmp_path):
    original = keep_identity(tmp_path / "a", None)
    (tmp_path / "a").rename(tmp_path / "b")
    assert keep_identity(tmp_path / "b", None) == original


def test_a_copy_has_no_identity_until_its_nodes_choose_another_one(tmp_path):
    keep_identity(tmp_path / "a", "original")
    copy = shutil.copytree(tmp_path / "a", tmp_path / "b")
    assert read_identity(copy) is None
    chosen = keep_identity(copy, None)
    assert chosen != "original"
    assert (read_identity(copy), read_identity_of_running_nodes(copy)) == (chosen, chosen)
    assert read_identity(tmp_path / "a") == "original"


def test_the_identity_of_running_nodes_is_found_if_they_see_other_inode_numbers(tmp_path):
    keep_identity(tmp_path, "seen")
    next(tmp_path.iterdir()).rename(tmp_path / "0.identity")
    assert read_identity_of_running_nodes(tmp_path) == "seen"


@pytest.mark.parametrize("given", [None, "given"])
def test_nodes_of_a_copy_that_start_together_get_one_identity(tmp_path, given):
    keep_identity(tmp_path / "original", "original")
    with ThreadPoolExecutor(8) as nodes:
        for number in range(30):
            copy = shutil.copytree(tmp_path / "original", tmp_path / str(number))
            assert set(nodes.map(keep_identity, [copy] * 8, [given] * 8)) == {read_identity(copy)}
            assert len(list(copy.iterdir())) == 1
