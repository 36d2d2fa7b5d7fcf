-- Appends the number of a step, once however often it is repeated. Returns the length of the list.
local length = redis.call('LLEN', KEYS[1])
if length == tonumber(ARGV[1]) then
  return redis.call('RPUSH', KEYS[1], ARGV[1])
end
return length
