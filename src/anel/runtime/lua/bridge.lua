-- The only code that touches Python objects. Takes Python functions and returns Lua functions.
--
-- It guards against two properties of lupa:
--
-- * All Python objects, exceptions included, share one metatable. A script that got hold of it
--   could intercept the calls of every later script. So each call is protected, and only strings
--   and numbers are passed on.
-- * When Lua runs out of memory while lupa converts an argument or a result, it jumps out of
--   Cython with the GIL held, and the process hangs. So the memory limit is lifted for the length
--   of each call. If the result exceeds the limit, the script's next allocation fails.

local functions, lift_limit, restore_limit = ...
local error, pcall, type = error, pcall, type

getmetatable(lift_limit).__metatable = false

local native = {}
for name, python_function in pairs(functions) do
  native[name] = function(...)
    lift_limit()
    local is_done, result = pcall(python_function, ...)
    restore_limit()
    local kind = type(result)
    if is_done and (kind == "string" or kind == "number" or kind == "nil") then return result end
    error(kind == "string" and result or "bad argument to a library function", 0)
  end
end
return native
