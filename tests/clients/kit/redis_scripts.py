"""Lua scripts for random commands: what they call, and how their values become replies."""

from hashlib import sha1

CALLING = (
    "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))",
    "return redis.pcall(ARGV[1], KEYS[1], unpack(ARGV, 2))",
    "local found = redis.pcall(ARGV[1], KEYS[1], unpack(ARGV, 2)) return {type(found), found}",
    "return {pcall(redis.call, ARGV[1], KEYS[1], unpack(ARGV, 2))}",
    "return cjson.encode({redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))})",
    "local found = redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2)) redis.call('INCR', 't') "
    "return found",
    "redis.call('RPUSH', KEYS[1], 'first') "
    "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))",
)
"""Call the command that ARGV names, on a key."""

VALUES = (
    "return ARGV",
    "return {type(redis.REDIS_VERSION), type(redis.REDIS_VERSION_NUM)}",
    "return {{double = (tonumber(ARGV[2]) or 0) / 10}, {double = 0 / 0}}",
    "return redis.call('ECHO', (tonumber(ARGV[2]) or 0) / -10)",
    "return #ARGV[1] .. ARGV[2]",
    "return tonumber(ARGV[1])",
    "return tonumber(ARGV[2])",
    "return tostring(tonumber(ARGV[2]))",
    "return {1, 2.9, 'x', true, false, -3.9}",
    "return {tonumber(ARGV[2]) or false, ARGV[1], nil, 5}",
    "return {{ARGV[1]}, {{ARGV[2], {}}}, KEYS}",
    "return {err = ARGV[1]}",
    "return {ok = ARGV[1]}",
    "return redis.error_reply(ARGV[1])",
    "return redis.error_reply('MINE ' .. ARGV[1])",
    "return redis.status_reply(ARGV[1])",
    "return redis.sha1hex(ARGV[1])",
    "return cjson.encode({text = ARGV[1]})",
    "return cjson.encode({ARGV[1], tonumber(ARGV[2]), true, cjson.null, {}})",
    "return cjson.decode(ARGV[1])",
    'return cjson.decode(\'{"a": [1, 2.5, "x", null, {"b": false}]}\').a',
    "return cjson.decode(cjson.encode({ARGV[1], 1.5, true}))[2] * 2",
    "return cmsgpack.pack(ARGV[1], tonumber(ARGV[2]), {1, 2, ARGV[1]}, true, nil)",
    "return {cmsgpack.unpack(cmsgpack.pack(ARGV[1], {5, -7}, 1.5))}",
    "return cmsgpack.unpack(ARGV[1])",
    "return struct.pack('>I2sh', 5, ARGV[1], 7)",
    "return {struct.unpack('<i4', struct.pack('<i4', tonumber(ARGV[2]) or 3))}",
    "return struct.size('>I2Bd')",
    "return struct.unpack('>I4', ARGV[1])",
    "return {bit.band(tonumber(ARGV[2]) or 7, 255), bit.tohex(77), bit.bxor(5, -1)}",
    "return {bit.lshift(tonumber(ARGV[2]) or 7, 3), bit.arshift(-9, 1), bit.rshift(-9, 1)}",
    "return string.format('%5.2f %s %q', tonumber(ARGV[2]) or 0, ARGV[1], ARGV[1])",
    "return {string.find(ARGV[1], 'l+'), string.upper(ARGV[1]), string.rep(ARGV[1], 2)}",
    "local sum = 0 for number = 1, 10 do sum = sum + number end return sum",
    "local all = {} for word in string.gmatch(ARGV[1], '%a') do all[#all + 1] = word end "
    "table.sort(all) return table.concat(all, ',')",
    "return {pcall(error, ARGV[1])}",
    "return {pcall(error, {err = ARGV[1]})}",
    "return {tostring(nil), type(redis), type(KEYS), select('#', unpack(ARGV))}",
    "return {math.floor(2.7), math.max(3, 9), math.fmod(7, 3)}",
    "return error(ARGV[1])",
    "return redis.call('NONSENSE')",
    "return redis.call()",
    "return redis.call('GET')",
    "return redis.call('SET', KEYS[1], {})",
    "return undefined",
    "undefined = 1",
    "return (",
    "return io.read()",
)
"""Say something of ARGV and KEYS."""

KEEPING = (
    "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])",
    "local count = redis.call('INCR', KEYS[1]) "
    "if count == 1 then redis.call('EXPIRE', KEYS[1], 1000) end return count",
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end "
    "return 0",
    "redis.call('SET', KEYS[1], ARGV[1]) error('after a write')",
    "redis.call('SET', KEYS[1], 1.5) redis.call('APPEND', KEYS[1], 3) "
    "return redis.call('GET', KEYS[1]) + 1",
    "return redis.call('TYPE', KEYS[1])",
    "return redis.call('TYPE', KEYS[1]).ok",
    "return {redis.call('EXISTS', KEYS[1]), redis.call('GET', '{t}nothing') == false}",
)
"""Write and read a string."""

DIGESTS = tuple(
    sha1(text.encode(), usedforsecurity=False).hexdigest() for text in (*VALUES, *KEEPING)
)
