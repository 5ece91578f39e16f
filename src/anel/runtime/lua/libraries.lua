-- What Redis gives its scripts beside Lua's own libraries: cjson, cmsgpack, struct and bit.
-- Takes `native`, functions that Lua 5.1 has no means for (see bridge.lua). Returns the libraries.
--
-- Sources: RFC 8259, the MessagePack specification, and redis-server 7.0.15's answers.

local native = ...
local byte, char, sub, format = string.byte, string.char, string.sub, string.format
local find, gsub, rep, concat = string.find, string.gsub, string.rep, table.concat
local floor, huge, max = math.floor, math.huge, math.max
local type, pairs, tostring, tonumber = type, pairs, tostring, tonumber
local raise, getinfo = error, debug.getinfo
local select, unpack, newproxy, pcall = select, unpack, newproxy, pcall

-- Fails at the line where the script called a library.
local function error(text)
  local line = native.tail_line
  for level = 2, 200 do
    local info = getinfo(level, "Sl")
    if not info then break end
    if info.short_src == native.chunk_name and info.currentline > 0 then
      line = info.currentline
      break
    end
  end
  raise(format("%s:%s: %s", native.chunk_name, tostring(line), text), 0)
end

local function is_whole(number)
  return number == floor(number) and number > -huge and number < huge
end

-- Returns the greatest key and the number of keys; nil where a key is no positive whole number.
local function extent(value)
  local last, count = 0, 0
  for key in pairs(value) do
    if type(key) ~= "number" or key < 1 or not is_whole(key) then return nil end
    last, count = max(last, key), count + 1
  end
  return last, count
end

local function text_of(value, at, name)
  if type(value) == "number" then return tostring(value) end
  if type(value) ~= "string" then
    local got = value == nil and "no value" or type(value)
    error(format("bad argument #%d to '%s' (string expected, got %s)", at, name, got))
  end
  return value
end

local function number_of(value, at, name)
  local number = tonumber(value)
  if number == nil then
    local got = value == nil and "no value" or type(value)
    error(format("bad argument #%d to '%s' (number expected, got %s)", at, name, got))
  end
  return number
end

------------------------------------------------------------------------------------------ cjson

local cjson = {null = newproxy()}
local INT_MAX = 2 ^ 31 - 1
local JSON_DEFAULTS = {__index = {
  converts_sparse = false, sparse_ratio = 2, sparse_safe = 10, encode_depth = 1000,
  decode_depth = 1000, precision = 14, keeps_buffer = true, encodes_invalid = false,
  decodes_invalid = true,
}}
local setmetatable, lower = setmetatable, string.lower

-- Returns the settings of the script that runs; redis.lua drops them before the next one.
local function settings()
  native.json_settings = native.json_settings or setmetatable({}, JSON_DEFAULTS)
  return native.json_settings
end

local function switch(takes_null)
  return function(value, at, name)
    if type(value) == "boolean" then return value end
    value = text_of(value, at, name)
    if value == "on" or value == "off" then return value == "on" end
    if value == "null" and takes_null then return value end
    error(format("bad argument #%d to '%s' (invalid option '%s')", at, name, value))
  end
end

local function between(low, high)
  return function(value, at, name)
    value = floor(number_of(value, at, name))
    if value >= low and value <= high then return value end
    error(format("bad argument #1 to '%s' (expected integer between %d and %d)", name, low, high))
  end
end

-- Each of these functions sets what is not nil, and returns all of its settings.
for name, fields in pairs({
  encode_sparse_array = {
    {"converts_sparse", switch()}, {"sparse_ratio", between(0, INT_MAX)},
    {"sparse_safe", between(0, INT_MAX)},
  },
  encode_max_depth = {{"encode_depth", between(1, INT_MAX)}},
  decode_max_depth = {{"decode_depth", between(1, INT_MAX)}},
  encode_number_precision = {{"precision", between(1, 14)}},
  encode_keep_buffer = {{"keeps_buffer", switch()}},
  encode_invalid_numbers = {{"encodes_invalid", switch(true)}},
  decode_invalid_numbers = {{"decodes_invalid", switch()}},
}) do
  cjson[name] = function(...)
    if select("#", ...) > #fields then
      error(format("bad argument #%d to '%s' (found too many arguments)", #fields + 1, name))
    end
    local set, found = settings(), {}
    for at = 1, #fields do
      local field, read, value = fields[at][1], fields[at][2], (select(at, ...))
      if value ~= nil then set[field] = read(value, at, name) end
      found[at] = set[field]
    end
    return unpack(found)
  end
end

local ESCAPES = {
  ['"'] = '\\"', ["\\"] = "\\\\", ["/"] = "\\/", ["\b"] = "\\b", ["\f"] = "\\f",
  ["\n"] = "\\n", ["\r"] = "\\r", ["\t"] = "\\t", ["\127"] = "\\u007f",
}
for code = 0, 31 do
  ESCAPES[char(code)] = ESCAPES[char(code)] or format("\\u%04x", code)
end

local function put_string(parts, value)
  parts[#parts + 1] = '"' .. gsub(value, '[%z\1-\31"\\/\127]', ESCAPES) .. '"'
end

local function number_text(value, set)
  if value ~= value or value == huge or value == -huge then
    if not set.encodes_invalid then error("Cannot serialise number: must not be NaN or Inf") end
    if set.encodes_invalid == "null" then return "null" end
    if value ~= value then return "nan" end
  end
  return format(set.precision == 14 and "%.14g" or "%." .. set.precision .. "g", value)
end

local function put_json(parts, value, depth, set)
  local kind = type(value)
  if kind == "string" then
    put_string(parts, value)
  elseif kind == "number" then
    parts[#parts + 1] = number_text(value, set)
  elseif kind == "boolean" then
    parts[#parts + 1] = tostring(value)
  elseif value == nil or value == cjson.null then
    parts[#parts + 1] = "null"
  elseif kind ~= "table" then
    error("Cannot serialise " .. kind .. ": type not supported")
  else
    if depth >= set.encode_depth then
      error(format("Cannot serialise, excessive nesting (%d)", depth + 1))
    end
    local last, count = extent(value)
    local ratio = set.sparse_ratio
    if last and ratio > 0 and last > set.sparse_safe and last > ratio * count then
      if not set.converts_sparse then error("Cannot serialise table: excessively sparse array") end
      last = nil
    end
    if last and last > 0 then
      for index = 1, last do
        parts[#parts + 1] = index == 1 and "[" or ","
        put_json(parts, value[index], depth + 1, set)
      end
      parts[#parts + 1] = "]"
    else
      local before = "{"
      for key, item in pairs(value) do
        parts[#parts + 1] = before
        before = ","
        if type(key) == "number" then
          parts[#parts + 1] = '"' .. number_text(key, set) .. '"'
        elseif type(key) == "string" then
          put_string(parts, key)
        else
          error("Cannot serialise " .. type(key) .. ": table key must be a number or string")
        end
        parts[#parts + 1] = ":"
        put_json(parts, item, depth + 1, set)
      end
      parts[#parts + 1] = before == "{" and "{}" or "}"
    end
  end
end

function cjson.encode(...)
  if select("#", ...) ~= 1 then error("bad argument #1 to 'encode' (expected 1 argument)") end
  local parts = {}
  put_json(parts, (...), 0, settings())
  return concat(parts)
end

local function utf8(code)
  if code < 0x80 then return char(code) end
  if code < 0x800 then return char(0xC0 + floor(code / 64), 0x80 + code % 64) end
  if code < 0x10000 then
    return char(0xE0 + floor(code / 4096), 0x80 + floor(code / 64) % 64, 0x80 + code % 64)
  end
  return char(0xF0 + floor(code / 262144), 0x80 + floor(code / 4096) % 64,
    0x80 + floor(code / 64) % 64, 0x80 + code % 64)
end

local function wrong(expected, found, at)
  error(format("Expected %s but found %s at character %d", expected, found, at))
end

local BAD_UNICODE = "invalid unicode escape code"
local PLAIN = {b = "\b", f = "\f", n = "\n", r = "\r", t = "\t",
  ['"'] = '"', ["\\"] = "\\", ["/"] = "/"}

local function read_string(text, at, expected)
  local parts = {}
  at = at + 1
  while true do
    local stop = find(text, '[%z"\\]', at) or #text + 1
    parts[#parts + 1] = sub(text, at, stop - 1)
    local mark = sub(text, stop, stop)
    if mark == '"' then return concat(parts), stop + 1 end
    if mark ~= "\\" then wrong(expected, "unexpected end of string", stop) end
    local escape = sub(text, stop + 1, stop + 1)
    if PLAIN[escape] then
      parts[#parts + 1] = PLAIN[escape]
      at = stop + 2
    elseif escape == "u" and find(text, "^%x%x%x%x", stop + 2) then
      local code = tonumber(sub(text, stop + 2, stop + 5), 16)
      at = stop + 6
      if code >= 0xD800 and code < 0xE000 then
        local low = find(text, "^\\u[dD][c-fC-F]%x%x", at) and tonumber(sub(text, at + 2, at + 5), 16)
        if code >= 0xDC00 or not low then wrong(expected, BAD_UNICODE, stop) end
        code = 0x10000 + (code - 0xD800) * 1024 + low - 0xDC00
        at = at + 6
      end
      parts[#parts + 1] = utf8(code)
    else
      wrong(expected, escape == "u" and BAD_UNICODE or "invalid escape code", stop)
    end
  end
end

local WORDS = {t = {"true", true}, f = {"false", false}, n = {"null", cjson.null}}

local function skip(text, at)
  return find(text, "[^ \t\r\n]", at) or #text + 1
end

-- Numbers are those of C's strtod, not only JSON's: Python and Ruby write NaN and Infinity.
local NUMBERS = {
  "^[+-]?0[xX]%x+", "^[+-]?%d*%.?%d*[eE][+-]?%d+", "^[+-]?%d*%.?%d*",
  "^[+-]?[iI][nN][fF][iI][nN][iI][tT][yY]", "^[+-]?[iI][nN][fF]", "^[+-]?[nN][aA][nN]",
}
local MARKS = {
  ["{"] = "T_OBJ_BEGIN", ["}"] = "T_OBJ_END", ["["] = "T_ARR_BEGIN", ["]"] = "T_ARR_END",
  [":"] = "T_COLON", [","] = "T_COMMA", [""] = "T_END", ["\0"] = "T_END",
}
local KINDS = {string = "T_STRING", number = "T_NUMBER", boolean = "T_BOOLEAN", userdata = "T_NULL"}

-- Reads a string, a number or a word.
local function read_scalar(text, at, expected)
  local mark = sub(text, at, at)
  if mark == '"' then return read_string(text, at, expected) end
  local word = WORDS[mark]
  if word and sub(text, at, at + #word[1] - 1) == word[1] then return word[2], at + #word[1] end
  for index = 1, find(mark, "[%d+%-iInN]") and #NUMBERS or 0 do
    local _, stop = find(text, NUMBERS[index], at)
    local number = stop and tonumber(sub(text, at, stop))
    if number then
      if not settings().decodes_invalid then
        local written = lower(sub(text, at, stop))
        if find(written, "^[in+]") then wrong(expected, "invalid token", at) end
        if find(written, "^%-?0[%dx]") or find(written, "^%-[in]") then
          wrong(expected, "invalid number", at)
        end
      end
      return number, stop + 1
    end
  end
  wrong(expected, MARKS[mark] or find(mark, "[+-]") and "invalid number" or "invalid token", at)
end

local function unexpected(expected, text, at)
  wrong(expected, KINDS[type((read_scalar(text, at, expected)))], at)
end

local function read_json(text, at, depth)
  at = skip(text, at)
  local mark = sub(text, at, at)
  if mark ~= "{" and mark ~= "[" then return read_scalar(text, at, "value") end
  if depth >= settings().decode_depth then
    error(format("Found too many nested data structures (%d) at character %d", depth + 1, at))
  end
  local found, count, close = {}, 0, mark == "{" and "}" or "]"
  at = skip(text, at + 1)
  if sub(text, at, at) == close then return found, at + 1 end
  while true do
    local key
    if mark == "{" then
      at = skip(text, at)
      if sub(text, at, at) ~= '"' then unexpected("object key string", text, at) end
      key, at = read_string(text, at, "object key string")
      at = skip(text, at)
      if sub(text, at, at) ~= ":" then unexpected("colon", text, at) end
      at = at + 1
    else
      count = count + 1
      key = count
    end
    found[key], at = read_json(text, at, depth + 1)
    at = skip(text, at)
    local after = sub(text, at, at)
    if after == close then return found, at + 1 end
    if after ~= "," then
      unexpected(mark == "{" and "comma or object end" or "comma or array end", text, at)
    end
    at = at + 1
  end
end

function cjson.decode(...)
  if select("#", ...) ~= 1 then error("bad argument #1 to 'decode' (expected 1 argument)") end
  if (...) == nil then error("bad argument #1 to 'decode' (string expected, got nil)") end
  local text = text_of((...), 1, "decode")
  local found, at = read_json(text, 1, 0)
  at = skip(text, at)
  if at <= #text and byte(text, at) ~= 0 then unexpected("the end", text, at) end
  return found
end

local function restore_settings(former, is_done, ...)
  native.json_settings = former
  if not is_done then raise((...), 0) end
  return ...
end

-- Returns a cjson with settings of its own, which begin as the defaults.
function cjson.new()
  local own, copy = setmetatable({}, JSON_DEFAULTS), {null = cjson.null}
  for name, run in pairs(cjson) do
    copy[name] = copy[name] or function(...)
      local former = native.json_settings
      native.json_settings = own
      return restore_settings(former, pcall(run, ...))
    end
  end
  return copy
end

------------------------------------------------------------------------------- whole numbers

local function whole_bytes(value, size, is_little)
  local bytes = {}
  for index = 1, size do
    bytes[is_little and index or size + 1 - index] = char(value % 256)
    value = floor(value / 256)
  end
  return concat(bytes)
end

local function whole_from(text, at, size, is_little, is_signed)
  local value = 0
  local top = byte(text, is_little and at + size - 1 or at)
  local is_negative = is_signed and top >= 128
  for index = size - 1, 0, -1 do
    local digit = byte(text, is_little and at + index or at + size - 1 - index)
    value = value * 256 + (is_negative and 255 - digit or digit)
  end
  return is_negative and -value - 1 or value
end

--------------------------------------------------------------------------------------- cmsgpack

local cmsgpack = {}
local PACK_DEPTH_MAX = 16

local function put_head(parts, size, small, small_max, heads)
  if size <= small_max then
    parts[#parts + 1] = char(small + size)
  elseif heads[1] and size < 0x100 then
    parts[#parts + 1] = char(heads[1], size)
  elseif size < 0x10000 then
    parts[#parts + 1] = char(heads[2]) .. whole_bytes(size, 2)
  else
    parts[#parts + 1] = char(heads[3]) .. whole_bytes(size, 4)
  end
end

local function put_number(parts, value)
  if not is_whole(value) or value >= 2 ^ 63 or value < -2 ^ 63 then
    local short = native.float("f", value)
    local is_exact = native.number("f", short) == value
    parts[#parts + 1] = is_exact and "\202" .. short or "\203" .. native.float("d", value)
  elseif value >= 0 then
    if value < 128 then parts[#parts + 1] = char(value)
    elseif value < 2 ^ 8 then parts[#parts + 1] = "\204" .. char(value)
    elseif value < 2 ^ 16 then parts[#parts + 1] = "\205" .. whole_bytes(value, 2)
    elseif value < 2 ^ 32 then parts[#parts + 1] = "\206" .. whole_bytes(value, 4)
    else parts[#parts + 1] = "\207" .. whole_bytes(value, 8) end
  elseif value >= -32 then parts[#parts + 1] = char(256 + value)
  elseif value >= -2 ^ 7 then parts[#parts + 1] = "\208" .. whole_bytes(value, 1)
  elseif value >= -2 ^ 15 then parts[#parts + 1] = "\209" .. whole_bytes(value, 2)
  elseif value >= -2 ^ 31 then parts[#parts + 1] = "\210" .. whole_bytes(value, 4)
  else parts[#parts + 1] = "\211" .. whole_bytes(value, 8) end
end

local function put_packed(parts, value, depth)
  local kind = type(value)
  if kind == "string" then
    put_head(parts, #value, 0xA0, 31, {0xD9, 0xDA, 0xDB})
    parts[#parts + 1] = value
  elseif kind == "number" then
    put_number(parts, value)
  elseif kind == "boolean" then
    parts[#parts + 1] = value and "\195" or "\194"
  elseif kind ~= "table" or depth >= PACK_DEPTH_MAX then
    parts[#parts + 1] = "\192"
  else
    local last, count = extent(value)
    if last and last == count then
      put_head(parts, last, 0x90, 15, {nil, 0xDC, 0xDD})
      for index = 1, last do put_packed(parts, value[index], depth + 1) end
    else
      count = 0
      for _ in pairs(value) do count = count + 1 end
      put_head(parts, count, 0x80, 15, {nil, 0xDE, 0xDF})
      for key, item in pairs(value) do
        put_packed(parts, key, depth + 1)
        put_packed(parts, item, depth + 1)
      end
    end
  end
end

function cmsgpack.pack(...)
  local count, parts = select("#", ...), {}
  if count == 0 then error("bad argument #0 to 'pack' (MessagePack pack needs input.)") end
  for index = 1, count do put_packed(parts, (select(index, ...)), 0) end
  return concat(parts)
end

local SHORT = "Missing bytes in input."

local function need(text, at, size)
  if at + size - 1 > #text then error(SHORT) end
end

local SIZED = {  -- What follows a head: its kind, and how many bytes tell the size or the number.
  [0xC4] = {"string", 1}, [0xC5] = {"string", 2}, [0xC6] = {"string", 4},
  [0xD9] = {"string", 1}, [0xDA] = {"string", 2}, [0xDB] = {"string", 4},
  [0xDC] = {"array", 2}, [0xDD] = {"array", 4}, [0xDE] = {"map", 2}, [0xDF] = {"map", 4},
  [0xCC] = {"whole", 1}, [0xCD] = {"whole", 2}, [0xCE] = {"whole", 4}, [0xCF] = {"whole", 8},
  [0xD0] = {"signed", 1}, [0xD1] = {"signed", 2}, [0xD2] = {"signed", 4}, [0xD3] = {"signed", 8},
}

local function read_packed(text, at)
  need(text, at, 1)
  local head = byte(text, at)
  at = at + 1
  if head < 0x80 then return head, at end
  if head >= 0xE0 then return head - 256, at end
  if head == 0xC0 then return nil, at end
  if head == 0xC2 or head == 0xC3 then return head == 0xC3, at end
  if head == 0xCA or head == 0xCB then
    local size = head == 0xCA and 4 or 8
    need(text, at, size)
    return native.number(size == 4 and "f" or "d", sub(text, at, at + size - 1)), at + size
  end
  local kind, size
  if head < 0x90 then kind, size = "map", head - 0x80
  elseif head < 0xA0 then kind, size = "array", head - 0x90
  elseif head < 0xC0 then kind, size = "string", head - 0xA0
  else
    local sized = SIZED[head]
    if not sized then error("Bad data format in input.") end
    need(text, at, sized[2])
    kind, size = sized[1], whole_from(text, at, sized[2], false, sized[1] == "signed")
    at = at + sized[2]
  end
  if kind == "whole" or kind == "signed" then return size, at end
  if kind == "string" then
    need(text, at, size)
    return sub(text, at, at + size - 1), at + size
  end
  local found = {}
  for index = 1, size do
    local key, item = index, nil
    if kind == "map" then key, at = read_packed(text, at) end
    item, at = read_packed(text, at)
    if key ~= nil and key == key then found[key] = item end
  end
  return found, at
end

local function read_many(text, offset, limit)
  if offset < 0 or limit < 0 then
    error(format("Invalid request to unpack with offset of %d and limit of %d.", offset, #text))
  elseif offset > #text then
    error(format("Start offset %d greater than input length %d.", offset, #text))
  end
  local found, count, at = {}, 0, offset + 1
  while at <= #text and (limit == 0 or count < limit) do
    count = count + 1
    found[count], at = read_packed(text, at)
  end
  return found, count, at > #text and -1 or at - 1
end

function cmsgpack.unpack(value)
  local found, count = read_many(text_of(value, 1, "unpack"), 0, 0)
  return unpack(found, 1, count)
end

function cmsgpack.unpack_limit(value, limit, offset)
  local text = text_of(value, 1, "unpack_limit")
  local found, count, after = read_many(text, offset or 0, number_of(limit, 2, "unpack_limit"))
  return after, unpack(found, 1, count)
end

function cmsgpack.unpack_one(value, offset)
  local found, count, after = read_many(text_of(value, 1, "unpack_one"), offset or 0, 1)
  return after, unpack(found, 1, count)
end

----------------------------------------------------------------------------------------- struct

local struct = {}
local SIZES = {b = 1, B = 1, h = 2, H = 2, l = 8, L = 8, T = 8, i = 4, I = 4, f = 4, d = 8, x = 1}

-- Iterates over a format: option, size, padding in front of it, and whether it is little-endian.
local function options(text)
  local at, is_little, alignment, place = 1, true, 1, 0
  return function(_, passed)
    place = place + (passed or 0)
    while at <= #text do
      local option = sub(text, at, at)
      local _, stop, digits = find(text, "^(%d+)", at + 1)
      at = at + 1
      if option == "<" or option == "=" then is_little = true
      elseif option == ">" then is_little = false
      elseif option == "!" then
        alignment = tonumber(digits) or 8
        at = digits and stop + 1 or at
      elseif option ~= " " then
        local size = SIZES[option]
        if option == "c" or option == "i" or option == "I" then
          size = tonumber(digits) or size or 1
          at = digits and stop + 1 or at
          if option ~= "c" and (size > 32 or size < 1) then
            error(format("integral size %d is larger than limit of %d", size, 32))
          end
        elseif not size and option ~= "s" then
          error(format("invalid format option '%s'", option))
        end
        local padding = 0
        if find(option, "[hHlLTiIfd]") and alignment > 1 then
          local unit = size < alignment and size or alignment
          padding = (unit - place % unit) % unit
        end
        place = place + padding
        return option, size, padding, is_little
      end
    end
  end
end

function struct.pack(layout, ...)
  local parts, used = {}, 0
  local next_option = options(text_of(layout, 1, "pack"))
  local option, size, padding, is_little = next_option()
  while option do
    parts[#parts + 1] = rep("\0", padding)
    local part
    if option == "x" then
      part = "\0"
    else
      used = used + 1
      local value = (select(used, ...))
      if option == "s" then
        part = text_of(value, used + 1, "pack") .. "\0"
      elseif option == "c" then
        part = text_of(value, used + 1, "pack")
        if size > #part then error(format("bad argument #%d to 'pack' (string too short)", used + 1)) end
        part = size == 0 and part or sub(part, 1, size)
      elseif option == "f" or option == "d" then
        part = native.float((is_little and "<" or ">") .. option, number_of(value, used + 1, "pack"))
      else
        local number = number_of(value, used + 1, "pack")
        number = number < 0 and -floor(-number) or floor(number)
        if number ~= number or number >= 2 ^ 64 then number = 0 end  -- As C's conversions do.
        part = whole_bytes(max(number, -2 ^ 63), size, is_little)
      end
    end
    parts[#parts + 1] = part
    option, size, padding, is_little = next_option(nil, #part)
  end
  return concat(parts)
end

function struct.unpack(layout, value, start)
  local text, at, found, count = text_of(value, 2, "unpack"), start or 1, {}, 0
  if at < 1 then error("bad argument #3 to 'unpack' (offset must be 1 or greater)") end
  local next_option = options(text_of(layout, 1, "unpack"))
  local option, size, padding, is_little = next_option()
  while option do
    at = at + padding
    local before, item = at, nil
    if option == "c" and size == 0 then
      size = found[count]
      if type(size) ~= "number" then error("format 'c0' needs a previous size") end
      count = count - 1
    elseif option == "s" then
      local stop = find(text, "%z", at)
      if not stop then error("unfinished string in data") end
      size = stop - at + 1
    end
    if at + size - 1 > #text then error("bad argument #2 to 'unpack' (data string too short)") end
    if option == "s" then item = sub(text, at, at + size - 2)
    elseif option == "c" then item = sub(text, at, at + size - 1)
    elseif option == "f" or option == "d" then
      item = native.number((is_little and "<" or ">") .. option, sub(text, at, at + size - 1))
    elseif option ~= "x" then
      item = whole_from(text, at, size, is_little, find(option, "%l") ~= nil)
    end
    at = at + size
    if option ~= "x" then
      count = count + 1
      found[count] = item
    end
    option, size, padding, is_little = next_option(nil, at - before)
  end
  found[count + 1] = at
  return unpack(found, 1, count + 1)
end

function struct.size(layout)
  local total = 0
  local next_option = options(text_of(layout, 1, "size"))
  local option, size, padding = next_option()
  while option do
    if option == "s" or (option == "c" and size == 0) then
      error("bad argument #1 to 'size' (option 's' has no fixed size)")
    end
    total = total + padding + size
    option, size, padding = next_option(nil, size)
  end
  return total
end

-------------------------------------------------------------------------------------------- bit

local bit = {}
for _, name in pairs({"tobit", "bnot", "bswap", "lshift", "rshift", "arshift", "rol", "ror"}) do
  bit[name] = function(value, by)
    local is_shift = find(name, "shift") or find(name, "^ro")
    return native.bits(name, number_of(value, 1, name), is_shift and number_of(by, 2, name) or 0)
  end
end
for _, name in pairs({"band", "bor", "bxor"}) do
  bit[name] = function(...)
    local found = native.bits("tobit", number_of((...), 1, name), 0)
    for index = 2, select("#", ...) do
      found = native.bits(name, found, number_of((select(index, ...)), index, name))
    end
    return found
  end
end

function bit.tohex(value, count)
  local number = native.bits("tobit", number_of(value, 1, "tohex"), 0) % 2 ^ 32
  count = count and number_of(count, 2, "tohex") or 8
  local digits = format(count < 0 and "%08X" or "%08x", number)
  count = count < 0 and -count or count
  return count >= 8 and digits or sub(digits, 9 - count)
end

return {cjson = cjson, cmsgpack = cmsgpack, struct = struct, bit = bit}
