"""Gives each of LangGraph's conformance tests a Redis saver."""

import importlib
import os

import pytest
from langgraph.checkpoint.conformance.capabilities import Capability
from langgraph.checkpoint.redis.aio import AsyncRedisSaver

TESTS = [
    pytest.param(test, id=f"{capability.value}-{test.__name__}")
    for capability in Capability
    for name, test in vars(importlib.import_module(f"langgraph.checkpoint.conformance.spec.test_{capability.value}")).items()
    if name.startswith("test_")
]


@pytest.mark.parametrize("test", TESTS)
async def test_conformance(test):
    async with AsyncRedisSaver.from_conn_string(f"redis://127.0.0.1:{os.environ['SERVER_PORT']}") as saver:
        await test(saver)
