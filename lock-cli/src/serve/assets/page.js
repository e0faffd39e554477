// Polls page.json and draws it. Text from the store only ever becomes text nodes and attribute values.

const REQUEST_TIMEOUT_MS = 10_000;
const FILTER_DELAY_MS = 150;
const BAR_LEVELS = 6;
// Each state has a symbol, so that colour is never the only difference.
const STATES = {
  succeeded: ["✓", "good"],
  running: ["▸", "active"],
  failed: ["✕", "bad"],
  abandoned: ["?", "bad"],
  missed: ["○", "warn"],
  blocked: ["■", "warn"],
  error: ["✕", "bad"],
  warning: ["▲", "warn"],
  info: ["·", "muted"],
};

const byId = (id) => document.getElementById(id);
const filter = byId("filter");
const expanded = new Set();
let latest = null; // The last response, with its filter and the time of its arrival.
let serverError = null;
let request = null;
let timer = null;

// Formatting

const count = (number) => number.toLocaleString("en");
const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);
const clock = new Intl.DateTimeFormat(undefined, {
  month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", hourCycle: "h23", timeZoneName: "short",
});
const time = (text) => clock.format(new Date(text));

function duration(ms) {
  if (ms === null) return "–";
  if (ms < 1000) return `${Math.round(ms)}ms`;
  const s = Math.floor(ms / 1000);
  const parts = [[Math.floor(s / 86400), "d"], [Math.floor(s / 3600) % 24, "h"], [Math.floor(s / 60) % 60, "m"], [s % 60, "s"]];
  const first = parts.findIndex(([amount]) => amount > 0);
  return parts.slice(first, first + 2).filter(([amount]) => amount > 0).map((part) => part.join("")).join(" ");
}

// On a store that records no time of a grant, the server counts from its first sight of the holder.
const atLeast = (ms) => `≥ ${ms < 1000 ? "0s" : duration(ms)}`;

// Control and direction characters could make one name look like another.
const visible = (text) =>
  text.replace(/[\p{Cc}\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu, (c) => `\\u{${c.codePointAt(0).toString(16)}}`);

// Drawing

/** Creates an element from "tag.class.class", optional attributes, and children. Falsy children are skipped. */
function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  if (classes.length) element.className = classes.join(" ");
  if (children[0]?.constructor === Object) {
    for (const [name, value] of Object.entries(children.shift())) element.setAttribute(name, value);
  }
  element.append(...children.flat().filter(Boolean).map((child) => (typeof child === "string" ? visible(child) : child)));
  return element;
}

/** Changes the children of `parent` in place, which preserves focus, text selection and scroll position. */
function patch(parent, children) {
  const keyOf = (node) => `${node.nodeName} ${node.dataset?.key ?? ""}`;
  const old = new Map();
  for (const node of parent.childNodes) {
    if (!old.has(keyOf(node))) old.set(keyOf(node), []);
    old.get(keyOf(node)).push(node);
  }
  const nodes = children.flat().filter(Boolean).map((child) => update(old.get(keyOf(child))?.shift(), child));
  for (const unused of [...old.values()].flat()) unused.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function update(node, wanted) {
  if (!node) return wanted;
  if (node.isEqualNode(wanted)) return node;
  if (node.nodeType === Node.TEXT_NODE) return Object.assign(node, { data: wanted.data });
  for (const name of node.getAttributeNames()) if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of wanted.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  patch(node, [...wanted.childNodes]);
  return node;
}

const setText = (id, text) => patch(byId(id), [document.createTextNode(visible(text))]);
const notice = (text) => text && h("p.notice", capitalize(text));
const heading = (title, note) => h("div.heading", h("h2", title), h("p.muted", note));
const styleOf = (state) => STATES[state] ?? STATES.info;
const shownOf = (shown, matching) =>
  shown < matching ? `Showing ${count(shown)} of ${count(matching)}; filter to see others` : "";

function badge(state, label = capitalize(state)) {
  const [symbol, tone] = styleOf(state);
  return h(`span.badge.${tone}`, h("span", { "aria-hidden": "true" }, symbol), label);
}

function disclosure(key, summary, content) {
  const isOpen = expanded.has(key);
  return h("details", { "data-key": key, ...(isOpen && { open: "" }) }, summary, isOpen && content());
}

// Sections

function summary(scan) {
  const tile = (label, value, note, tone = "plain") => h("div", h("dt", label), h(`dd.figure.${tone}`, value), h("dd.note", note));
  const { all_jobs: jobs, unhealthy_jobs: unhealthy, unread_queues: unread, longest_hold: longest } = scan;
  const queued = unread > 0 && scan.waiters === 0 ? "–" : count(scan.waiters) + (unread ? "+" : "");
  return [
    jobs === null
      ? tile("Late or failed jobs", "–", "not readable")
      : tile("Late or failed jobs", count(unhealthy), `of ${count(jobs)}`, unhealthy ? "bad" : "plain"),
    tile("Held locks", count(scan.held), "including semaphores"),
    tile("Waiters", queued, unread ? `queues not read: ${count(unread)}` : "behind held locks"),
    tile("Longest hold", longest ? (scan.has_estimated_ages ? atLeast : duration)(longest.ms) : "–", longest?.name ?? "leaders do not count"),
  ];
}

/** The recent runs, oldest first. A bar's height is its duration. */
function strip(job) {
  const runs = [...job.runs].reverse();
  // A run that no host attempted has no record.
  if (!job.ok && !runs.some((run) => run.period === job.period)) {
    runs.push({ period: job.period, outcome: job.state, duration_ms: null });
  }
  const longest = Math.max(1, ...runs.map((run) => run.duration_ms ?? 0));
  const marks = runs.map((run) => {
    const [symbol, tone] = styleOf(run.outcome);
    const level = Math.ceil(((run.duration_ms ?? 0) / longest) * BAR_LEVELS);
    const title = [run.period, run.outcome, run.duration_ms !== null && duration(run.duration_ms)].filter(Boolean).join(", ");
    return h(`span.run.${tone}`, { title }, h(`span.bar.level-${level}`), symbol);
  });
  const succeeded = runs.filter((run) => run.outcome === "succeeded").length;
  return h("span.strip", { role: "img", "aria-label": `${succeeded} of the last ${runs.length} runs succeeded` }, marks);
}

function runTable(job) {
  const row = (run) => h("tr", { "data-key": run.period },
    h("td", badge(run.outcome)),
    h("td", { title: `Period ${run.period}` }, time(run.started)),
    h("td.number", duration(run.duration_ms)),
    h("td", run.host),
    h("td", [run.reason, run.attempt > 1 && `attempt ${run.attempt}`].filter(Boolean).join(", ")));
  const head = h("tr", h("th", "Outcome"), h("th", "Started"), h("th.number", "Duration"), h("th", "Host"), h("th", "Reason"));
  return h("table.runs", h("thead", head), h("tbody", job.runs.map(row)));
}

function jobRow(job, now) {
  const cell = (name, label, value, note) => h(`span.${name}`, h("span.label", label), value, h("span.note", note));
  const last = job.last_run;
  const ago = `${duration(Math.max(1000, now - Date.parse(last.started)))} ago`;
  const took = last.duration_ms === null ? last.outcome : `took ${duration(last.duration_ms)}`;
  const next = job.next_run && `in ${duration(Math.max(1000, Date.parse(job.next_run) - now))}`;
  const row = h("summary.job",
    h("span.state", badge(job.state)),
    h("span.title", h("span.name", job.name), h("span.note", [job.schedule ?? "no schedule", job.time_zone].filter(Boolean).join(" · "))),
    strip(job),
    cell("last", "Last run ", ago, [took, last.reason].filter(Boolean).join(", ")),
    cell("next", "Next run ", next ?? "–", job.next_run && time(job.next_run)));
  return disclosure(JSON.stringify([job.name, job.schedule, job.time_zone]), row, () => runTable(job));
}

function jobs(scan, isFiltered) {
  const now = Date.parse(scan.time);
  const titles = ["State", "Name", "Recent runs", "Last run", "Next run"].map((title) => h("span", title));
  const isEmpty = scan.jobs.length === 0;
  return [
    heading("Jobs", shownOf(scan.jobs.length, scan.matching_jobs)),
    scan.job_notices.map(notice),
    !isEmpty && h("div.card", h("div.job.columns", { "aria-hidden": "true" }, titles), scan.jobs.map((job) => jobRow(job, now))),
    isEmpty && !scan.job_notices.length && h("p.card.empty", isFiltered ? "No job matches the filter." : "No job has run records."),
  ];
}

function role(claim) {
  if (claim.vacant) return "Vacant";
  if (claim.share === "permit") return `Permit (limit ${claim.slots})`;
  return { read: "Reader", write: "Writer" }[claim.share] ?? (claim.value === null ? "Holder" : "Leader");
}

function ageOf(holder) {
  if (holder.seen_for_ms !== null) return atLeast(holder.seen_for_ms);
  return duration(holder.vacant ? null : holder.held_for_ms);
}

function claimCells(claim, label, isWaiter) {
  const who = claim.host === null ? (claim.holder ?? "Unknown") : `${claim.host} pid ${claim.pid}`;
  const details = [claim.vacant && "former holder", claim.info, !isWaiter && claim.value].filter(Boolean).join(" · ");
  const number = (name, text) => h("td.number", { "data-label": text === "" ? "" : name }, text);
  return [
    h("td.role", label),
    h("td.who", { title: `ID ${claim.holder ?? "unknown"}` }, who, " ", h("span.muted", details)),
    number("Age", isWaiter ? duration(claim.waiting_for_ms) : ageOf(claim)),
    number("Time left", isWaiter ? "" : duration(claim.remaining_ms)),
    number("Token", isWaiter ? "" : (claim.token ?? "–")),
  ];
}

function lockRows(lock) {
  const remark = (text) => h("tr", h("td.muted.remark", { colspan: 5 }, text));
  const others = (all, shown, kind) => all > shown.length && remark(`${kind} not shown: ${count(all - shown.length)}`);
  const waiters = lock.waiters ?? [];
  const rows = [
    ...lock.holders.map((claim) => h("tr", claimCells(claim, role(claim), false))),
    others(lock.all_holders, lock.holders, "Holders"),
    ...waiters.map((claim, at) => h("tr.waiter", claimCells(claim, `↳ Waiter ${at + 1}`, true))),
    others(lock.all_waiters, waiters, "Waiters"),
  ].filter(Boolean);
  const unread = lock.waiters === null && h("span.note", "queue not read");
  rows[0].prepend(h("th", { scope: "rowgroup", rowspan: rows.length }, h("span.name", lock.name), unread));
  return h("tbody", { "data-key": JSON.stringify([lock.name, lock.holders[0].share === "permit"]) }, rows);
}

function locks(scan, isFiltered) {
  const head = h("tr", ["Name", "Role", "Process"].map((title) => h("th", title)),
    ["Age", "Time left", "Token"].map((title) => h("th.number", title)));
  return [
    heading("Locks", shownOf(scan.locks.length, scan.matching_locks)),
    notice(scan.queue_notice),
    scan.locks.length
      ? h("div.card", h("table.locks", h("thead", head), scan.locks.map(lockRows)))
      : h("p.card.empty", isFiltered ? "No held lock matches the filter." : "No lock is held."),
  ];
}

function store({ doctor, doctor_notice: problem }) {
  if (!doctor) return [heading("Store"), notice(problem)];
  const faults = (list) => list.map((fault) => fault.replace("fail-over", "failover").replace("-", " ")).join(", ") || "no fault";
  const fact = (label, value) => h("div", h("dt", label), h("dd", value));
  const finding = ({ severity, code, subject, text }) =>
    h("li", badge(severity), h("code", code), h("span", subject && `${subject}: `, text));
  const { records_survive: records, tokens_survive: tokens, waiting } = doctor.guarantees;
  const warnings = doctor.findings.filter(({ severity }) => severity !== "info");
  const passed = doctor.findings.filter(({ severity }) => severity === "info");
  return [
    heading("Store"),
    h("div.card",
      h("dl.facts",
        fact("Suitable for", doctor.for_correctness ? "correctness, with fencing tokens" : `efficiency only: ${doctor.shortfalls.join("; ")}`),
        fact("Locks survive", faults(records)),
        fact("Token order survives", tokens ? faults(tokens) : "no tokens"),
        fact("Waiters are", waiting)),
      warnings.length > 0 && h("ul.findings", warnings.map(finding)),
      disclosure("checks", h("summary.checks", `Checks without a warning: ${passed.length}`), () => h("ul.findings", passed.map(finding)))),
  ];
}

function drawScan() {
  const { scan } = latest;
  const focused = document.activeElement;
  setText("url", latest.store);
  // Without a scan, empty lists would claim that nothing is held.
  document.querySelector("main").hidden = !scan;
  if (!scan) return;
  patch(byId("summary"), summary(scan));
  patch(byId("jobs"), jobs(scan, latest.filter !== ""));
  patch(byId("locks"), locks(scan, latest.filter !== ""));
  patch(byId("store"), store(scan));
  // A row loses the focus when it moves.
  if (focused !== document.activeElement) focused?.focus({ preventScroll: true });
}

function drawFreshness() {
  if (!latest && !serverError) return;
  const age = latest?.scan ? latest.age_ms + Math.max(0, Date.now() - latest.arrived) : null;
  const isOverdue = age !== null && latest.age_ms > latest.interval_ms + 3 * latest.scan.duration_ms + 5000;
  const [title, reason] = serverError ? ["leasehold serve does not answer", serverError]
    : latest.error ? ["The store cannot be read", latest.error]
    : isOverdue ? ["The store is slow to answer", ""]
    : ["", ""];
  const ago = age === null ? null : duration(Math.max(1000, age));
  byId("outage").hidden = !title;
  document.body.classList.toggle("stale", Boolean(title));
  document.title = title ? `${title} · leasehold` : "leasehold";
  setText("outage-title", title);
  setText("outage-age", ago ? `The data below is ${ago} old, from ${time(latest.scan.time)}.` : "There is no data yet.");
  setText("outage-reason", reason);
  setText("freshness", `${title ? "Not live" : "Live"}${ago ? ` · read ${ago} ago` : ""}`);
}

// Updating

async function refresh() {
  clearTimeout(timer);
  request?.abort();
  const own = (request = new AbortController());
  const timeout = setTimeout(() => own.abort(), REQUEST_TIMEOUT_MS);
  const text = filter.value.trim();
  let data = null;
  let failure = null;
  try {
    // Unlike a relative URL, this has no credentials from the address bar, which fetch refuses.
    const url = new URL(`page.json?${new URLSearchParams({ filter: text })}`, location.origin + location.pathname);
    const response = await fetch(url, { signal: own.signal });
    if (!response.ok) throw new Error(`HTTP ${response.status}: ${(await response.text()).trim().slice(0, 200)}`);
    data = await response.json();
  } catch (error) {
    failure = own.signal.aborted ? "the request timed out" : error.message;
  }
  clearTimeout(timeout);
  if (own !== request) return;
  const hasChanged = data && (data.scan?.time !== latest?.scan?.time || text !== latest?.filter);
  if (data) latest = { ...data, filter: text, arrived: Date.now() };
  serverError = failure;
  if (!document.hidden) timer = setTimeout(refresh, Math.min(2000, Math.max(500, latest?.interval_ms ?? 2000)));
  if (hasChanged) drawScan();
  drawFreshness();
}

filter.addEventListener("input", () => {
  clearTimeout(timer);
  timer = setTimeout(refresh, FILTER_DELAY_MS);
});

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target === filter || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  filter.focus();
  filter.select();
});

// Enter and Space on a summary also arrive as clicks.
document.addEventListener("click", (event) => {
  const key = event.target.closest("summary")?.parentElement.dataset.key;
  if (key === undefined) return;
  event.preventDefault();
  if (!expanded.delete(key)) expanded.add(key);
  drawScan();
});

document.addEventListener("visibilitychange", () => document.hidden || refresh());
setInterval(drawFreshness, 1000);
refresh();
