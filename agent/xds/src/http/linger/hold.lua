-- Holds back the end of a response while its request is incomplete. Envoy discards the upload meanwhile.
-- luacheck: globals envoy_on_request envoy_on_response

local TIMER = {
  [":method"] = "GET", [":path"] = "/", [":authority"] = "timer",
  ["x-envoy-retry-on"] = "connect-failure", ["x-envoy-max-retries"] = "100",
}

---@param handle table
---@return boolean?
local function is_uploading(handle)
  local state = handle:streamInfo():dynamicMetadata():get("isthmus.linger")
  return state and state.uploading
end

---@param handle table
function envoy_on_request(handle)
  if handle:streamInfo():protocol() == "HTTP/2" then return end
  handle:streamInfo():dynamicMetadata():set("isthmus.linger", "uploading", true)
  for _ in handle:bodyChunks() do end
  handle:streamInfo():dynamicMetadata():set("isthmus.linger", "uploading", false)
end

---@param handle table
function envoy_on_response(handle)
  if not is_uploading(handle) then return end
  local has_length, held_bytes = handle:headers():get("content-length"), 0
  for chunk in handle:bodyChunks() do held_bytes = chunk:length() end
  if not is_uploading(handle) then return end
  -- The delay is short if the client waits for what is held back. Otherwise, it ends when the client closes the connection.
  handle:httpCall("linger_timer", TIMER, nil, (has_length and held_bytes == 0) and 5000 or 100)
end
