-- Waits for the whole of a small upload, so that Envoy writes it to the application at once.
-- luacheck: globals envoy_on_request

local MAX_BYTES = 65536

---@param handle table
function envoy_on_request(handle)
  local headers = handle:headers()
  local length = tonumber(headers:get("content-length") or "")
  local may_wait_for_server = headers:get("expect") or handle:streamInfo():protocol() == "HTTP/2"
  if length and length <= MAX_BYTES and not may_wait_for_server then handle:body() end
end
