// Runs the script in the first argument, then the events in the others, and prints the title after each.
const [script, ...events] = process.argv.slice(1);
const element = () => ({ firstElementChild: {}, lastElementChild: {}, dataset: { node: "n1" }, isEqualNode: () => true });
const listeners = {};
const timers = new Map();
let served = "healthy";
let lastTimer = 0;

const document = {
  title: served,
  hidden: false,
  body: {},
  getElementById: element,
  querySelector: element,
  addEventListener: (name, listener) => (listeners[name] = listener),
};
require("node:vm").runInNewContext(script, {
  document,
  location: {},
  AbortController,
  setInterval() {},
  setTimeout: (action) => (timers.set(++lastTimer, action), lastTimer),
  clearTimeout: (timer) => timers.delete(timer),
  fetch: async () => ({ ok: served !== null, text: async () => served ?? "no page" }),
  DOMParser: class {
    parseFromString(title) {
      return { title, querySelector: element };
    }
  },
});

async function runTimers() {
  const due = [...timers.values()];
  timers.clear();
  for (const action of due) await action();
}

(async () => {
  for (const event of events) {
    if (event === "hide") {
      document.hidden = true;
      await listeners.visibilitychange();
    } else if (event === "freeze") {
      listeners.freeze?.();
    } else {
      served = event === "fail" ? null : event.replace("serve ", "");
      await runTimers();
    }
    console.log(document.title);
  }
})();
