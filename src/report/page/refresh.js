// Keeps the page up to date without loading it again: only what has changed is replaced, so that focus, selection and scroll position stay.
"use strict";
const PERIOD = 2000, PERIOD_WHILE_HIDDEN = 15000, LIMIT = 6000; // milliseconds
const OLD = "Old data: ";
const warning = document.getElementById("warning");
let updated = Date.now(), failed = false, loading = false, timer = 0;

const time = (at) => new Date(at).toISOString().slice(11, 19) + " UTC";

// Replaces only the part that differs, such as an age, so that a command in the same sentence stays selected.
function patchText(old, text) {
  const shorter = Math.min(old.data.length, text.length);
  let start = 0, tail = 0;
  while (start < shorter && old.data[start] === text[start]) start++;
  while (start + tail < shorter && old.data.at(-1 - tail) === text.at(-1 - tail)) tail++;
  old.replaceData(start, old.data.length - start - tail, text.slice(start, text.length - tail));
}

function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeType === Node.TEXT_NODE && fresh.nodeType === Node.TEXT_NODE) return patchText(old, fresh.data);
  if (old.nodeName !== fresh.nodeName || old.nodeType !== Node.ELEMENT_NODE) {
    old.replaceWith(document.importNode(fresh, true));
    return;
  }
  for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  const [before, after] = [[...old.childNodes], [...fresh.childNodes]];
  after.forEach((node, at) => (at < before.length ? patch(before[at], node) : old.append(document.importNode(node, true))));
  before.slice(after.length).forEach((node) => node.remove());
}

async function load() {
  const abort = new AbortController();
  const limit = setTimeout(() => abort.abort(), LIMIT);
  try {
    const response = await fetch(location.href, { cache: "no-store", signal: abort.signal });
    const text = await response.text();
    if (!response.ok) throw new Error(text.trim());
    const fresh = new DOMParser().parseFromString(text, "text/html");
    if (!fresh.querySelector("main")) throw new Error("the response is not a page of kafka-node");
    return fresh;
  } finally {
    clearTimeout(limit);
  }
}

function markTitleOld() {
  if (!document.title.startsWith(OLD)) document.title = OLD + document.title;
}

// A hidden tab goes on, because its title is still visible.
async function refresh() {
  if (loading) return;
  clearTimeout(timer);
  loading = true;
  const main = document.querySelector("main");
  try {
    const fresh = await load();
    patch(main, fresh.querySelector("main"));
    document.title = fresh.title;
    updated = Date.now();
    failed = false;
  } catch (error) {
    const isSilent = error instanceof TypeError || error.name === "AbortError";
    const reason = isSilent ? "no response from " + main.dataset.node : main.dataset.node + ": " + error.message;
    const text = "Old data, from " + time(updated) + ": " + reason;
    // Only a change is written, because a screen reader reads each one aloud.
    if (warning.firstElementChild.textContent !== text) warning.firstElementChild.textContent = text;
    markTitleOld();
    failed = true;
  }
  warning.hidden = !failed;
  document.body.className = failed ? "old" : "";
  loading = false;
  timer = setTimeout(refresh, document.hidden ? PERIOD_WHILE_HIDDEN : PERIOD);
}

setInterval(() => {
  if (failed) warning.lastElementChild.textContent = " (" + Math.round((Date.now() - updated) / 1000) + " s ago)";
}, 1000);
document.addEventListener("visibilitychange", refresh);
// A browser may stop all timers of a hidden tab.
document.addEventListener("freeze", markTitleOld);
timer = setTimeout(refresh, PERIOD);
