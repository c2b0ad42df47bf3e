// Entry point: session handling, the header, routing and keyboard shortcuts.

import { get, post } from "./api.js";
import { h, render } from "./dom.js";
import { brokerView } from "./configs.js";
import { clusterView } from "./cluster.js";
import { isLocalTime, setLocalTime, timeZoneName } from "./format.js";
import { groupListView, groupView } from "./groups.js";
import { overviewView } from "./overview.js";
import { openSearchDialog } from "./search.js";
import { topicView } from "./topic.js";
import { topicListView } from "./topics.js";

// A route with a `name` appears in the navigation bar. The other routes highlight their `parent` there.
const ROUTES = [
  { name: "Overview", path: /^$/, link: "#/", view: overviewView },
  { name: "Topics", path: /^topics$/, link: "#/topics", view: topicListView },
  { name: "Consumer groups", path: /^groups$/, link: "#/groups", view: groupListView },
  { name: "Cluster", path: /^cluster$/, link: "#/cluster", view: clusterView },
  { path: /^brokers\/(\d+)$/, parent: "Cluster", view: brokerView },
  { path: /^groups\/([^/]+)$/, parent: "Consumer groups", view: groupView },
  { path: /^topics\/([^/]+)(?:\/(\w+))?$/, parent: "Topics", view: topicView },
];

const main = document.getElementById("main");
let session = null;
let viewController = new AbortController();

const hasAccess = () => session !== null && (session.login !== "required" || session.user !== null);
const openSearch = () => hasAccess() && openSearchDialog(ROUTES.filter(({ name }) => name).map(({ name, link }) => [name, link]));

function renderHeader(activeName) {
  const navLink = ({ name, link }) => h("a", { href: link, "aria-current": name === activeName ? "page" : null }, name);
  const toggleTimeZone = () => {
    setLocalTime(!isLocalTime());
    renderRoute();
  };
  const logOut = async () => {
    await post("logout");
    start();
  };
  render(document.getElementById("header"),
    h("a", { class: "logo", href: "#/" }, h("img", { src: "icon.svg", alt: "" }), "Barnabas"),
    h("nav", {}, hasAccess() ? ROUTES.filter(({ name }) => name).map(navLink) : []),
    hasAccess() ? h("button", { class: "link", title: "Search topics, groups and pages (Ctrl+K, or / on a page without a search field)", onclick: openSearch }, "Search") : null,
    session.writable ? null : h("span", { class: "muted", title: "To enable changes, restart the node with barnabas server --override barnabas.http.write=true. Its data is preserved." }, "read-only"),
    h("button", { class: "link", title: "Switch between UTC and local time", onclick: toggleTimeZone }, timeZoneName()),
    session.user ? h("button", { class: "link", onclick: logOut }, `Log out ${session.user}`) : null);
}

function renderLoginForm() {
  const errorMessage = h("p", { class: "error", role: "alert" });
  const submit = async (event) => {
    event.preventDefault();
    errorMessage.textContent = "";
    try {
      await post("login", Object.fromEntries(new FormData(event.target)));
      start();
    } catch (error) {
      errorMessage.textContent = error.message;
    }
  };
  render(main, h("form", { class: "panel login", onsubmit: submit },
    h("h1", {}, "Log in"),
    h("p", { class: "muted" }, "Use your Kafka credentials. The web console applies the same ACLs as the Kafka API."),
    session.token_auth
      ? h("label", {}, "OAuth access token", h("input", { name: "password", type: "password", autocomplete: "off", required: true, autofocus: true }))
      : [
        h("label", {}, "Username", h("input", { name: "user", autocomplete: "username", required: true, autofocus: true })),
        h("label", {}, "Password", h("input", { name: "password", type: "password", autocomplete: "current-password", required: true })),
      ],
    errorMessage,
    h("button", { class: "primary" }, "Log in")));
}

/**
 * Renders the view that matches the URL fragment. The view receives a context and the decoded path parameters.
 * `context.signal` is aborted when the user navigates away.
 */
async function renderRoute() {
  viewController.abort();
  viewController = new AbortController();
  const [path, queryString] = location.hash.replace(/^#\/?/, "").split("?");
  const route = ROUTES.find((candidate) => candidate.path.test(path));
  renderHeader(route?.name ?? route?.parent);
  if (!hasAccess()) return renderLoginForm();
  if (!route) return render(main, h("p", { class: "empty" }, "Page not found. ", h("a", { href: "#/" }, "Go to the overview")));
  const context = { main, session, signal: viewController.signal, query: new URLSearchParams(queryString), onError };
  const params = path.match(route.path).slice(1).map((param) => param && decodeURIComponent(param));
  try {
    await route.view(context, ...params);
  } catch (error) {
    onError(error);
  }
}

function onError(error) {
  if (error.name === "AbortError") return;
  // The session has expired. Reloading it shows the login form.
  if (error.status === 401) return void start();
  render(main, h("div", { class: "panel notice", role: "alert" }, error.message, " ", h("button", { onclick: renderRoute }, "Retry")));
}

async function start() {
  try {
    session = await get("session");
    document.title = `Barnabas ${session.node_id}`;
    await renderRoute();
  } catch (error) {
    onError(error);
  }
}

/** Reloads the session after an outage, because a restart can change the permissions, the user and the version. */
async function refreshSession() {
  const previous = session;
  const latest = await get("session");
  if (previous === null || JSON.stringify(latest) === JSON.stringify(previous)) return;
  if (latest.version !== previous.version) return void location.reload();
  session = latest;
  await renderRoute();
}

addEventListener("connectionstatus", ({ detail: reason }) => {
  const notice = document.getElementById("connection-status");
  notice.hidden = !reason;
  notice.textContent = reason ? `${reason}. Retrying…` : "";
  if (!reason) refreshSession().catch(onError);
});
addEventListener("hashchange", renderRoute);
// "/" focuses the search field of the current view, if it has one. Ctrl+K opens the global search.
addEventListener("keydown", (event) => {
  const isTyping = /^(INPUT|SELECT|TEXTAREA)$/.test(document.activeElement.tagName);
  const isGlobalSearch = event.key === "k" && (event.ctrlKey || event.metaKey);
  if (!isGlobalSearch && (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey)) return;
  event.preventDefault();
  const field = document.querySelector("input[type=search]");
  if (field && !isGlobalSearch) field.focus();
  else openSearch();
});
start();
