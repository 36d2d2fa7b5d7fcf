"""The rows of growth.py. Within a family, each row works on the data that the previous ones left."""

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from servers import Request, Word

POINT_REQUESTS = 500


@dataclass
class Row:
    """Requests that are sent and timed as one pipeline."""

    name: str
    requests: list[Request]
    # False if the order or the choice of elements differs between correct servers.
    compare: bool = True
    # Growth of the cost as a power of the size. It is used only if Redis lacks the command.
    exponent: int = 1


def command(text: str, *rest: Word, compare: bool = True) -> Row:
    return Row(text.split()[0], [[*text.split(), *rest]], compare)


def points(template: str, size: int, compare: bool = True) -> Row:
    """Small requests, in which # stands for element numbers from all over the collection."""
    numbers = [str(it * size // POINT_REQUESTS) for it in range(POINT_REQUESTS)]
    requests: list[Request] = [template.replace("#", it).split() for it in numbers]
    return Row(f"{POINT_REQUESTS} × {template.split()[0]}", requests, compare, exponent=0)


def script(name: str, source: str, size: int) -> Row:
    return Row(name, [["EVAL", f"local n = tonumber(ARGV[1]) {source}", 0, size]])


def each(template: str, size: int) -> list[str]:
    return " ".join(template.replace("#", str(it)) for it in range(size)).split()


def keys(size: int) -> Iterator[Row]:
    yield command("MSET", *each("key:# value:#", size))
    yield command("MGET", *each("key:#", size))
    yield command("KEYS key:*7", compare=False)
    yield points("RANDOMKEY", size, compare=False)
    scan = (
        "local cursor, seen = '0', 0 repeat local page = redis.call('SCAN', cursor) "
        "cursor, seen = page[1], seen + #page[2] until cursor == '0' "
        "return redis.call('INCRBY', 'seen', seen)"
    )
    yield script("SCAN loop in a script", scan, size)
    expire: list[Request] = [["EXPIRE", f"key:{it}", 9999] for it in range(size // 2)]
    yield Row("MULTI of EXPIRE", [["MULTI"], *expire, ["EXEC"]])
    yield command("DEL", *each("key:#", size))


def strings(size: int) -> Iterator[Row]:
    yield command("SET a", b"0123456789" * 10 * size)
    yield command("GET a")
    yield points("SETRANGE a # x", 100 * size)
    yield points("APPEND a x", size)
    yield command("BITCOUNT a")
    yield command("BITOP NOT b a")


def hashes(size: int) -> Iterator[Row]:
    yield command("HSET a", *each("field:# #", size))
    yield points("HINCRBY a field:# 1", size)
    yield command("HGETALL a", compare=False)
    yield command("HMGET a", *each("field:#", size))
    yield command("COPY a b")
    yield command("HDEL a", *each("field:#", size // 2))


def lists(size: int) -> Iterator[Row]:
    yield command("RPUSH a", *each("# 7", size // 2))
    yield points("LINDEX a #", size)
    yield command("LRANGE a 0 -1")
    yield command("SORT a STORE b")
    yield command("LREM a 0 7")
    yield command("LPOP b", size // 2)
    yield command("LTRIM b 0 9")


def sets(size: int) -> Iterator[Row]:
    yield command("SADD a", *each("member:#", size))
    yield points("SADD b member:#", size)
    yield command("SMEMBERS a", compare=False)
    yield command("SDIFFSTORE c a b")
    yield command("SINTERSTORE d a c")
    yield command("SUNIONSTORE d a c")
    yield command("SRANDMEMBER a", size // 2, compare=False)
    yield command("SPOP c", size // 2, compare=False)
    yield command("SREM a", *each("member:#", size // 2))


def sorted_sets(size: int) -> Iterator[Row]:
    yield command("ZADD a", *each("# member:#", size))
    yield points("ZRANK a member:#", size)
    yield command("ZRANGE a 0 -1 WITHSCORES")
    yield command("ZRANGESTORE b a 0 -1")
    yield command("ZUNIONSTORE c 2 a b")
    yield command("ZINTERSTORE c 2 a b")
    yield command("ZREMRANGEBYSCORE a 0", size // 2)
    yield command("ZPOPMIN b", size // 2)
    yield command("ZREM c", *each("member:#", size // 2))


def geo(size: int) -> Iterator[Row]:
    yield command("GEOADD a", *each("13.# 52.#1 place:#", size))
    yield command("GEOSEARCHSTORE b a FROMLONLAT 13.5 52.5 BYRADIUS 500 km")


def streams(size: int) -> Iterator[Row]:
    add = (
        "redis.call('XGROUP', 'CREATE', 'a', 'group', 0, 'MKSTREAM') "
        "for i = 0, n - 1 do redis.call('XADD', 'a', i .. '-1', 'field', i) end"
    )
    yield script("XADD loop in a script", add, size)
    yield command("XRANGE a - +")
    yield command("XREADGROUP GROUP group first STREAMS a >")
    yield command("XAUTOCLAIM a group second 0 0 JUSTID COUNT", size // 2)
    yield command("XACK a group", *each("#-1", size // 2))
    yield command("XDEL a", *each("#0-1", size // 10))
    yield command("XTRIM a MAXLEN 10")


def sketches(size: int) -> Iterator[Row]:
    yield command("PFADD a", *each("item:#", size))
    yield command("BF.INSERT b CAPACITY", size, "ITEMS", *each("item:#", size))
    yield points("BF.EXISTS b item:#", size)


def documents(size: int) -> Iterator[Row]:
    yield command("JSON.SET a $", json.dumps({f"k{it}": [it] for it in range(size)}))
    yield points("JSON.GET a $.k#", size)
    yield points("JSON.ARRAPPEND a $.k# 1", size)
    yield command("JSON.GET a")


def scripts(size: int) -> Iterator[Row]:
    decode = "for i = 1, n do cjson.decode('{\"id\":' .. i .. ',\"args\":[1,2]}') end"
    yield script("cjson.decode loop", f"{decode} return redis.call('INCR', 'a')", size)
    sort = "local t = {} for i = 1, n do t[i] = i * 7919 % n end table.sort(t)"
    yield script("table.sort", f"{sort} return redis.call('INCRBY', 'a', t[n])", size)
    enqueue = "redis.call('HSET', 'job:' .. i, 'data', i) redis.call('ZADD', 'due', i, i)"
    yield script("enqueue loop", f"for i = 1, n / 2 do {enqueue} end", size)


FAMILIES: dict[str, Callable[[int], Iterator[Row]]] = {
    "key": keys,
    "string": strings,
    "hash": hashes,
    "list": lists,
    "set": sets,
    "zset": sorted_sets,
    "geo": geo,
    "stream": streams,
    "sketch": sketches,
    "json": documents,
    "script": scripts,
}
