"""A LangGraph agent that remembers its conversation, also after the leader has died.

    python agent_memory.py redis://127.0.0.1:7001 tea
    python agent_memory.py redis://127.0.0.1:7002 cake
"""

import operator
import sys
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph
from redis import Redis


class State(TypedDict):
    wishes: Annotated[list[str], operator.add]
    reply: str


def answer(state: State) -> dict[str, str]:
    """Stands for a call of your model."""
    return {"reply": "You have asked for " + " and ".join(state["wishes"])}


if len(sys.argv) != 3:
    sys.exit(__doc__)
url, wish = sys.argv[1:]
saver = RedisSaver(redis_client=Redis.from_url(url))
saver.setup()
agent = StateGraph(State).add_node(answer).add_edge(START, "answer").compile(checkpointer=saver)
# With "sync", LangGraph waits for each checkpoint before its next step.
state = agent.invoke({"wishes": [wish]}, {"configurable": {"thread_id": "guest"}}, durability="sync")
print(state["reply"])
