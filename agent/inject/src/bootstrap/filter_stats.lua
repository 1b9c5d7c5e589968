-- Removes what the agent does not read from each flush of the statistics. Envoy's sink sends all of them: 2 kB for each idle cluster.
-- A stats_matcher would also hide them from Prometheus. The injector defines PATH.
-- luacheck: globals envoy_on_request, read globals PATH

-- The Protobuf varint at `at`, and the position after it.
local function varint(data, at)
  local value, factor = 0, 1
  while data:byte(at) > 127 do
    value, factor, at = value + (data:byte(at) - 128) * factor, factor * 128, at + 1
  end
  return value + data:byte(at) * factor, at + 1
end

-- The number of the field at `at`, the position of its value, and that of the next field.
local function field(data, at)
  local tag = data:byte(at)
  if tag % 8 == 1 then return (tag - 1) / 8, at + 1, at + 9 end
  local value, after = varint(data, at + 1)
  if tag % 8 == 2 then return (tag - 2) / 8, after, after + value end
  return tag / 8, at + 1, after
end

-- The positions of the value of the first field with a number from `low` to `high`, and that number.
local function find(data, at, stop, low, high)
  while at < stop do
    local number, from, after = field(data, at)
    if number >= low and number <= high then return from, after, number end
    at = after
  end
  return stop, stop
end

-- Whether the agent needs the MetricFamily between two positions.
local function is_read(data, at, stop)
  local from, after = find(data, at, stop, 1, 1)
  local name = data:sub(from, after - 1)
  if name:find("^isthmus_") then return true end
  local is_standard = name:find("^istio%.")
  -- These gauges show the connections that a promotion or a revocation must close.
  local is_open = name:find("^cluster%..*%.upstream_rq_active$") or name:find("^listener_manager%.total_.*_draining$")
  local is_import = name:find("^cluster%.[^./]+/[^./]+_%d+%..*upstream_")
  -- This counter shows whether the client still needs its session affinity.
  local is_local_call = name:find("^cluster%.local/[^./]+/[^./]+%.upstream_rq_total$")
  if not (is_standard or is_open or is_import or is_local_call) then return false end
  -- The first field of a gauge (2), a counter (3) or a summary (4) is zero if nothing has happened.
  from, after = find(data, at, stop, 4, 4)
  local kind
  from, after, kind = find(data, from, after, 2, 4)
  from, after = find(data, from, after, 1, 1)
  return (is_standard or is_open or kind ~= 2) and data:sub(from, after - 1):find("[^%z]")
end

-- The gRPC frame of a StreamMetricsMessage, without those families.
local function filter(frame)
  local kept, at = {}, 6
  while at <= #frame do
    local number, from, after = field(frame, at)
    if number ~= 2 or is_read(frame, from, after) then kept[#kept + 1] = frame:sub(at, after - 1) end
    at = after
  end
  local message = table.concat(kept)
  local function byte(shift) return bit.band(bit.rshift(#message, shift), 255) end
  return string.char(0, byte(24), byte(16), byte(8), byte(0)) .. message
end

local function is_one_frame(data)
  local is_compressed, a, b, c, d = data:byte(1, 5)
  return d and is_compressed == 0 and ((a * 256 + b) * 256 + c) * 256 + d == #data - 5
end

function envoy_on_request(handle)
  if handle:headers():get(":path") ~= PATH then return end
  -- setBytes adds a Content-Length to headers that still wait for the connection. The agent then resets the stream at the next flush,
  -- and Envoy opens another.
  for chunk in handle:bodyChunks() do
    local data = chunk:getBytes(0, chunk:length())
    if is_one_frame(data) then chunk:setBytes(filter(data)) end
  end
end
