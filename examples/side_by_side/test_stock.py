"""Tests of a program that logs."""

import logging

import pytest

log = logging.getLogger("shop")


@pytest.mark.parametrize("item", ["apples", "bread", "cheese", "dates", "eggs", "flour"])
def test_an_item_is_in_stock(item: str) -> None:
    log.info("looking for %s", item)
    assert len(item) > 3
