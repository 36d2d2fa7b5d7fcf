-- Each line is a chunk whose results, or error, are the same here as in the reference implementation.
return 1 + 2, 7 % -3, -7 % 3, 2 ^ 10, 1 / 3, 1e15, 1e14 - 1, -1e-5, 0.1, 1 / 0, 2 ^ 63
local a, b = '10', ' 0x10 ' return a + b, -a, a .. 1.5 .. 2, #a, a * '1e2', a < b, a == 10, not a
local a, b, c = 1, nil, false return a and b, b or a, c or b, a < 2, a >= 2, (b or c) and 1 or 2
local t = {} for i = 10, 1, -3 do t[#t + 1] = i end for i = '1', 2, 0.5 do t[#t + 1] = i end return unpack(t)
local i = 0 repeat local j = i i = i + 1 until j > 2 while true do i = i * 2 if i > 99 then break end end return i
local f = {} for i = 1, 3 do f[i] = function() i = i + 1 return i end end return f[1](), f[1](), f[3]()
local n = 0 local function a() return function() n = n + 1 end end a()() a()() return n
local get pcall(function() local x = 5 get = function() return x end error() end) local y = 6 return get()
local function f(a, ...) local b, c = ... return a, b, c, select('#', ...), ... end return f(1), f(1, 2, nil, 4, nil)
local function f(a, ...) return arg.n, arg[2] end return f(1, 2, 3)
local function f(n) if n == 0 then return 'end' end return f(n - 1) end return f(50000)
local function f(n) return n < 2 and n or f(n - 1) + f(n - 2) end return f(15)
local function f() return 1, 2, 3 end return #{f(), f()}, #{(f())}, #{1, nil, 3}, #{nil}, #{n = 1}, select(-1, f())
local t = {[1] = 'a', [2] = 'b', 'c'} return t[1], t[2], t[1.5], t[nil], t[0]
local t = {} for i = 9, 1, -1 do t[i] = i end t[9] = nil return #t, table.maxn(t), table.getn(t)
local t, n = {1, 2, a = 3, b = 4, [{}] = 5, [true] = 6}, 0 for k, v in pairs(t) do t[k] = nil n = n + v end return n, next(t)
local t = {} for i = 1, 99 do t['k' .. i] = i t['k' .. i - 1] = nil end return next(t)
local s = '' for i, v in ipairs{'a', 'b', nil, 'd'} do s = s .. i .. v end return s
local t = loadstring('return {' .. ('1,'):rep(26000) .. '2}')() return #t, t[26001]
local s = 'local t = {' for i = 1, 300 do s = s .. 'k' .. i .. '=' .. i .. ',' end return loadstring(s .. '} return t.k300, ("a"):rep(2)')()
local t = setmetatable({}, {__index = setmetatable({}, {__index = function(_, k) return k .. '!' end})}) return t.a, rawget(t, 'a')
local u = {} local t = setmetatable({a = 1}, {__newindex = u}) t.a, t.b = 2, 3 return t.a, t.b, u.b
local t = setmetatable({}, {__newindex = function(t, k, v) rawset(t, k, v * 2) end}) t.a = 2 return t.a
local f = function(a, b) return type(a) .. type(b) end local t = setmetatable({}, {__add = f, __unm = f, __concat = f, __call = f}) return 1 + t, -t, 'a' .. 'b' .. t .. 1 .. 2, t(1)
local m = {__eq = function() return 1 end, __lt = function(a, b) return a[1] < b[1] end} local a, b = setmetatable({1}, m), setmetatable({2}, m) return a == b, a == {}, a < b, a <= b, a >= b, rawequal(a, b)
local t = setmetatable({}, {__metatable = 1, __tostring = function() return 't' end}) return getmetatable(t), tostring(t), pcall(setmetatable, t, {})
local t = {} setmetatable(t, {__index = t}) return t.x
local c = coroutine.create(function(a) local b, c = coroutine.yield(a + 1) return coroutine.yield(b .. c) end) local r = function(...) return select(2, coroutine.resume(c, ...)) end return r(1), r(2, 3), coroutine.status(c), r(4), coroutine.status(c), r()
local n = 0 for f in coroutine.wrap(function() for i = 1, 3 do n = n + 10 coroutine.yield(function() return i end) end end) do n = n + f() end return n
local a a = coroutine.create(function() return coroutine.wrap(function() return coroutine.status(a), coroutine.resume(a) end)() end) return coroutine.running(), coroutine.resume(a)
return coroutine.wrap(function() return pcall(coroutine.yield) end)()
coroutine.wrap(function() error('inside') end)()
return xpcall(function() error({7}) end, function(e) return e[1] end)
return pcall(function() error('plain', 0) end)
assert(false)
assert(nil, 'why')
local t = {} t.a.b = 1
local t = {} t:missing()
local a return 1 + a
local a = {} return 'x' .. a
local a return (function() return #a end)()
return 1 < '2'
return {} <= {}
local t = {} t[nil] = 1
for i = 1, {} do end
string.rep()
ipairs(nil)
unpack({}, 1, 1e4)
return loadstring('x = = 1')
return tonumber('z', 36), tonumber('ff', 16), tonumber('8', 8), tonumber(''), tonumber('1e'), tonumber('.5'), tonumber('5.'), tonumber(nil), tonumber('1 2')
local s = 'hello' return s:sub(2), s:sub(-3, -2), s:sub(0), s:sub(4, 2), s:sub(9), s:upper(), s:reverse(), s:rep(-1), s:byte(-2, 9)
return string.char(65, 66), string.len(12), ('a.b'):find('.', 1, true), ('ab'):find('', 9), ('abab'):find('b', -2)
return ('key = value'):find('^(%w+)%s*()=%s*(.-)$')
return ('f(a(b))c'):match('%b()'), ('THE (quick) fox'):match('%f[%l]%a+'), ('abab'):match('(ab)%1'), ('a]-^'):match('[]^-]+')
return ('abc'):gsub('', '-'), ('abc'):gsub('%w', '%0%1%%', 2), ('abc'):gsub('.', {a = 1, b = false}), ('aa'):gsub('^a', string.upper)
local s = '' for k, v in ('a=1, b=2'):gmatch('(%w+)=(%w+)') do s = s .. v .. k end return s
local items, all = {'a', 'b*', '.-', '(a?)', '[^a]+', '()', '^', '$', '%W', '(', ')', '%1', '[', '%'}, {} for _, a in ipairs(items) do for _, b in ipairs(items) do for _, c in ipairs(items) do all[#all + 1] = select(2, pcall(string.gsub, 'aab b^a$', a .. b .. c, '<%1>')) end end end return table.concat(all, '|')
return ('%5d|%-5d|%05d|%+d|%.3d|%x|%#X|%o|%c|%%|%d'):format(1, 2, -3, 4, 5, 255, 255, 8, 65, 2 ^ 53)
return ('%f|%.0f|%8.2f|%08.2f|%e|%.0E|%g|%g|%g|%.17g'):format(1.5, 2.5, math.pi, -1, 12345.678, 1e100, 1e-5, 999999.5, 100, 0.1)
return ('%s|%5s|%-5s|%.2s|%q'):format(1, 'a', 'b', 'cde', 'a"\n\0\\')
local t = {1, 2} table.insert(t, 3) table.insert(t, 1, 0) return table.remove(t, 2), table.remove(t), table.remove({}), table.concat(t, ',')
table.concat({1, {}})
local t = {} for i = 1, 50 do t[i] = i * 37 % 101 end table.sort(t) local s = table.concat(t, ' ') table.sort(t, function(a, b) return a > b end) return s, t[1]
return table.foreach({a = 1}, function(k) return k end), table.foreachi({5}, function(_, v) return v end)
return math.floor(-1.5), math.ceil(1.2), math.max(1, 3, 2), math.min(2, 1), math.fmod(-7, 3), math.sqrt(2), math.sin(1), math.log10(1000), math.ldexp(1, 4), math.huge, math.modf(-1.5)
local a, t = 3, {1, 2} return -2 ^ 2, 2 ^ -a ^ 2, 2 ^ 3 * 2, 17 % 2 ^ a * 2, #t ^ #t % -a, 7 % (nil or a), 2 ^ '3' .. 1
return '^\'%', "\\" .. 2 ^ 2 .. "'^", [[^]], [==[]]%]=]]==], 5 --[[ ' ]] % --[=[ ]] " ]=] 3 -- [[ ^ '
return loadstring('return 2 -- "\r ^ 3 --[ "\n % 5')(), loadstring('return 2 ^ )', '=s')
local t = {} return 2 ^ t.x
local a return 2 % a
return loadstring('return {' .. ('#"ab",'):rep(26500) .. '}')()[26450]
