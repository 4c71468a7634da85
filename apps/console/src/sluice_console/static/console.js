// Refreshes the page in place, shows the age of stale data, and copies commands.
"use strict";

const TIMEOUT_MS = 20_000;
const GRACE_MS = 4_000; // how late a refresh can be before the data counts as stale
const FIELDS = new Set(["INPUT", "TEXTAREA", "SELECT"]);

const main = document.querySelector("main");
const banner = document.getElementById("stale");
const toggle = document.getElementById("live");
let interval = 1000 * Number(main.dataset.refresh);
const state = { tag: "", loadedAt: Date.now(), askedAt: Date.now(), busy: false, paused: false, cause: "" };

const keyOf = (node) => node.getAttribute?.("id");

function patch(current, next) {
  if (current.nodeType !== Node.ELEMENT_NODE) {
    if (current.nodeValue !== next.nodeValue) current.nodeValue = next.nodeValue;
  } else if (FIELDS.has(current.nodeName)) {
    // Hidden fields are kept too, so a form stays bound to the revision that the user saw.
    current.disabled = next.disabled;
  } else if (!current.isEqualNode(next)) {
    for (const name of new Set([...current.getAttributeNames(), ...next.getAttributeNames()])) {
      const value = next.getAttribute(name);
      if (name === "open" || value === current.getAttribute(name)) continue;
      if (value === null) current.removeAttribute(name);
      else current.setAttribute(name, value);
    }
    patchChildren(current, next);
  }
}

function patchChildren(parent, next) {
  const wanted = [...next.childNodes];
  const keys = new Set(wanted.map(keyOf));
  const keyed = new Map();
  for (const child of [...parent.children].filter(keyOf)) {
    if (keys.has(keyOf(child))) keyed.set(keyOf(child), child);
    else child.remove();
  }
  let cursor = parent.firstChild;
  const dropCursor = () => {
    const old = cursor;
    cursor = old.nextSibling;
    old.remove();
  };
  for (const node of wanted) {
    const match = keyOf(node) ? keyed.get(keyOf(node)) : cursor && !keyOf(cursor) && cursor;
    keyed.delete(keyOf(node));
    if (match?.nodeName !== node.nodeName || match.name !== node.name) {
      parent.insertBefore(node, cursor);
      continue;
    }
    while (cursor !== match && !keyOf(cursor)) dropCursor();
    if (cursor === match) cursor = cursor.nextSibling;
    else parent.insertBefore(match, cursor);
    patch(match, node);
  }
  while (cursor) dropCursor();
}

function show(page) {
  const focused = document.activeElement;
  document.title = page.title;
  patchChildren(main, page.querySelector("main"));
  if (focused !== document.activeElement) {
    (focused.isConnected ? focused : document.getElementById(keyOf(focused)))?.focus({ preventScroll: true });
  }
}

// Returns why the page could not be refreshed, or an empty string.
async function load() {
  const response = await fetch(location.href, {
    headers: { "Sluice-Refresh": "1", ...(state.tag && { "If-None-Match": state.tag }) },
    redirect: "manual",
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.status === 304) return "";
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const next = page.querySelector("main[data-refresh]");
  const error = next?.matches("[data-problem]") && page.getElementById("cause").textContent;
  if (response.status === 401 || response.type === "opaqueredirect") {
    return `Your session has expired. ${error || "Reload the page to log in again."}`;
  }
  if (!next) return `The server responded with status ${response.status}.`;
  if (error && response.status >= 500) return error;
  if (!error && "problem" in main.dataset) location.reload();
  else show(page);
  if (!error) interval = 1000 * Number(next.dataset.refresh);
  state.tag = response.headers.get("ETag");
  return "";
}

async function refresh() {
  const askedAt = Date.now();
  Object.assign(state, { busy: true, askedAt });
  state.cause = await load().catch(({ name }) =>
    name === "TimeoutError" ? "The request timed out. Retrying." : "The console is unreachable.");
  if (!state.cause) state.loadedAt = askedAt;
  state.busy = false;
  showAge();
}

function showAge() {
  const isLate = state.busy && Date.now() - state.askedAt > GRACE_MS;
  const isOld = interval && Date.now() - state.loadedAt > interval + TIMEOUT_MS;
  const cause = state.paused ? "Updates are paused." : state.cause || (isLate || isOld ? "Waiting for a response." : "");
  banner.hidden = !cause || "problem" in main.dataset;
  document.body.classList.toggle("is-stale", !banner.hidden && !state.paused);
  const seconds = Math.round((Date.now() - state.loadedAt) / 1000);
  const age = seconds < 120 ? `${seconds} second${seconds === 1 ? "" : "s"}` : `${Math.floor(seconds / 60)} minutes`;
  banner.querySelector(".title").textContent = `This data is ${age} old.`;
  const reason = banner.querySelector("[role=status]");
  if (reason.textContent !== cause) reason.textContent = cause;
}

function tick() {
  if (document.hidden) return;
  toggle.hidden = !interval && !state.paused;
  if (interval && !state.busy && !state.paused && Date.now() - state.askedAt >= interval) refresh();
  showAge();
}

document.documentElement.classList.add("scripted");
// The Back button must return to this item, although its address may mean "the next one".
const address = main.querySelector("[data-address]")?.dataset.address;
if (address) history.replaceState(null, "", address);
if (interval) {
  setInterval(tick, 200);
  toggle.hidden = false;
  toggle.addEventListener("click", () => {
    state.paused = !state.paused;
    toggle.textContent = state.paused ? "Auto-refresh: off" : "Auto-refresh: on";
  });
}

document.addEventListener("click", async ({ target }) => {
  if (!target.matches("[data-copy]")) return;
  getSelection().selectAllChildren(target.previousElementSibling);
  await navigator.clipboard?.writeText(target.previousElementSibling.textContent).catch(() => {});
});

// The server also ignores a repeated form, so this only saves the second request.
let submittedAt = 0;
document.addEventListener("submit", (event) => {
  if (event.target.method !== "post") return;
  if (Date.now() - submittedAt < 2000) event.preventDefault();
  else submittedAt = Date.now();
});

// Single keys act only while the focus is in their section, as WCAG 2.1.4 requires.
document.addEventListener("keydown", (event) => {
  if (event.target.matches("input:not(:placeholder-shown)") || event.repeat || event.ctrlKey || event.altKey || event.metaKey) return;
  const controls = event.target.closest("[data-shortcuts]")?.querySelectorAll("[data-key]") ?? [];
  [...controls].find((one) => one.dataset.key === event.key)?.click();
});
