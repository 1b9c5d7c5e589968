-- Rewrites Envoy's Prometheus page while it passes: the tag _key becomes Istio's labels. metrics.rs has the format of the key.
-- The agent defines OWN and OWN_ID (subject and SPIFFE id of this workload), CLUSTERS (by trust domain) and IS_WAYPOINT.
-- luacheck: globals envoy_on_response, read globals OWN OWN_ID CLUSTERS IS_WAYPOINT

local WORKLOAD = { "workload", "workload_namespace", "app", "version", "canonical_service", "canonical_revision", "cluster" }
local DESCRIPTION = "^description=" .. ("([%w_.-]*):"):rep(#WORKLOAD) .. "$"
local PREFIX, TYPE_PREFIX = "envoy_istio_", "# TYPE envoy_istio_"
-- How long the total of a byte counter is its lower bound. It must be shorter than the time after which series expire.
local BOUND_SECONDS = 300

local function known(value)
  return (value == nil or value == "") and "unknown" or value
end

-- Other clusters issue certificates too, so only text of the expected form becomes a label.
local function add_workload(add, side, subject, id)
  local values = { subject:match(DESCRIPTION) }
  id = id:match("^spiffe://[%w_./-]+$") or ""
  values[2] = id:match("^spiffe://[^/]+/ns/([^/]+)/") or values[2]
  values[7] = CLUSTERS[id:match("^spiffe://([^/]+)")] or values[7]
  for index, name in ipairs(WORKLOAD) do
    add(side .. name, known(values[index]))
  end
  add(side .. "principal", known(id))
end

local function checksum(text)
  local sum = 0
  for index = 1, #text do
    sum = (sum * 257 + text:byte(index)) % 2147483647
  end
  return sum
end

local function expand(key, is_tcp)
  local reporter, overridden, flags, status, grpc, service, id, subject = key:match("^(.);(.-);(.-);(.-);(.-);(.-);(.-);(.*)$")
  local labels, is_ambiguous = {}, false
  local function add(name, value)
    if not ("," .. overridden):find("," .. name .. ",", 1, true) then
      labels[#labels + 1] = name .. '="' .. value .. '"'
    elseif name ~= "response_code" and name ~= "response_flags" then
      is_ambiguous = true
    end
  end
  local is_source = reporter == "s"
  local own, own_id = OWN, OWN_ID
  -- A waypoint reports for the pod, whose subject and id precede the subject of the client.
  if IS_WAYPOINT and not is_source then
    own, own_id, subject = subject:match("^([^|]*)|?([^|]*)|?(.*)$")
  end
  add("reporter", is_source and "source" or "destination")
  add_workload(add, "source_", is_source and OWN or subject, is_source and OWN_ID or id)
  add_workload(add, "destination_", is_source and subject or own, is_source and id or own_id)
  local name, namespace = service:match("^([^.]+)%.([^.]+)%.svc%.")
  add("destination_service", known(service))
  add("destination_service_name", known(name or service))
  add("destination_service_namespace", known(namespace))
  add("request_protocol", is_tcp and "tcp" or grpc ~= "" and "grpc" or "http")
  if not is_tcp then
    add("response_code", status)
    add("grpc_response_status", grpc)
  end
  add("response_flags", flags)
  add("connection_security_policy", is_source and "unknown" or id ~= "" and "mutual_tls" or "none")
  -- Envoy still has a series for each value of a removed label. Their sum would fall when one of them expires.
  if is_ambiguous then
    labels[#labels + 1] = 'isthmus_series="' .. checksum(key) .. '"'
  end
  return table.concat(labels, ",")
end

-- The byte counters of the last scrape on this worker. A connection that ends while Envoy writes the page is in neither the counter nor
-- a gauge, which would look like a reset.
local last_bytes, last_scrape = {}, 0

local function write_bytes(out, bytes, now)
  local bounds = now - last_scrape < BOUND_SECONDS and last_bytes or {}
  for metric, series in pairs(bytes) do
    out[#out + 1] = "# TYPE " .. metric .. " counter\n"
    for labels, value in pairs(series) do
      series[labels] = math.max(value, bounds[metric] and bounds[metric][labels] or 0)
      out[#out + 1] = ("%s{%s} %.0f\n"):format(metric, labels, series[labels])
    end
  end
  last_bytes, last_scrape = bytes, now
end

local function write_series(out, page, line)
  local open = line:find('{_key="', 1, true)
  local close = open and line:find('$"', open, true)
  if not close then
    return
  end
  local metric, key, rest = line:sub(7, open - 1), line:sub(open + 7, close - 1), line:sub(close + 2)
  local is_tcp = metric:sub(7, 10) == "tcp_"
  -- The lines of a histogram follow each other.
  if key ~= page.key or is_tcp ~= page.is_tcp then
    page.key, page.is_tcp, page.labels = key, is_tcp, expand(key, is_tcp)
  end
  if rest:find('=""', 1, true) then
    rest = rest:gsub('=""', '="unknown"')
  end
  local counter = is_tcp and metric:match("^.*_bytes_total")
  if counter then
    local custom, value = rest:match("^(.*)} (%d+)\n$")
    local labels = page.labels .. custom:gsub(',_connection="%d+"$', "")
    page.bytes[counter] = page.bytes[counter] or {}
    page.bytes[counter][labels] = (page.bytes[counter][labels] or 0) + value
  else
    local count = #out
    out[count + 1], out[count + 2], out[count + 3], out[count + 4] = metric, "{", page.labels, rest
  end
end

local function write_line(out, page, line)
  if line:sub(1, #PREFIX) == PREFIX then
    return write_series(out, page, line)
  end
  -- Histograms follow all counters and gauges, and Envoy always has one.
  if not page.has_bytes and line:sub(-11) == " histogram\n" then
    page.has_bytes = true
    write_bytes(out, page.bytes, page.time)
  end
  if line:sub(1, #TYPE_PREFIX) ~= TYPE_PREFIX then
    out[#out + 1] = line
  elseif not line:find("_bytes_total", 1, true) then
    out[#out + 1] = "# TYPE " .. line:sub(14)
  end
end

local function percent_encode(byte)
  return ("%%%02X"):format(byte:byte())
end

function envoy_on_response(handle)
  handle:headers():remove("content-length")
  local page, incomplete = { bytes = {}, time = handle:timestamp() / 1000 }, ""
  for chunk in handle:bodyChunks() do
    -- Prometheus rejects a whole page that has invalid UTF-8.
    local text = incomplete .. chunk:getBytes(0, chunk:length()):gsub("[\128-\255]", percent_encode)
    local out, start = {}, 1
    local stop = text:find("\n", start, true)
    while stop do
      write_line(out, page, text:sub(start, stop))
      start = stop + 1
      stop = text:find("\n", start, true)
    end
    incomplete = text:sub(start)
    chunk:setBytes(table.concat(out))
  end
end
