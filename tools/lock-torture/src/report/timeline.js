"use strict";

const run = JSON.parse(document.getElementById("data").textContent);
const timeline = document.getElementById("timeline");
const overview = document.getElementById("overview");
const details = document.getElementById("details");

const GUTTER = 66, ROW = 36, AXIS = 24;
const SHORTEST = 5; // milliseconds that the whole width can show

// A subject is a name's locks or its permits, which do not exclude each other.
const subjects = run.names.flatMap((name, number) => [
  { name, number, permits: false, title: name },
  { name, number, permits: true, title: `${name}, permits` },
]).filter(subject => run.leases.some(lease => isOf(subject, lease)));
let subject = subjects[0];
let view = [0, run.end];

// Merge consecutive overlaps into one event.
const overlaps = [];
for (const [name, permits, from, until, workers] of run.overlaps) {
  const last = overlaps.findLast(overlap => overlap.name === name && overlap.permits === permits);
  if (last && from <= last.until) {
    last.until = Math.max(last.until, until);
    last.workers = [...new Set([...last.workers, ...workers])].sort((a, b) => a - b);
  } else {
    overlaps.push({ name, permits, from, until, workers });
  }
}

function isOf(subject, [, name, kind]) {
  return name === subject.number && (kind === "permit") === subject.permits;
}

function seconds(time) {
  return `${(time / 1000).toFixed(view[1] - view[0] < 5000 ? 3 : 1)} s`;
}

function add(svg, kind, attributes, text) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", kind);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  if (text) element.dataset.details = text;
  svg.append(element);
  return element;
}

function label(svg, x, y, text, anchor = "start") {
  add(svg, "text", { x, y, "text-anchor": anchor }).textContent = text;
}

// Draws time spans as bars, and merges adjacent ones that are about a pixel wide.
function bars(svg, x, width, y, height, spans) {
  let last;
  for (const [from, until, kind, text] of spans) {
    if (until < view[0] || from > view[1]) continue;
    const left = Math.max(x(from), GUTTER), right = Math.min(Math.max(x(until), left + .7), width);
    if (last && last.kind === kind && left - last.right < .5 && right - left < 1.5) {
      last.right = Math.max(last.right, right);
      last.bar.setAttribute("width", last.right - last.left);
      continue;
    }
    const bar = add(svg, "rect", { x: left, y, width: right - left, height, class: kind }, text);
    last = { bar, kind, left, right };
  }
}

function draw() {
  const width = timeline.clientWidth, height = (run.workers + 1) * ROW + AXIS;
  timeline.replaceChildren();
  timeline.setAttribute("viewBox", `0 0 ${width} ${height}`);
  timeline.style.height = `${height}px`;
  const x = time => GUTTER + (time - view[0]) / (view[1] - view[0]) * (width - GUTTER);

  const step = stepFor((view[1] - view[0]) / Math.max(2, (width - GUTTER) / 90));
  for (let time = Math.ceil(view[0] / step) * step; time <= view[1]; time += step) {
    add(timeline, "line", { x1: x(time), x2: x(time), y1: 0, y2: height - AXIS, class: "grid" });
    label(timeline, x(time), height - 8, `${+(time / 1000).toFixed(3)} s`, "middle");
  }

  label(timeline, 0, 22, "store");
  const describe = ([, what, from, until]) => `${what}, from ${seconds(from)} to ${seconds(until)}`;
  const faults = worker => run.faults.filter(fault => fault[0] === worker).sort((a, b) => a[2] - b[2])
    .map(fault => [fault[2], fault[3], "fault", describe(fault)]);
  bars(timeline, x, width, 2, ROW - 4, faults(null));
  for (let worker = 0; worker < run.workers; worker++) {
    const top = (worker + 1) * ROW;
    add(timeline, "line", { x1: 0, x2: width, y1: top, y2: top, class: "grid" });
    label(timeline, 0, top + 22, `worker ${worker + 1}`);
    bars(timeline, x, width, top + 2, ROW - 4, faults(worker));
    const leases = run.leases.filter(lease => lease[0] === worker && isOf(subject, lease));
    const text = ([, , kind, from, kept, validUntil, token]) =>
      `worker ${worker + 1}: ${kind} with token ${token} from ${seconds(from)}; valid until ${seconds(validUntil)}, ` +
      `held in the store until ${seconds(kept)}`;
    bars(timeline, x, width, top + 8, ROW - 16, leases.map(lease => [lease[3], lease[4], "kept", text(lease)]));
    bars(timeline, x, width, top + 12, ROW - 24,
      leases.map(lease => [lease[3], lease[5], `valid ${lease[2]}`, text(lease)]));
  }

  for (const { name, permits, from, until, workers } of overlaps) {
    if (name !== subject.number || permits !== subject.permits || until < view[0] || from > view[1]) continue;
    const rows = workers.map(worker => worker + 1), top = Math.min(...rows) * ROW;
    add(timeline, "rect", {
      x: x(from) - 2, y: top, width: Math.max(x(until) - x(from), 1) + 4, height: (Math.max(...rows) + 1) * ROW - top,
      class: "overlap",
    }, overlapText(workers, from, until));
  }
  if (!subject.permits) drawWrites(x, width);
  drawOverview();
}

function drawWrites(x, width) {
  const outcomes = {
    admitted: ["write", "accepted by the fence"],
    refused: ["write refused", "rejected by the fence as stale"],
    lost: ["write lost", "without a fence, it overwrote another write"],
    "refused-lost": ["write refused lost", "rejected by the fence; without a fence, it overwrote another write"],
  };
  let last = -9;
  for (const [worker, name, time, outcome, token] of run.writes) {
    if (name !== subject.number || time < view[0] || time > view[1]) continue;
    // When zoomed out, thin out the ordinary writes.
    if (outcome === "admitted" && x(time) - last < 7) continue;
    last = x(time);
    const [kind, text] = outcomes[outcome];
    const radius = outcome === "admitted" ? 2.5 : 4.5;
    add(timeline, "circle", { cx: Math.min(x(time), width - 3), cy: (worker + 1) * ROW + ROW / 2, r: radius, class: kind },
      `worker ${worker + 1} wrote with token ${token} at ${seconds(time)}: ${text}`);
  }
}

function drawOverview() {
  const width = overview.clientWidth, height = overview.clientHeight;
  overview.replaceChildren();
  overview.setAttribute("viewBox", `0 0 ${width} ${height}`);
  const x = time => GUTTER + time / run.end * (width - GUTTER);
  add(overview, "rect", { x: GUTTER, y: height / 2 - 1, width: width - GUTTER, height: 2, class: "kept" });
  for (const { from } of overlaps) {
    add(overview, "rect", { x: x(from) - 1, y: 0, width: 3, height, class: "write lost" });
  }
  add(overview, "rect", {
    x: x(view[0]), y: 1, width: Math.max(3, x(view[1]) - x(view[0])), height: height - 2, class: "window",
  });
}

function stepFor(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  return [1, 2, 5, 10].map(factor => factor * power).find(step => step >= least);
}

function show(from, until) {
  const length = Math.min(Math.max(until - from, SHORTEST), run.end);
  const start = Math.min(Math.max(from, 0), run.end - length);
  view = [start, start + length];
  draw();
}

function zoom(factor, around = (view[0] + view[1]) / 2) {
  show(around - (around - view[0]) * factor, around + (view[1] - around) * factor);
}

function move(part) {
  const by = (view[1] - view[0]) * part;
  show(view[0] + by, view[1] + by);
}

function choose(chosen) {
  subject = chosen;
  for (const button of document.querySelectorAll("#names button")) {
    button.setAttribute("aria-pressed", button.textContent === subject.title);
  }
}

function overlapText(workers, from, until) {
  const who = workers.map(worker => worker + 1).join(", ");
  return `workers ${who} held the lock at the same time, from ${seconds(from)} to ${seconds(until)}`;
}

function offerMoments() {
  // The longest overlaps come first.
  const longest = [...overlaps].sort((a, b) => b.until - b.from - (a.until - a.from));
  const moments = longest.slice(0, 6).map(({ name, permits, from, until }) =>
    [`held twice at ${(from / 1000).toFixed(1)} s`, name, permits, from, until]);
  const late = run.writes.filter(write => write[3] === "refused-lost").slice(0, 8 - moments.length);
  for (const [, name, time] of late) moments.push([`late write at ${(time / 1000).toFixed(1)} s`, name, false, time, time]);
  document.getElementById("moments").hidden = moments.length === 0;
  for (const [text, name, permits, from, until] of moments) {
    const button = document.createElement("button");
    button.textContent = text;
    button.onclick = () => {
      showMoment(name, permits, from, until);
      timeline.scrollIntoView({ behavior: "smooth", block: "center" });
    };
    document.querySelector("#moments .buttons").append(button);
  }
  // Show the first event when the page opens.
  if (moments.length > 0) showMoment(...moments[0].slice(1));
}

function showMoment(name, permits, from, until) {
  choose(subjects.find(subject => subject.number === name && subject.permits === permits) ?? subject);
  const margin = Math.max(1500, until - from);
  show(from - 2 * margin, until + margin);
}

for (const offered of subjects) {
  const button = document.createElement("button");
  button.textContent = offered.title;
  button.onclick = () => { choose(offered); draw(); };
  document.getElementById("names").append(button);
}
document.getElementById("closer").onclick = () => zoom(.5);
document.getElementById("farther").onclick = () => zoom(2);
document.getElementById("earlier").onclick = () => move(-.5);
document.getElementById("later").onclick = () => move(.5);
document.getElementById("whole").onclick = () => show(0, run.end);

const timeAt = event => {
  const area = timeline.getBoundingClientRect();
  return view[0] + (event.clientX - area.left - GUTTER) / (area.width - GUTTER) * (view[1] - view[0]);
};
timeline.addEventListener("wheel", event => {
  event.preventDefault();
  zoom(event.deltaY > 0 ? 1.25 : .8, timeAt(event));
}, { passive: false });
let dragged;
timeline.addEventListener("pointerdown", event => { dragged = timeAt(event); });
addEventListener("pointerup", () => { dragged = undefined; });
timeline.addEventListener("pointermove", event => {
  if (dragged !== undefined && event.buttons) show(view[0] + dragged - timeAt(event), view[1] + dragged - timeAt(event));
});
timeline.addEventListener("pointerover", event => {
  if (event.target.dataset.details) details.textContent = event.target.dataset.details;
});
overview.addEventListener("click", event => {
  const area = overview.getBoundingClientRect(), half = (view[1] - view[0]) / 2;
  const time = (event.clientX - area.left - GUTTER) / (area.width - GUTTER) * run.end;
  show(time - half, time + half);
});
addEventListener("resize", draw);

if (subject) {
  choose(subject);
  draw();
  offerMoments();
}
