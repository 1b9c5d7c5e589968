-- Runs one HTTP probe as a kubelet does, and answers with its status only.
-- luacheck: read globals SCHEME PORT PATH HEADER SECRET, globals envoy_on_request

-- The path and query that `reference` means in a response for `base` (RFC 3986, section 5.2).
---@param base string
---@param reference string
---@return string
local function resolve(base, reference)
  local path, query = reference:match('^([^?#]*)([^#]*)')
  base = base:match('^[^?]*')
  if path == '' then
    path = base
  elseif path:sub(1, 1) ~= '/' then
    path = base:match('.*/') .. path
  end
  repeat
    local before = path
    path = path:gsub('/%./', '/'):gsub('^/%.%./', '/'):gsub('/[^/]*[^/.]/%.%./', '/', 1)
  until path == before
  return ((path .. query):gsub('[^!-~]', function(c) return ('%%%02X'):format(c:byte()) end))
end

function envoy_on_request(request)
  if request:headers():get(HEADER) ~= SECRET then return request:respond({ [':status'] = '403' }) end
  local listener = request:streamInfo():downstreamLocalAddress()
  local pod = listener:match('(.*):')
  local headers = {}
  for name, value in pairs(request:headers()) do headers[name] = value end
  headers[':method'], headers['content-length'], headers['transfer-encoding'] = 'GET', nil, nil
  headers['x-forwarded-proto'], headers['x-request-id'], headers[HEADER] = nil, nil, nil
  if headers[':authority'] == listener then headers[':authority'] = pod .. ':' .. PORT end
  local scheme, port, path = SCHEME, PORT, resolve('/', PATH)
  for _ = 1, 10 do
    headers[':path'], headers['x-envoy-original-dst-host'] = path, pod .. ':' .. port
    local response = request:httpCall('probe_' .. scheme, headers, nil, { timeout_ms = 0, send_xff = false })
    local status, location = response[':status'], response.location
    if not (location and status:match('30[12378]')) then
      return request:respond({ [':status'] = status })
    end
    local new_scheme, authority, rest = location:match('^(%a*):?//([^/?#]*)(.*)')
    if authority then
      -- A kubelet does not follow a redirect to another host, and counts it as a success.
      if authority:gsub(':%d*$', '') ~= pod then return request:respond({ [':status'] = '200' }) end
      if new_scheme ~= '' then scheme = new_scheme:lower() end
      port = authority:match(':(%d+)$') or (scheme == 'https' and 443 or 80)
      headers[':authority'], path, location = authority, '/', rest
    end
    path = resolve(path, location)
  end
  request:respond({ [':status'] = '508' })
end
