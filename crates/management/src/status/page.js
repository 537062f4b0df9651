// Refreshes the page in place. If the node stops answering, the old content is marked as old.
"use strict";

const INTERVAL_MS = 2000;
const TIMEOUT_MS = 4000;
let updated = new Date();

function show(page) {
  document.title = page.title;
  for (const selector of ["header", "h1", "#details"]) {
    const [shown, fresh] = [document, page].map((root) => root.querySelector(selector));
    const focused = [...shown.querySelectorAll("a")].indexOf(document.activeElement);
    shown.className = fresh.className;
    update(shown, fresh);
    shown.querySelectorAll("a")[focused]?.focus({ preventScroll: true });
  }
}

// Leaves unchanged parts alone, so that a selected command stays selected.
function update(shown, fresh) {
  const parts = [...fresh.childNodes];
  if (parts.length !== shown.childNodes.length) return shown.replaceChildren(...parts);
  parts.forEach((part, index) => {
    if (!part.isEqualNode(shown.childNodes[index])) shown.childNodes[index].replaceWith(part);
  });
}

async function refresh() {
  const stale = document.getElementById("stale");
  try {
    const response = await fetch(location.pathname + location.search, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (!response.ok) throw new Error(response.statusText);
    const html = (await response.text()).replace(/<noscript>.*<\/noscript>/, "");
    show(new DOMParser().parseFromString(html, "text/html"));
    updated = new Date();
    stale.hidden = true;
  } catch {
    if (stale.hidden) {
      const time = updated.toISOString().slice(0, 19).replace("T", " ");
      stale.textContent = `This node does not answer. The state below is from ${time} UTC. Try another node.`;
      stale.hidden = false;
      document.title = "No answer · Quorate";
    }
  }
  setTimeout(refresh, INTERVAL_MS);
}

setTimeout(refresh, INTERVAL_MS);
