-- Puts the metrics of the application before those of Envoy. The injector defines PATH, and TARGETS with their ports and paths.
-- luacheck: globals envoy_on_request envoy_on_response, read globals PATH TARGETS
function envoy_on_request(handle)
  if handle:headers():get(":path"):match("^[^?]*") ~= PATH then return end
  local access = handle:streamInfo():dynamicMetadata():get("envoy.filters.http.rbac")
  local is_allowed = access and access.shadow_engine_result == "allowed"
  local pages, states = {}, { "# TYPE isthmus_application_scrape_up gauge" }
  for index, target in ipairs(TARGETS) do
    local port, path = target[1], target[2]
    local request = { [":method"] = "GET", [":path"] = path, [":authority"] = "localhost:" .. port, accept = "text/plain;version=0.0.4" }
    -- A call during the response would make Envoy buffer its whole page.
    local headers, body = {}, nil
    if is_allowed then headers, body = handle:httpCall("application_metrics_" .. port, request, nil, 4000) end
    local is_up = headers[":status"] == "200" and not tostring(headers["content-type"]):find("html")
    pages[index] = is_up and body or ""
    states[index + 1] = ('isthmus_application_scrape_up{port="%d",path="%s"} %d'):format(port, path:match("^[%w/._-]*"), is_up and 1 or 0)
  end
  local page = table.concat(pages, "\n") .. "\n" .. table.concat(states, "\n") .. "\n"
  handle:streamInfo():dynamicMetadata():set("application", "page", (page:gsub("# EOF\n", "")))
end

function envoy_on_response(handle)
  local application = handle:streamInfo():dynamicMetadata():get("application")
  if not application then return end
  handle:headers():remove("content-length")
  local page = application.page
  for chunk in handle:bodyChunks() do
    if page then chunk:setBytes(page .. chunk:getBytes(0, chunk:length())) end
    page = nil
  end
end
