-- Assigns users to revisions and counts them. users.py builds the settings of each route, and
-- docs/internals/statistics.md explains the counts. Only a hash of the user's key is kept.

local bit, ffi = require("bit"), require("ffi")

local NAMESPACE = "sluice.users"
local EDGES_MS = {--[[EDGES_MS]]}
local SLOT_MS = 5000 -- an active user counts once in this time
local CELLS = 2 ^ 20 -- one byte each; users whose hashes collide share their history
local SEEN, FAILED, REJECTED, LEVEL = 0x80, 0x40, 0x20, 0x1f -- LEVEL: edges exceeded so far
local IDLE_MS = 3600000 -- until the state of a rollout without requests is freed
local HEAVY_SHARE = 0.2
local MIN_DOMINANT_REQUESTS = 50
local MEMORY, SWEEP = 1000, 64 -- in requests
local MIN_FAILURES, MIN_FAILURE_RATE = 20, 0.02 -- until a heavy user is no longer sticky
local PROBE_REQUESTS, MAX_SUSPECTS = 5, 10000
local PENDING_MS, OVERDUE_MS = 500, 2000
local MIN_LOST, MAX_LOST_SHARE = 3, 0.01 -- of the candidate's requests
local MIN_MISSED, MAX_MISSED_SHARE = 10, 0.05 -- of the pinned requests
local GRPC_STATUS = {
  ["2"] = 500, ["3"] = 400, ["4"] = 504, ["12"] = 501, ["13"] = 500, ["14"] = 503, ["15"] = 500,
}

local states = {} -- by deployment; outlives a reload of the routes
local named_rollouts = {} -- outlives an idle state, so that counting resumes

-- FNV-1a, followed by the finalizer of SplitMix64. The result has 52 bits, so it fits a number.
local function hash(text)
  local value = 0xcbf29ce484222325ULL
  for at = 1, #text do value = bit.bxor(value, text:byte(at)) * 0x100000001b3ULL end
  value = bit.bxor(value, bit.rshift(value, 30)) * 0xbf58476d1ce4e5b9ULL
  value = bit.bxor(value, bit.rshift(value, 27)) * 0x94d049bb133111ebULL
  return tonumber(bit.rshift(bit.bxor(value, bit.rshift(value, 31)), 12))
end

local function count(handle, rollout, name, amount)
  handle:stats():counter("sluice_users.rollout=" .. rollout .. ".count=" .. name):add(amount or 1)
end

-- A flag is a pair of counters, so that every published value only grows.
local function set_flag(handle, state, name, is_set)
  if (state.flags[name] or false) == is_set then return end
  state.flags[name] = is_set
  count(handle, state.rollout, name .. (is_set and "_set" or "_cleared"))
end

-- State

local function find_state(plan)
  local state = states[plan.deployment]
  return state and state.rollout == plan.rollout and state.instance == plan.instance and state or nil
end

local function create_state(handle, plan)
  local now = tonumber(handle:timestampString())
  for deployment, state in pairs(states) do
    if deployment == plan.deployment or now - state.used_at > IDLE_MS then
      for name in pairs(state.flags) do set_flag(handle, state, name, false) end
      states[deployment] = nil
    end
  end
  states[plan.deployment] = {
    rollout = plan.rollout, used_at = now, cells = ffi.new("uint8_t[?]", CELLS),
    slot = 0, active = {}, active_before = {}, requests = 0, recent = {}, flags = {},
    suspects = {}, suspect_count = 0, instance = plan.instance, pending = {}, versions = {},
    lost = {bad = 0, total = 0}, missed = {bad = 0, total = 0},
  }
  named_rollouts[plan.rollout] = true
  return states[plan.deployment]
end

-- Each user's slots have their own phase, so the counts arrive evenly over time.
local function enter_slot(state, user)
  local current = math.floor(state.used_at / SLOT_MS)
  if current ~= state.slot then
    state.slot, state.active_before, state.active = current, state.active, {}
  end
  local slot = math.floor((state.used_at + user % SLOT_MS) / SLOT_MS)
  local last = state.active[user] or state.active_before[user]
  state.active[user] = slot
  return last ~= slot
end

-- Requests that cannot be counted for a revision, and pins that miss

local function add_to_share(share, bad, total)
  share.bad, share.total = math.max(share.bad + bad, 0), share.total + total
  if share.total > MEMORY then share.bad, share.total = share.bad / 2, share.total / 2 end
end

local function track_lost(handle, state, lost, on_candidate)
  add_to_share(state.lost, lost, on_candidate)
  local limit = math.max(MIN_LOST, MAX_LOST_SHARE * state.lost.total)
  set_flag(handle, state, "incomplete", state.lost.bad >= limit)
end

local function track_pin(handle, state, has_missed)
  add_to_share(state.missed, has_missed and 1 or 0, 1)
  local limit = math.max(MIN_MISSED, MAX_MISSED_SHARE * state.missed.total)
  set_flag(handle, state, "unpinned", state.missed.bad >= limit)
end

-- Envoy does not call the script when a client gives up, so a request is lost once it is overdue.
local function start_request(handle, state)
  local current = math.floor(tonumber(handle:timestampString()) / PENDING_MS)
  for started, amount in pairs(state.pending) do
    if (current - started) * PENDING_MS > OVERDUE_MS then
      state.pending[started] = nil
      track_lost(handle, state, amount, 0)
    end
  end
  state.pending[current] = (state.pending[current] or 0) + 1
  return current
end

local function end_request(handle, state, started, role)
  local pending, lost = state.pending[started], role and 0 or 1
  if pending then state.pending[started] = pending - 1 else lost = lost - 1 end
  track_lost(handle, state, lost, role == "candidate" and 1 or 0)
end

-- Heavy users: those with a large share of the requests since they entered `state.recent`

local function has_large_share(state, entry)
  return entry.requests >= HEAVY_SHARE * (state.requests - entry.since)
end

local function is_heavy(state, entry)
  return entry.requests >= 2 and has_large_share(state, entry)
end

local function is_dominant(state, entry)
  local needed = math.max(MIN_DOMINANT_REQUESTS, HEAVY_SHARE * math.min(state.requests, MEMORY))
  return entry.requests >= needed and is_heavy(state, entry)
end

local function fails_on_stable(state, entry)
  local stable = entry.stable
  return stable.errors >= 2 and stable.errors >= 0.01 * stable.total and is_heavy(state, entry)
end

-- Whether stable has had less than a tenth of the failures that the candidate's rate predicts.
local function fails_on_candidate_only(entry)
  local expected = entry.stable.total * entry.candidate.failures / math.max(entry.candidate.total, 1)
  return expected >= MIN_FAILURES and entry.stable.failures <= expected / 10
end

local function sweep(handle, state)
  local has_dominant, has_own_errors = false, false
  for user, entry in pairs(state.recent) do
    if has_large_share(state, entry) then
      has_dominant = has_dominant or is_dominant(state, entry)
      has_own_errors = has_own_errors or fails_on_stable(state, entry)
      local age = state.requests - entry.since
      if age > MEMORY then
        entry.requests, entry.since = entry.requests * MEMORY / age, state.requests - MEMORY
      end
    else
      -- It was only a burst, so its requests count after all.
      for name, amount in pairs(entry.was_dominant and {} or entry.held) do
        count(handle, state.rollout, name, amount)
      end
      state.recent[user] = nil
    end
  end
  set_flag(handle, state, "dominant", has_dominant)
  set_flag(handle, state, "own_errors", has_own_errors)
end

local function track_user(handle, state, user, role, status)
  local entry = state.recent[user] or {
    since = state.requests - 1, requests = 0, held = {},
    stable = {total = 0, failures = 0, errors = 0}, candidate = {total = 0, failures = 0, errors = 0},
  }
  state.recent[user], entry.requests = entry, entry.requests + 1
  if not has_large_share(state, entry) then entry.since, entry.requests = state.requests - 1, 1 end
  local arm = entry[role]
  arm.total = arm.total + 1
  if status >= 400 then arm.failures = arm.failures + 1 end
  if status >= 500 then arm.errors = arm.errors + 1 end
  if is_dominant(state, entry) then
    entry.was_dominant = true
    set_flag(handle, state, "dominant", true)
  end
  if fails_on_stable(state, entry) then set_flag(handle, state, "own_errors", true) end
  -- Only a comparison with stable can show whether the candidate or the user causes the failures.
  if role == "candidate" and arm.failures >= MIN_FAILURES and not entry.is_released then
    entry.is_released = arm.failures >= MIN_FAILURE_RATE * arm.total
    if not entry.is_released then arm.total, arm.failures = 0, 0 end
  end
  return entry
end

-- Absolute gates count requests, but hold back those of a user who may be dominant.
local function must_hold(state, entry)
  local is_suspect = is_heavy(state, entry) or entry.candidate.errors >= 2
  return is_suspect and not fails_on_candidate_only(entry)
end

-- A few users who fail every time are too few events for a proof. So after several failures in a
-- row on the candidate, a user's next requests go to stable, once. If they all succeed, each further
-- failure on the candidate is an event, until a request succeeds there.
-- The stages are "failing", "probing", "confirmed" and "done".

local function find_stage(state, user)
  local suspect = state.suspects[user]
  return suspect and suspect.stage
end

local function add_suspect(state, user)
  if state.suspect_count >= MAX_SUSPECTS then state.suspects, state.suspect_count = {}, 0 end
  state.suspect_count = state.suspect_count + 1
  state.suspects[user] = {stage = "failing", run = 0}
end

local function extend_run(suspect, next_stage)
  suspect.run = suspect.run + 1
  if suspect.run >= PROBE_REQUESTS then suspect.stage, suspect.run = next_stage, 0 end
end

local function track_failures(state, user, role, has_failed)
  if role == "candidate" and has_failed and not state.suspects[user] then add_suspect(state, user) end
  local suspect, stage = state.suspects[user], find_stage(state, user)
  if role == "stable" then
    if stage ~= "probing" then return end
    if has_failed then suspect.stage = "done" else extend_run(suspect, "confirmed") end
  elseif stage == "failing" and has_failed then
    extend_run(suspect, "probing")
  elseif stage == "failing" then
    state.suspects[user], state.suspect_count = nil, state.suspect_count - 1
  elseif stage == "confirmed" and not has_failed then
    suspect.stage = "done"
  end
end

-- Counts. `level` is the number of edges that the response time exceeds, or nil without a time.

local function count_request(add, status, level)
  add(status >= 500 and "requests_failed" or status >= 400 and "requests_rejected" or "requests_ok")
  if level then add("requests_level_" .. level) end
end

-- A user is at risk of each kind of bad request until the first one. Returns the new history.
local function count_user(add, history, is_new_slot, status, level)
  local function count_kind(kind, flag, is_bad)
    if bit.band(history, flag) ~= 0 then return end
    if is_new_slot or is_bad then add(kind .. "_total") end
    if is_bad then
      add(kind .. "_bad")
      history = bit.bor(history, flag)
    end
  end
  local is_rejected = status >= 400 and status < 500
  count_kind("rejections", REJECTED, is_rejected)
  if not is_rejected then count_kind("errors", FAILED, status >= 500) end
  if bit.band(history, SEEN) == 0 then add("new") end
  local before = bit.band(history, LEVEL)
  if level then
    if is_new_slot then add("level_" .. before) end
    for edge = before, level - 1 do add((is_new_slot and "slow_" or "slow_later_") .. edge) end
    history = history - before + math.max(before, level)
  end
  return bit.bor(history, SEEN)
end

-- The request

local function is_inference(headers)
  local path = (headers:get(":path") or ""):match("^[^?]*")
  return path:sub(-6) == "/infer" or path:sub(-11) == "/ModelInfer"
    or path:sub(-12) == "/invocations" or path:sub(-8) == ":predict"
end

local function assign(handle, plan, state, user)
  local entry, role = state.recent[user], nil
  if plan.is_split and not (entry and entry.is_released) then
    role = math.floor(user / CELLS) % 100 < plan.weight and "candidate" or "stable"
    if find_stage(state, user) == "probing" then role = "stable" end
    handle:headers():replace(plan.pin_header, plan.pins[role] .. (state.versions[role] or ""))
  else
    handle:headers():remove(plan.pin_header)
  end
  handle:clearRouteCache()
  return role
end

function envoy_on_request(handle)
  local headers, context = handle:headers(), handle:filterContext()
  local key = headers:getAtIndex("x-sluice-user", 0)
  local is_named = key ~= nil and key ~= ""
  local is_sticky = not is_named and headers:get(context:get("route_header")) ~= nil
  if not (is_named or is_sticky or named_rollouts[context:get("rollout")]) then return end
  if headers:get("x-sluice-fallback") then return end -- a tester; see preview.lua

  local plan, request = context:get("plan"), {is_counted = true}
  local state = find_state(plan)
  if is_named or named_rollouts[plan.rollout] then
    state = state or create_state(handle, plan)
  end
  if is_named then
    request.user = hash(plan.salt .. key)
    request.role = assign(handle, plan, state, request.user)
  end
  if not (is_inference(headers) or context:get("server")) then return end
  if is_sticky and plan.is_split then count(handle, plan.rollout, "sticky") end
  if not state then return end
  if plan.is_split then request.started = start_request(handle, state) end
  handle:streamInfo():dynamicMetadata():set(NAMESPACE, "request", request)
end

-- The response

-- A route that names neither revision is Seldon's default Model, which counts for neither.
local function find_role(plan, route, pinned_role)
  if not route then return pinned_role end
  local revision = route:match(":([%w-]+)_%d+:") or route
  return revision == plan.candidate and "candidate" or revision == plan.stable and "stable" or nil
end

local function find_status(handle)
  local headers = handle:headers()
  local status, code = tonumber(headers:get(":status")), headers:get("grpc-status")
  if not code and (headers:get("content-type") or ""):find("^application/grpc") then
    local trailers = handle:trailers()
    code = trailers and trailers:get("grpc-status")
  end
  return GRPC_STATUS[code] or status
end

local function find_level(status, milliseconds)
  if status == 504 then return #EDGES_MS end
  if not milliseconds then return nil end
  local level = 0
  -- The header is rounded down, so a time at an edge was above it.
  while level < #EDGES_MS and milliseconds >= EDGES_MS[level + 1] do level = level + 1 end
  return level
end

function envoy_on_response(handle)
  local metadata = handle:streamInfo():dynamicMetadata():get(NAMESPACE)
  if not metadata then return end
  local context, request = handle:filterContext(), metadata.request
  local plan, user = context:get("plan"), request.user
  local route = handle:headers():get(context:get("route_header"))
  local role = find_role(plan, route, request.role)
  local milliseconds = tonumber(handle:headers():get("x-envoy-upstream-service-time") or "")
  local status = find_status(handle)
  local state = find_state(plan)
  if not state then return end
  count(handle, plan.rollout, user and "named" or "unnamed")
  if request.started then end_request(handle, state, request.started, role) end
  if request.role then track_pin(handle, state, role ~= request.role) end
  if not role then return end
  if route then state.versions[role] = route:match(":([%w-]+_%d+:)") end

  state.used_at, state.requests = tonumber(handle:timestampString()), state.requests + 1
  local entry = user and track_user(handle, state, user, role, status)
  if plan.is_split then
    local level = find_level(status, milliseconds)
    local function add(name) count(handle, plan.rollout, role .. "_" .. name) end
    local function hold(name)
      entry.held[role .. "_" .. name] = (entry.held[role .. "_" .. name] or 0) + 1
    end
    count_request(entry and must_hold(state, entry) and hold or add, status, level)
    if request.role then track_failures(state, user, role, status >= 400) end
    local is_confirmed = user and role == "candidate" and find_stage(state, user) == "confirmed"
    if request.role and not is_confirmed then
      local cell = user % CELLS
      state.cells[cell] = count_user(add, state.cells[cell], enter_slot(state, user), status, level)
    else
      count_user(add, 0, true, status, level)
    end
  else
    count(handle, plan.rollout, "unsplit")
  end
  if state.requests % SWEEP == 0 then sweep(handle, state) end
end
