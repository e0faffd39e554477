// Polls page.json and draws it. Text from the store only ever becomes text nodes and attribute values.

const REQUEST_TIMEOUT_MS = 10_000;
const FILTER_DELAY_MS = 150;
// A filter that takes longer than this gets a note.
const FILTER_PATIENCE_MS = 1000;
const MAX_CLICK_MOVE_PX = 3;
const BAR_LEVELS = 6;
// Longer lists are folded, so that every section stays within reach.
const UNFOLDED_JOBS = 6;
const UNFOLDED_LOCKS = 10;
const UNFOLDED_ABANDONED = 5;
// Each state has a symbol, so that colour is never the only difference.
const STATES = {
  succeeded: ["✓", "good"],
  running: ["▸", "active"],
  failed: ["✕", "bad"],
  abandoned: ["?", "bad"],
  missed: ["○", "warn"],
  blocked: ["■", "warn"],
  missing: ["!", "bad"],
  future: ["»", "warn"],
  contested: ["≠", "warn"],
  new: ["+", "muted"],
  paused: ["‖", "active"],
  skipped: ["–", "muted"],
  error: ["✕", "bad"],
  warning: ["▲", "warn"],
  info: ["·", "muted"],
};

const byId = (id) => document.getElementById(id);
const filter = byId("filter");
const expanded = new Set();
let latest = null; // The last response.
let shown = null; // The last scan, with its filter and the time at which it was read.
let failure = null; // Why the last request got no data: the title and the reason of the banner.
let pressed = { x: 0, y: 0 }; // Where the mouse button last went down.
let filterChanged = 0;
let request = null;
let timer = null;
let filterTimer = null;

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

const escaped = (text) => [...text].map((c) => `\\u{${c.codePointAt(0).toString(16)}}`).join("");
// Control and direction characters could make one name look like another.
const visible = (text) => text.replace(/[\p{Cc}\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu, escaped);
// So could a space at either end, an unusual space, or an invisible character. Some scripts need the two joiners.
const distinct = (name) => name.replace(/^ +| +$|[^\S ]|(?![\u200c\u200d])\p{Cf}/gu, escaped);
const more = (items, noun) => `${count(items.length)} more ${noun}${items.length === 1 ? "" : "s"}`;

// Drawing

/** Creates an element from "tag.class.class", optional attributes, and children. Falsy children are skipped. */
function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  if (classes.length) element.className = classes.join(" ");
  if (children[0]?.constructor === Object) {
    for (const [name, value] of Object.entries(children.shift())) element.setAttribute(name, value);
  }
  element.append(...children.flat(Infinity).filter(Boolean).map((child) => (typeof child === "string" ? visible(child) : child)));
  return element;
}

const nameOf = (name) => h("bdi.name", distinct(name));
const command = (line) => h("code.command", line);

/** Joins the fields that are present. Each is isolated, or right-to-left text would swap places with its neighbours. */
const fields = (texts, separator) => texts.filter(Boolean).map((text, at) => [at > 0 && separator, h("bdi", text)]);

/** The node in which selected text begins, if there is any. */
function selectedNode() {
  const selection = getSelection();
  return selection.type === "Range" ? selection.anchorNode : null;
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
  // Moving a node ends its selection and its focus, so the others move around it.
  const containing = (inner) => nodes.find((node) => node.contains(inner));
  const pinned = containing(selectedNode()) ?? containing(document.activeElement);
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next || node === pinned) next = node.nextSibling;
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
const heading = (title, note) => h("div.heading", h("h2", title), h("p.muted", note));
const styleOf = (state) => STATES[state] ?? STATES.info;
const shownOf = (listed, matching) =>
  listed < matching ? `Showing ${count(listed)} of ${count(matching)}; filter to see others` : "";

function badge(state, label = capitalize(state)) {
  const [symbol, tone] = styleOf(state);
  return h(`span.badge.${tone}`, h("span", { "aria-hidden": "true" }, symbol), label);
}

function disclosure(key, summary, content) {
  const isOpen = expanded.has(key);
  return h("details", { "data-key": key, ...(isOpen && { open: "" }) }, summary, isOpen && content());
}

/** The keyed elements around a node, the innermost first. */
function keyedAround(node) {
  const element = (node instanceof Element ? node : node?.parentElement)?.closest("[data-key]");
  return element ? [element, ...keyedAround(element.parentElement)] : [];
}

/**
 * The first `limit` items as rows, and the others behind a disclosure. A row that is open, or has the focus or the
 * selection, stays on its side of the fold. Otherwise it would vanish, or be drawn anew, while somebody uses it.
 */
function folded(section, items, { limit, keyOf, label, rows }) {
  const key = `more ${section}`;
  const root = byId(section);
  const used = [...keyedAround(selectedNode()), ...keyedAround(document.activeElement), ...root.querySelectorAll("[open]")];
  const isInFold = (row) => keyedAround(row).some(({ dataset }) => dataset.key === key);
  const kept = new Map(used.filter((row) => root.contains(row)).map((row) => [row.dataset.key, isInFold(row)]));
  const isFolded = (item, at) => {
    const wasFolded = kept.get(keyOf(item));
    // The rows of a closed fold are not drawn, and so not in use.
    if (wasFolded === false || (wasFolded && expanded.has(key))) return wasFolded;
    // Folding a single row would save no space.
    return at >= limit && items.length > limit + 1;
  };
  const rest = items.filter(isFolded);
  const first = items.filter((item) => !rest.includes(item));
  return [rows(first), rest.length > 0 && disclosure(key, h("summary.more", label(rest)), () => rows(rest))].flat();
}

// Sections

function summary(scan) {
  const tile = (label, value, note, tone = "plain") => h("div", h("dt", label), h(`dd.figure.${tone}`, value), h("dd.note", note));
  const { unhealthy_jobs: unhealthy, unread_queues: unread, longest_hold: longest } = scan;
  // A count of what could be read is only a lower bound, and zero would claim that all is well.
  const partial = (number) => (number === 0 ? "?" : `${count(number)}+`);
  const longestName = longest?.others ? `${count(longest.others + 1)} locks, first seen together` : longest && h("bdi", distinct(longest.name));
  return [
    scan.are_all_jobs_read
      ? tile("Unhealthy jobs", count(unhealthy), `of ${count(scan.all_jobs)}`, unhealthy ? "bad" : "plain")
      : tile("Unhealthy jobs", partial(unhealthy), "some were not read", "bad"),
    tile("Held locks", count(scan.held), "including semaphores"),
    unread
      ? tile("Waiters", partial(scan.waiters), `${count(unread)} queues not read`)
      : tile("Waiters", count(scan.waiters), "behind held locks"),
    tile("Longest hold", longest ? (scan.has_estimated_ages ? atLeast : duration)(longest.ms) : "–", longestName ?? "leaders do not count"),
  ];
}

const finding = ({ severity, code, subject, text }) =>
  h("li", badge(severity), h("code", code), h("span", subject && `${subject}: `, text));

/** What stops all work, and what could not be read. No filter hides these. */
function errors(scan) {
  const unreadable = scan.read_errors.map((text) => ({ severity: "error", code: "not read", text }));
  const all = [...(scan.doctor?.findings ?? []).filter(({ severity }) => severity === "error"), ...unreadable];
  return [all.length > 0 && h("ul.card.findings", all.map(finding))];
}

/** An abandoned run counts as failed, but keeps its own symbol. */
const markOf = (due) => (due.run?.outcome === "abandoned" ? "abandoned" : due.state);

/** A mark for each recent planned time, oldest first. A bar's height is the duration of its run. */
function strip(job) {
  const dueRuns = [...job.due_runs].reverse();
  const longest = Math.max(1, ...dueRuns.map((due) => due.run?.duration_ms ?? 0));
  const marks = dueRuns.map((due) => {
    const [symbol, tone] = styleOf(markOf(due));
    const took = due.run?.duration_ms ?? 0;
    const title = [due.period, markOf(due), took > 0 && duration(took)].filter(Boolean).join(", ");
    return h(`span.run.${tone}`, { title }, h(`span.bar.level-${Math.ceil((took / longest) * BAR_LEVELS)}`), symbol);
  });
  const succeeded = dueRuns.filter((due) => due.state === "succeeded").length;
  return h("span.strip", { role: "img", "aria-label": `${succeeded} of the last ${dueRuns.length} due runs succeeded` }, marks);
}

function runTable(job) {
  const row = ({ run, ...due }) => {
    const wasStarted = run && !["missed", "skipped"].includes(run.outcome);
    const notes = [due.state === "failed" && run?.outcome === "running" && "running again", run?.reason, run?.attempt > 1 && `attempt ${run.attempt}`];
    return h("tr", { "data-key": due.period },
      h("td", badge(markOf({ run, ...due }))),
      h("td", h("bdi", distinct(due.period))),
      h("td", wasStarted && time(run.started)),
      h("td.number", wasStarted && duration(run.duration_ms)),
      h("td", run?.host),
      h("td", fields(notes, ", ")));
  };
  const head = h("tr", h("th", "Outcome"), h("th", "Period"), h("th", "Started"), h("th.number", "Duration"), h("th", "Host"), h("th", "Reason"));
  return h("table.runs", h("thead", head), h("tbody", job.due_runs.map(row)));
}

const jobKey = (job) => JSON.stringify([job.name, job.schedule, job.time_zone]);
const problem = (parts) => h("p.problem", parts.map(({ text, code }) => (code ? command(code) : text)));

function jobRow(job, now) {
  const cell = (name, label, value, note) => h(`span.${name}`, h("span.label", label), value, h("span.note", note));
  const relative = (text) => {
    const ms = Date.parse(text) - now;
    // A time from this second may be rounded to either side of the scan.
    return ms > 1000 ? `in ${duration(ms)}` : `${duration(Math.max(1000, -ms))} ago`;
  };
  // A schedule that has never run has a stand-in without a host.
  const last = job.last_run?.host ? job.last_run : null;
  const took = last && (last.duration_ms === null || last.attempt === 0 ? last.outcome : `took ${duration(last.duration_ms)}`);
  const next = job.next_run && `in ${duration(Math.max(1000, Date.parse(job.next_run) - now))}`;
  const streak = !job.ok && job.problems_since_success > 1 && `${job.problems_since_success} runs in a row failed or were missed`;
  const row = h("summary.job",
    h("span.state", badge(job.state)),
    h("span.title", nameOf(job.name), h("span.note", fields([job.schedule ?? "no schedule", job.time_zone], " · ")), h("span.note", streak)),
    strip(job),
    cell("last", "Last run ", last ? relative(last.started) : "–", fields([took, last?.reason], ", ")),
    job.paused_until
      ? cell("next", "Next run ", h("span.active", "paused until"), time(job.paused_until))
      : cell("next", "Next run ", next ?? "–", job.next_run && time(job.next_run)));
  const content = () => [...job.problems.map(problem), runTable(job)];
  return disclosure(jobKey(job), row, content);
}

function missingJobRow(name) {
  return h("div.job.missing", { "data-key": name },
    h("span.state", badge("missing")),
    h("span.title", nameOf(name), h("span.note", "named by --expect-job")),
    h("span.explanation", "No run records: it is undeclared or retired, or the store has lost them."));
}

function jobs(scan, isFiltered) {
  const now = Date.parse(scan.time);
  const title = heading("Jobs", shownOf(scan.jobs.length, scan.matching_jobs));
  if (scan.jobs.length === 0 && scan.missing_jobs.length === 0) {
    const none = isFiltered ? "No job matches the filter." : "No job has run records.";
    return [title, h("p.card.empty", scan.are_all_jobs_read ? none : "The jobs could not be read completely.")];
  }
  const titles = ["State", "Name", "Recent planned times", "Last run", "Next run"].map((text) => h("span", text));
  // These come first, and are not folded.
  const notable = scan.jobs.filter((job) => !job.ok || job.paused_until).length;
  const limit = Math.max(notable, UNFOLDED_JOBS - scan.missing_jobs.length);
  const rows = (list) => list.map((job) => jobRow(job, now));
  const label = (rest) => more(rest, "job") + (rest.every((job) => job.ok) ? ", all healthy" : "");
  return [
    title,
    h("div.card",
      h("div.job.columns", { "aria-hidden": "true" }, titles),
      scan.missing_jobs.map(missingJobRow),
      folded("jobs", scan.jobs, { limit, keyOf: jobKey, label, rows })),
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

function whoCell(claim, details) {
  // Another program's lock has no process ID, and often no host.
  const known = fields([claim.host, claim.pid && `pid ${claim.pid}`], " ");
  const process = h("span", known.length > 0 ? known : "Unknown process");
  // `break --holder` takes this ID.
  const id = claim.holder && h("span.note", "ID ", h("span.id", claim.holder));
  return h("td.who", process, " ", h("span.muted", fields(details, " · ")), id);
}

function claimCells(claim, label, isWaiter) {
  const details = [claim.vacant && "former holder", claim.info, !isWaiter && claim.value];
  const wanted = isWaiter && { read: "to read", write: "to write", permit: "for a permit" }[claim.share];
  const number = (name, text) => h("td.number", { "data-label": text === "" ? "" : name }, text);
  return [
    h("td.role", label, wanted && h("span.note", wanted)),
    whoCell(claim, details),
    number("Age", isWaiter ? duration(claim.waiting_for_ms) : ageOf(claim)),
    number("Time left", isWaiter ? "" : duration(claim.remaining_ms)),
    number("Token", isWaiter ? "" : (claim.token ?? "–")),
  ];
}

const lockKey = (lock) => JSON.stringify([lock.name, lock.holders[0].share === "permit"]);

function lockRows(lock) {
  const others = (all, listed, kind) => all > listed.length && h("tr", { "data-key": kind },
    h("td.muted.remark", { colspan: 5 }, `${kind} not shown: ${count(all - listed.length)}; see `, command(lock.status_command)));
  // A waiter keeps its row when it moves up, and when it becomes the holder.
  const row = (selector, claim, cells) => h(selector, { "data-key": claim.holder ?? "" }, cells);
  const waiters = lock.waiters ?? [];
  const rows = [
    ...lock.holders.map((claim) => row("tr", claim, claimCells(claim, role(claim), false))),
    others(lock.all_holders, lock.holders, "Holders"),
    ...waiters.map((claim, at) => row("tr.waiter", claim, claimCells(claim, `↳ Waiter ${at + 1}`, true))),
    others(lock.all_waiters, waiters, "Waiters"),
  ].filter(Boolean);
  const unread = lock.waiters === null && h("span.note", "queue not read");
  // The name has a separate row, so that it outlasts the first holder.
  const name = h("tr", { "data-key": "name" }, h("th", { scope: "rowgroup", rowspan: rows.length + 1 }, nameOf(lock.name), unread));
  return h("tbody", { "data-key": lockKey(lock) }, name, rows);
}

function locks(scan, isFiltered) {
  const title = heading("Locks", shownOf(scan.locks.length, scan.matching_locks));
  if (scan.locks.length === 0) {
    return [title, h("p.card.empty", isFiltered ? "No held lock matches the filter." : "No lock is held.")];
  }
  const table = (list) => {
    const head = h("tr", ["Name", "Role", "Process"].map((text) => h("th", text)),
      ["Age", "Time left", "Token"].map((text) => h("th.number", text)));
    return h("table.locks", h("thead", head), list.map(lockRows));
  };
  const label = (rest) => `${more(rest, "lock")}; contended locks and long holds come first`;
  return [title, h("div.card", folded("locks", scan.locks, { limit: UNFOLDED_LOCKS, keyOf: lockKey, label, rows: table }))];
}

function abandoned(scan) {
  if (scan.abandoned.length === 0) return [];
  const row = (mark) => h("tbody", { "data-key": mark.name },
    h("tr", h("th", { scope: "row" }, nameOf(mark.name)), h("td.role", badge("abandoned")), whoCell(mark, [mark.info])));
  const table = (list) => h("table.locks", list.map(row));
  const note = shownOf(scan.abandoned.length, scan.matching_abandoned) || "Their last holder did not finish its work";
  const fold = { limit: UNFOLDED_ABANDONED, keyOf: (mark) => mark.name, label: (rest) => more(rest, "lock"), rows: table };
  return [
    heading("Abandoned locks", note),
    h("div.card", folded("abandoned", scan.abandoned, fold)),
  ];
}

function store({ doctor }) {
  if (!doctor) return [heading("Store"), h("p.card.empty", "The store could not be diagnosed.")];
  const faults = (list) => list.map((fault) => fault.replace("fail-over", "failover").replace("-", " ")).join(", ") || "no fault";
  const fact = (label, value) => h("div", h("dt", label), h("dd", value));
  const { records_survive: records, tokens_survive: tokens, waiting } = doctor.guarantees;
  const warnings = doctor.findings.filter(({ severity }) => severity === "warning");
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
      disclosure("checks", h("summary.more", `Checks without a warning: ${passed.length}`), () => h("ul.findings", passed.map(finding)))),
  ];
}

function drawScan() {
  const scan = shown?.scan;
  const focused = document.activeElement;
  // Without a scan, empty lists would claim that nothing is held.
  document.querySelector("main").hidden = !scan;
  if (!scan) return;
  patch(byId("errors"), errors(scan));
  patch(byId("summary"), summary(scan));
  patch(byId("jobs"), jobs(scan, shown.filter !== ""));
  patch(byId("abandoned"), abandoned(scan));
  patch(byId("locks"), locks(scan, shown.filter !== ""));
  patch(byId("store"), store(scan));
  // A row loses the focus if it has to move around a selection.
  if (focused !== document.activeElement) focused?.focus({ preventScroll: true });
}

function drawFreshness() {
  if (!latest && !failure) return;
  const age = shown ? Math.max(0, Date.now() - shown.readAt) : null;
  const isOverdue = latest?.scan && latest.age_ms > latest.interval_ms + 3 * latest.scan.duration_ms + 5000;
  const [title, reason] = failure ? failure
    : latest.error ? ["The store cannot be read", latest.error]
    : isOverdue ? ["The store is slow to answer", ""]
    : ["", ""];
  const ago = age === null ? null : duration(Math.max(1000, age));
  byId("outage").hidden = !title;
  document.body.classList.toggle("stale", Boolean(title));
  document.title = title ? `${title} · leasehold` : "leasehold";
  setText("outage-title", title);
  setText("outage-age", ago ? `The data below is ${ago} old, from ${time(shown.scan.time)}.` : "There is no data yet.");
  setText("outage-reason", reason);
  setText("freshness", `${title ? "Not live" : "Live"}${ago ? ` · read ${ago} ago` : ""}`);
  drawFilterNote(Boolean(title));
}

/** The server applies the filter, so without a new scan the rows are still those of an earlier one. */
function drawFilterNote(isOutage) {
  const isLate = isOutage || Date.now() - filterChanged > FILTER_PATIENCE_MS;
  const isUnapplied = shown !== null && shown.filter !== filter.value.trim() && isLate;
  byId("filter-note").hidden = !isUnapplied;
  if (!isUnapplied) return;
  const rows = shown.filter === "" ? "are not filtered" : `match “${shown.filter}”`;
  setText("filter-note", `The filter cannot be applied now. The rows below ${rows}.`);
}

// Updating

const NO_ANSWER = "leasehold serve does not answer";

/** The title and the reason for a response without data. */
async function describeRefusal(response) {
  if (response.status === 401) return ["The token is no longer accepted", "Reload the page to enter the current one."];
  if (response.headers.has("x-token-file")) return ["leasehold serve has no token", "Write a valid token to its --token-file."];
  // The server has no other error in this range for the page, so it comes from a proxy that cannot reach it.
  const title = response.status >= 500 ? NO_ANSWER : "The page's request is refused";
  const status = `HTTP ${response.status} ${response.statusText}`.trim();
  // The server explains itself in plain text. A proxy's error page would only show as markup.
  if (!response.headers.get("content-type")?.startsWith("text/plain")) return [title, status];
  return [title, `${status}: ${(await response.text()).trim().slice(0, 200)}`];
}

/** Draws a response. A server that has restarted during an outage has no scan, so the last one of its store stays. */
function accept(data, text) {
  const before = shown;
  if (data.scan) shown = { scan: data.scan, filter: text, readAt: Date.now() - data.age_ms };
  else if (data.store !== latest?.store) shown = null;
  latest = data;
  setText("url", data.store);
  if (shown?.scan.time !== before?.scan.time || shown?.filter !== before?.filter) drawScan();
}

/** Keeps the filter in the address, so that an alert or a colleague can link to a job. */
function applyFilter() {
  const text = filter.value.trim();
  refresh();
  history.replaceState(null, "", text ? `?${new URLSearchParams({ filter: text })}` : "./");
}

async function refresh() {
  clearTimeout(timer);
  request?.abort();
  const own = (request = new AbortController());
  const timeout = setTimeout(() => own.abort(), REQUEST_TIMEOUT_MS);
  const text = filter.value.trim();
  let data = null;
  let refusal = null;
  try {
    // Unlike a relative URL, this has no credentials from the address bar, which fetch refuses.
    const url = new URL(`page.json?${new URLSearchParams({ filter: text })}`, location.origin + location.pathname);
    const response = await fetch(url, { signal: own.signal });
    if (response.ok) data = await response.json();
    else refusal = await describeRefusal(response);
  } catch (error) {
    refusal = [NO_ANSWER, own.signal.aborted ? "the request timed out" : error.message];
  }
  clearTimeout(timeout);
  if (own !== request) return;
  failure = refusal;
  const interval = (data ?? latest)?.interval_ms ?? 2000;
  if (!document.hidden) timer = setTimeout(refresh, Math.min(2000, Math.max(500, interval)));
  if (data) accept(data, text);
  drawFreshness();
}

filter.addEventListener("input", () => {
  filterChanged = Date.now();
  clearTimeout(filterTimer);
  filterTimer = setTimeout(applyFilter, FILTER_DELAY_MS);
});

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target === filter || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  filter.focus();
  filter.select();
});

document.addEventListener("mousedown", (event) => {
  pressed = { x: event.clientX, y: event.clientY };
});

// Enter and Space on a summary also arrive as clicks.
document.addEventListener("click", (event) => {
  const summary = event.target.closest("summary");
  const key = summary?.parentElement.dataset.key;
  if (key === undefined) return;
  event.preventDefault();
  // So does the end of a drag that selects text. The selection alone does not show that, because it can outlast a click.
  const isKey = event.detail === 0;
  const hasMoved = Math.hypot(event.clientX - pressed.x, event.clientY - pressed.y) > MAX_CLICK_MOVE_PX;
  if (!isKey && hasMoved && summary.contains(selectedNode())) return;
  if (!expanded.delete(key)) expanded.add(key);
  drawScan();
});

// The banner sticks to the top, so a row that gets the focus must be scrolled to below it.
new ResizeObserver(([{ target }]) => {
  document.documentElement.style.scrollPaddingTop = target.hidden ? "" : `calc(${target.offsetHeight}px + 1rem)`;
}).observe(byId("outage"));

document.addEventListener("visibilitychange", () => document.hidden || refresh());
filter.value = new URLSearchParams(location.search).get("filter") ?? "";
setInterval(drawFreshness, 1000);
refresh();
