"""redis-py through a door; doors.rs has the rules.

    doors.py NAME {address | sentinel | cluster} PORT...
"""

import itertools
import pathlib
import select
import sys
import time

from redis import Redis, RedisCluster, RedisError, Sentinel
from redis.backoff import ConstantBackoff, NoBackoff
from redis.cluster import ClusterNode
from redis.exceptions import RedisClusterException
from redis.retry import Retry

NAME, DOOR = sys.argv[1:3]
NODES = [("127.0.0.1", int(port)) for port in sys.argv[3:]]
APPEND = pathlib.Path(__file__).with_suffix(".lua").read_text()
RETRY = Retry(ConstantBackoff(0.02), 10)

if DOOR == "address":
    client = Redis(*NODES[0], retry=RETRY)
elif DOOR == "sentinel":
    # The next sentinel is better than the same one again.
    client = Sentinel(NODES, sentinel_kwargs={"retry": Retry(NoBackoff(), 0)}).master_for("mymaster", retry=RETRY)
else:
    client = RedisCluster(startup_nodes=[ClusterNode(*node) for node in NODES], retry=RETRY)


def insist(request):
    while not select.select([sys.stdin], [], [], 0)[0]:
        try:
            return request()
        except (RedisError, RedisClusterException):
            time.sleep(0.02)
    sys.exit()


for step in itertools.count():
    assert insist(lambda: client.eval(APPEND, 1, f"{NAME}:steps", step)) == step + 1
    insist(lambda: client.incr(f"{NAME}:count"))
    print(flush=True)
    time.sleep(0.02)
