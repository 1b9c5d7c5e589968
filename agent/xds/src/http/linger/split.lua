-- Gives an early response without a body an empty one, so that hold.lua need not hold back its headers.
-- luacheck: globals envoy_on_response

---@param handle table
function envoy_on_response(handle)
  local state = handle:streamInfo():dynamicMetadata():get("isthmus.linger")
  if state and state.uploading and handle:headers():get("content-length") == "0" then handle:body(true) end
end
