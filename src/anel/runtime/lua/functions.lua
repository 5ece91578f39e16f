-- `redis.register_function`. Returns a function that makes one for a library, and the list that
-- it fills with {name, callback, description, flags}.
--
-- Source: redis-server 7.0.15's answers.

local FLAGS = {"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}
local IS_FLAG = {}
for _, flag in ipairs(FLAGS) do IS_FLAG[flag] = true end

local function refuse(reason)
  error({err = "ERR " .. reason})
end

local function text_of(value, what)
  if type(value) ~= "string" and type(value) ~= "number" then refuse(what .. " must be a string") end
  return tostring(value)
end

local function function_of(value, what)
  if type(value) ~= "function" then refuse(what .. " must be a function") end
  return value
end

local function flags_of(value)
  if type(value) ~= "table" then
    refuse("flags argument to redis.register_function must be a table representing function flags")
  end
  local given, flags = {}, {}
  for _, flag in ipairs(value) do
    if type(flag) ~= "string" or not IS_FLAG[flag:lower()] then refuse("unknown flag given") end
    given[flag:lower()] = true
  end
  for _, flag in ipairs(FLAGS) do
    if given[flag] then flags[#flags + 1] = flag end
  end
  return flags
end

local function from_table(arguments)
  if type(arguments) ~= "table" then
    refuse("calling redis.register_function with a single argument is only applicable to Lua table "
      .. "(representing named arguments).")
  end
  local found = {flags = {}}
  for key, value in pairs(arguments) do
    key = tostring(key):lower()
    local what = key .. " argument given to redis.register_function"
    if key == "function_name" then found.name = text_of(value, what)
    elseif key == "description" then found.description = text_of(value, what)
    elseif key == "callback" then found.callback = function_of(value, what)
    elseif key == "flags" then found.flags = flags_of(value)
    else refuse("unknown argument given to redis.register_function") end
  end
  if not found.name then refuse("redis.register_function must get a function name argument") end
  if not found.callback then refuse("redis.register_function must get a callback argument") end
  return found
end

return function()
  local functions, is_taken = {}, {}

  local function register(...)
    local count, first, second = select("#", ...), ...
    if count ~= 1 and count ~= 2 then refuse("wrong number of arguments to redis.register_function") end
    local found = count == 1 and from_table(first) or {
      name = text_of(first, "first argument to redis.register_function"),
      callback = function_of(second, "second argument to redis.register_function"),
      flags = {},
    }
    if not found.name:find("^[A-Za-z0-9_]+$") then
      refuse("Library names can only contain letters, numbers, or underscores(_) and must be at least "
        .. "one character long")
    end
    if is_taken[found.name] then refuse("Function already exists in the library") end
    is_taken[found.name] = true
    functions[#functions + 1] = found
  end

  return register, functions
end
