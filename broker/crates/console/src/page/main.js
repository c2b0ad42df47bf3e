// The frame round all views: who looks, which view, and when it ends.

import { get, post } from "./api.js";
import { h, show } from "./dom.js";
import { broker } from "./configs.js";
import { cluster } from "./cluster.js";
import { find } from "./find.js";
import { group, groups } from "./groups.js";
import { overview } from "./overview.js";
import { isLocal, setLocal, zone } from "./text.js";
import { topic } from "./topic.js";
import { topics } from "./topics.js";

const VIEWS = [
  { name: "Overview", path: /^$/, link: "#/", view: overview },
  { name: "Topics", path: /^topics$/, link: "#/topics", view: topics },
  { name: "Groups", path: /^groups$/, link: "#/groups", view: groups },
  { name: "Cluster", path: /^cluster$/, link: "#/cluster", view: cluster },
  { path: /^brokers\/(\d+)$/, of: "Cluster", view: broker },
  { path: /^groups\/([^/]+)$/, of: "Groups", view: group },
  { path: /^topics\/([^/]+)(?:\/(\w+))?$/, of: "Topics", view: topic },
];

const main = document.getElementById("main");
let session = null;
let current = new AbortController();

const isIn = () => session !== null && (session.login !== "needed" || session.user !== null);
const search = () => isIn() && find(VIEWS.filter(({ name }) => name).map(({ name, link }) => [name, link]));

function header(open) {
  const link = ({ name, link }) => h("a", { href: link, "aria-current": name === open ? "page" : null }, name);
  const changeZone = () => {
    setLocal(!isLocal());
    draw();
  };
  const logOut = async () => {
    await post("logout");
    start();
  };
  show(document.getElementById("header"),
    h("a", { class: "logo", href: "#/" }, h("img", { src: "icon.svg", alt: "" }), "Barnabas"),
    h("nav", {}, isIn() ? VIEWS.filter(({ name }) => name).map(link) : []),
    isIn() ? h("button", { class: "link", title: "Go to a topic, group or view: Ctrl K, or / where there is no other search", onclick: search }, "Find") : null,
    session.may_change ? null : h("span", { class: "quiet", title: "To change things here, start the node with barnabas server --override barnabas.http.write=true; it keeps its data" }, "read-only"),
    h("button", { class: "link", title: "The zone of all times; click for the other one", onclick: changeZone }, zone()),
    session.user ? h("button", { class: "link", onclick: logOut }, `Log out ${session.user}`) : null);
}

function logIn() {
  const error = h("p", { class: "error", role: "alert" });
  const submit = async (event) => {
    event.preventDefault();
    error.textContent = "";
    try {
      await post("login", Object.fromEntries(new FormData(event.target)));
      start();
    } catch (failure) {
      error.textContent = failure.message;
    }
  };
  show(main, h("form", { class: "panel login", onsubmit: submit },
    h("h1", {}, "Log in"),
    h("p", { class: "quiet" }, "As a user of this cluster; you see and do here what you may as a client."),
    session.by_token
      ? h("label", {}, "Token of your identity provider", h("input", { name: "password", type: "password", autocomplete: "off", required: true, autofocus: true }))
      : [
        h("label", {}, "User", h("input", { name: "user", autocomplete: "username", required: true, autofocus: true })),
        h("label", {}, "Password", h("input", { name: "password", type: "password", autocomplete: "current-password", required: true })),
      ],
    error,
    h("button", { class: "primary" }, "Log in")));
}

/** Views get `page`: where they are drawn, and what ends when another one is opened. */
async function draw() {
  current.abort();
  current = new AbortController();
  const [path, search] = location.hash.replace(/^#\/?/, "").split("?");
  const view = VIEWS.find((one) => one.path.test(path));
  header(view?.name ?? view?.of);
  if (!isIn()) return logIn();
  if (!view) return show(main, h("p", { class: "empty" }, "There is no such page. ", h("a", { href: "#/" }, "Overview")));
  const page = { main, session, signal: current.signal, query: new URLSearchParams(search), failed };
  const parts = path.match(view.path).slice(1).map((part) => part && decodeURIComponent(part));
  try {
    await view.view(page, ...parts);
  } catch (failure) {
    failed(failure);
  }
}

function failed(failure) {
  if (failure.name === "AbortError") return;
  // The session has ended meanwhile.
  if (failure.status === 401) return void start();
  show(main, h("div", { class: "panel notice", role: "alert" }, failure.message, " ", h("button", { onclick: draw }, "Try again")));
}

async function start() {
  try {
    session = await get("session");
    document.title = `Barnabas ${session.node_id}`;
    await draw();
  } catch (failure) {
    failed(failure);
  }
}

/** A restart may have changed what may be done here, who is logged in, and the page itself. */
async function renew() {
  const before = session;
  const now = await get("session");
  if (before === null || JSON.stringify(now) === JSON.stringify(before)) return;
  if (now.version !== before.version) return void location.reload();
  session = now;
  await draw();
}

addEventListener("away", ({ detail: why }) => {
  const notice = document.getElementById("away");
  notice.hidden = !why;
  notice.textContent = why ? `${why}; trying again` : "";
  if (!why) renew().catch(failed);
});
addEventListener("hashchange", draw);
// As everywhere: "/" looks for something here, and Ctrl K for anything.
addEventListener("keydown", (event) => {
  const isTyping = /^(INPUT|SELECT|TEXTAREA)$/.test(document.activeElement.tagName);
  const isAnything = event.key === "k" && (event.ctrlKey || event.metaKey);
  if (!isAnything && (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey)) return;
  event.preventDefault();
  const field = document.querySelector("input[type=search]");
  if (field && !isAnything) field.focus();
  else search();
});
start();
