#!/usr/bin/env python3
"""Compares the steps that Lua operations are charged with their CPU time on Talus and on Redis.

The steps come from `os.clock`, so they exclude the charges of the commands that a script calls.
"""

import argparse
import tempfile
from pathlib import Path

from servers import Server, run

JOB = """local j=[[{"class":"Mailer","args":[1,"abc",{"x":1}],"queue":"default","id":"000000000000000000000001","retry":true,"created":1700000000.5}]]
local o=cjson.decode(j) local m=cmsgpack.pack(o)"""
LIST = "local t={} for i=1,1000 do t[i]=i*7919%1009 end"
TEXT = "local s=('abc def '):rep(1250) local s2=s:sub(1,-2)..' '"

# Name, iterations, setup and loop body.
WORKLOADS = [
    ("loop", 5_000_000, "", ""),
    ("arithmetic", 2_000_000, "local x=0", "x=x+i*2-1"),
    ("branch", 1_000_000, "local x=0", "if i%3==0 then x=x+1 end"),
    ("array get", 2_000_000, LIST, "local x=t[500]"),
    ("array set", 2_000_000, LIST, "t[500]=i"),
    ("field get", 1_000_000, "local t={abc=1,d=2}", "local x=t.abc"),
    ("field set", 1_000_000, "local t={abc=1,d=2}", "t.abc=i"),
    ("global", 1_000_000, "", "local x=math.floor"),
    ("call", 500_000, "local function f(a) return a end", "f(i)"),
    ("native", 500_000, "local f=math.floor", "f(i)"),
    ("type", 500_000, "", "type(i)"),
    ("pcall", 300_000, "local function f() end", "pcall(f)"),
    ("error", 50_000, 'local function f() error("x") end', "pcall(f)"),
    (
        "coroutine",
        100_000,
        "local c=coroutine.wrap(function() while 1 do coroutine.yield() end end)",
        "c()",
    ),
    ("empty table", 300_000, "", "local t={}"),
    ("small array", 200_000, "", "local t={1,2,3}"),
    ("record", 200_000, "", "local t={a=1,b=2}"),
    ("closure", 300_000, "", "local f=function() return i end"),
    ("push", 100_000, "local t={}", "t[#t+1]=i"),
    ("insert", 300_000, "local t={}", "table.insert(t,i)"),
    ("string keys", 30_000, "local t={}", 't["k"..i]=i'),
    ("sparse keys", 500_000, "local t={}", "t[i*7]=i"),
    ("ipairs", 500, LIST, "for _ in ipairs(t) do end"),
    ("pairs", 300, 'local t={} for i=1,1000 do t["k"..i]=1 end', "for _ in pairs(t) do end"),
    ("unpack", 3_000, LIST, "unpack(t)"),
    ("shift", 1_000, LIST, "table.insert(t,1,table.remove(t,1))"),
    ("sort", 200, LIST, "table.sort({unpack(t)})"),
    ("sort by function", 30, LIST, "table.sort({unpack(t)},function(a,b) return a<b end)"),
    ("table.concat", 300, LIST, 'table.concat(t,",")'),
    ("concat", 500_000, 'local a="abc"', "local s=a..a"),
    ("concat integer", 300_000, "", 'local s="a"..i'),
    ("concat float", 100_000, "", 'local s="a"..i+.5'),
    ("concat 1e15", 100_000, "", 'local s=""..i+1e15'),
    ("tonumber", 300_000, "", 'tonumber("12345")'),
    ("concat 10 KB", 50_000, TEXT, 'local x=s.."a"'),
    ("compare 10 KB", 100_000, TEXT, "local x=s==s2"),
    ("key of 10 KB", 20_000, TEXT + " local t={a=1,[s]=1}", "local x=t[s]"),
    ("sub", 200_000, TEXT, "s:sub(5,9)"),
    ("upper", 3_000, TEXT, "s:upper()"),
    ("reverse", 3_000, TEXT, "s:reverse()"),
    ("find", 20_000, TEXT, 's:find("x",1,true)'),
    ("find pattern", 300, TEXT, 's:find("%d")'),
    ("gsub", 200, TEXT, 's:gsub("%a+","x")'),
    ("gmatch", 50, TEXT, 'for w in s:gmatch("%a+") do end'),
    ("format", 100_000, "", 'string.format("%s:%d","a",i)'),
    ("format float", 100_000, "", 'string.format("%.2f",i/7)'),
    ("sha", 2_000, TEXT, "redis.sha1hex(s)"),
    ("decode job", 20_000, JOB, "cjson.decode(j)"),
    ("encode job", 20_000, JOB, "cjson.encode(o)"),
    ("decode 10 KB", 3_000, TEXT + " s=cjson.encode(s)", "cjson.decode(s)"),
    ("encode 10 KB", 3_000, TEXT, "cjson.encode(s)"),
    ("pack job", 20_000, JOB, "cmsgpack.pack(o)"),
    ("unpack job", 20_000, JOB, "cmsgpack.unpack(m)"),
    ("struct", 100_000, "", 'struct.pack(">I4d",i,i)'),
    ("loadstring", 3_000, "", 'loadstring("return 1")'),
    (
        "loadstring 50 KB",
        20,
        'local s=("if redis.call(1,KEYS[1])==2 then x=y..[[abc]] end "):rep(1000)',
        "loadstring(s)",
    ),
    ("ping", 100_000, "", 'redis.call("ping")'),
    ("get", 100_000, 'redis.call("set","k","v")', 'redis.call("get","k")'),
    ("set", 100_000, "", 'redis.call("set","k",i)'),
    (
        "lrange",
        300,
        LIST + ' redis.call("del","l") redis.call("rpush","l",unpack(t))',
        'redis.call("lrange","l",0,-1)',
    ),
]


def measure(server: Server, script: str) -> tuple[float, int]:
    """Returns the CPU nanoseconds of a script and its integer result."""
    before = server.cpu_seconds()
    result = int(server.call("EVAL", script, 0).removeprefix(b":"))
    return (server.cpu_seconds() - before) * 1e9, result


def compare(redis: Server, talus: Server, scale: float) -> None:
    print("| Operation | Redis, ns | Talus, ns | Steps |\n|---|--:|--:|--:|")
    for name, iterations, setup, body in WORKLOADS:
        count = max(1, int(iterations * scale))
        script = f"{setup} for i=1,{count} do {body} end return "
        redis_ns, _ = measure(redis, script + "0")
        talus_ns, steps = measure(talus, script + "os.clock() * 1e9")
        cells = " | ".join(f"{total / count:,.0f}" for total in (redis_ns, talus_ns, steps))
        print(f"| {name} | {cells} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("talus", help="path of an optimized talus binary")
    parser.add_argument("--port", type=int, default=7750, help="first of two free ports")
    parser.add_argument("--scale", type=float, default=3, help="multiplier of the iterations")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        log, bind = Path(directory) / "log", ["--bind", "127.0.0.1"]
        redis_command = ["redis-server", *bind, "--dir", directory, "--save", ""]
        talus_command = [args.talus, "serve", *bind, "--data-dir", f"{directory}/talus"]
        with (
            run(redis_command, args.port, log) as redis,
            run(talus_command, args.port + 1, log) as talus,
        ):
            compare(redis, talus, args.scale)


if __name__ == "__main__":
    main()
