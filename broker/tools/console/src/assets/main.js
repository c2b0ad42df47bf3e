// Entry point: session handling, the header, routing and keyboard shortcuts.

import { connectionStatus, get, post } from "./api.js";
import { notice } from "./components.js";
import { byId, h, render } from "./dom.js";
import { capitalize, formatDuration, isLocalTime, setLocalTime, timeZoneName } from "./format.js";
import { healthIndicators, monitorHealth } from "./health.js";
import { icon } from "./icons.js";
import { loginPanel, restoreLocation } from "./login.js";
import { overviewView } from "./overview.js";
import { openSearchDialog } from "./search.js";
import { currentTheme, toggleTheme } from "./theme.js";

/** @import { IconName } from "./icons.js" */
/** @typedef {(context: ViewContext, ...params: string[]) => Promise<void>} View */
/** @typedef {{name: string, icon: IconName, link: string, parent?: undefined}} Page */

/**
 * A route with a `name` appears in the navigation bar. The other routes highlight their `parent` there.
 * `load` returns the view. The first view does not wait for the modules of the others.
 * @type {({path: RegExp, load: () => Promise<View>} & (Page | {name?: undefined, parent: string}))[]}
 */
const ROUTES = [
  { name: "Overview", icon: "overview", path: /^$/, link: "#/", load: async () => overviewView },
  {
    name: "Topics",
    icon: "topics",
    path: /^topics$/,
    link: "#/topics",
    load: async () => (await import("./topics.js")).topicListView,
  },
  {
    name: "Groups",
    icon: "groups",
    path: /^groups$/,
    link: "#/groups",
    load: async () => (await import("./groups.js")).groupListView,
  },
  {
    name: "Clients",
    icon: "clients",
    path: /^clients$/,
    link: "#/clients",
    load: async () => (await import("./clients.js")).clientListView,
  },
  {
    name: "Schemas",
    icon: "schemas",
    path: /^schemas$/,
    link: "#/schemas",
    load: async () => (await import("./schemas.js")).subjectListView,
  },
  {
    name: "Security",
    icon: "security",
    path: /^security(?:\/(\w+))?$/,
    link: "#/security",
    load: async () => (await import("./security.js")).securityView,
  },
  {
    name: "Cluster",
    icon: "cluster",
    path: /^cluster(?:\/([\w-]+))?$/,
    link: "#/cluster",
    load: async () => (await import("./cluster.js")).clusterView,
  },
  {
    path: /^brokers\/(\d+)(?:\/(configs))?$/,
    parent: "Cluster",
    load: async () => (await import("./broker.js")).brokerView,
  },
  { path: /^schemas\/([^/]+)$/, parent: "Schemas", load: async () => (await import("./schemas.js")).subjectView },
  { path: /^groups\/([^/]+)$/, parent: "Groups", load: async () => (await import("./group.js")).groupView },
  { path: /^topics\/([^/]+)(?:\/(\w+))?$/, parent: "Topics", load: async () => (await import("./topic.js")).topicView },
];
const PAGES = ROUTES.filter((route) => route.name !== undefined);

const PRELOAD_DELAY_MS = 1500;

const main = byId("main");

/** @type {Api.Session | null} */
let session = null;
let viewController = new AbortController();
let healthController = new AbortController();

/** @type {number | undefined} */
let staleTimer;

const hasAccess = () => session !== null && (session.login === "none" || session.user !== null);
const openSearch = () => hasAccess() && openSearchDialog(PAGES.map(({ name, link }) => [name, link]));

/**
 * @param {Api.Session} session
 * @param {string} [activeName]
 */
function renderHeader(session, activeName) {
  /** @param {Page} route */
  const navLink = (route) =>
    h(
      "a",
      { href: route.link, "aria-current": route.name === activeName ? "page" : null },
      icon(route.icon),
      route.name,
    );
  /** @type {(iconName: IconName, label: string, title: string | null, onclick: () => void, shortcut?: string) => Child} */
  const button = (iconName, label, title, onclick, shortcut) =>
    h(
      "button",
      { title, "aria-label": shortcut ? `${label} ${shortcut}` : label, onclick },
      icon(iconName),
      h("span", {}, label),
      shortcut && [" ", h("kbd", {}, shortcut)],
    );
  const toggleTimeZone = () => {
    setLocalTime(!isLocalTime());
    renderRoute();
  };
  const switchTheme = () => {
    toggleTheme();
    renderHeader(session, activeName);
  };
  const logOut = () => post("logout").then(start, onError);
  render(
    byId("header"),
    h(
      "a",
      {
        class: "logo",
        href: "#/",
        "aria-label": "Barnabas",
        title: hasAccess() ? `Barnabas ${session.version}, node ${session.node_id}` : null,
      },
      h("img", { src: "icon.svg", alt: "" }),
      h("span", {}, "Barnabas"),
    ),
    session.cluster_name && h("strong", { class: "cluster-name", title: session.cluster_name }, session.cluster_name),
    hasAccess() && healthIndicators,
    h("nav", {}, hasAccess() ? PAGES.map(navLink) : []),
    h(
      "div",
      { class: "preferences" },
      hasAccess() && button("search", "Search", "Search topics, groups and pages", openSearch, "Ctrl K"),
      button("clock", timeZoneName(), "Switch between UTC and local time", toggleTimeZone),
      button(
        "theme",
        currentTheme() === "dark" ? "Light theme" : "Dark theme",
        "Switch between the light and the dark theme",
        switchTheme,
      ),
      hasAccess() &&
        !session.writable &&
        h(
          "div",
          {
            title:
              "To enable changes, restart the node with barnabas server --override barnabas.http.write=true. Its data is preserved.",
          },
          icon("lock"),
          h("span", {}, "read-only"),
        ),
      session.certificate_auth
        ? h("div", { title: "Identified by a client certificate" }, icon("lock"), h("span", {}, session.user))
        : session.user && button("logout", `Log out ${session.user}`, null, logOut),
    ),
  );
}

/**
 * Renders the view that matches the URL fragment. The view receives a context and the decoded path parameters.
 * `context.signal` is aborted when the user leaves the view.
 */
async function renderRoute() {
  // The URL can change while the session is loading. `useSession` then renders the current route.
  if (session === null) return;
  viewController.abort();
  viewController = new AbortController();
  renderConnectionStatus();
  const [path, queryString] = location.hash.replace(/^#\/?/, "").split("?");
  const route = ROUTES.find((candidate) => candidate.path.test(path));
  renderHeader(session, route?.name ?? route?.parent);
  if (!hasAccess()) return render(main, loginPanel(session, start));
  if (!route)
    return render(main, h("p", { class: "empty" }, "Page not found. ", h("a", { href: "#/" }, "Go to the overview")));
  const context = { main, session, signal: viewController.signal, query: new URLSearchParams(queryString), onError };
  render(main, h("div", { class: "loading" }, "Loading…"));
  try {
    const params = (path.match(route.path) ?? []).slice(1).map((param) => param && decodeURIComponent(param));
    // A browser does not retry a module that failed to load.
    const view = await route
      .load()
      .catch((cause) => Promise.reject(new Error("Cannot load this view. Reload the browser tab.", { cause })));
    if (!context.signal.aborted) await view(context, ...params);
  } catch (error) {
    onError(error);
  }
}

/** @param {Failure} error */
function onError(error) {
  if (error.name === "AbortError") return;
  // The session has expired. Reloading it shows the login form.
  if (error.status === 401) return void start();
  // The view is gone, so its other requests must not update or replace the message.
  viewController.abort();
  render(main, notice("critical", h("p", {}, error.message), h("p", {}, h("button", { onclick: start }, "Retry"))));
}

/** @param {Api.Session} latest */
async function useSession(latest) {
  session = latest;
  document.title = session.cluster_name ? `${session.cluster_name} · Barnabas` : "Barnabas";
  healthController.abort();
  healthController = new AbortController();
  if (hasAccess()) monitorHealth(healthController.signal, start);
  await renderRoute();
}

async function start() {
  try {
    await useSession(await get("session"));
  } catch (error) {
    onError(error);
  }
}

/** Reloads the session after an outage, because a restart can change the permissions, the user and the version. */
async function refreshSession() {
  const previous = session;
  const latest = await get("session");
  // Behind a load balancer, each response can come from another node.
  if (previous === null || JSON.stringify({ ...latest, node_id: previous.node_id }) === JSON.stringify(previous))
    return;
  if (latest.version !== previous.version) return void location.reload();
  await useSession(latest);
}

/** Shows why requests are delayed, and marks the displayed data as stale with its age. */
function renderConnectionStatus() {
  const status = connectionStatus();
  const isStale = status !== null && Number.isFinite(status.loadedAt);
  const banner = byId("connection-status");
  banner.hidden = status === null;
  document.body.classList.toggle("stale", isStale);
  render(
    banner,
    isStale &&
      h(
        "strong",
        { "aria-live": "off" },
        `Stale data from ${formatDuration((Date.now() - status.loadedAt) / 1000)} ago. `,
      ),
    status && `${capitalize(status.reason)}. Retrying…`,
  );
  clearTimeout(staleTimer);
  if (isStale) staleTimer = setTimeout(renderConnectionStatus, 1000);
}

addEventListener("connectionstatus", () => {
  renderConnectionStatus();
  if (connectionStatus() === null) refreshSession().catch(onError);
});
addEventListener("hashchange", renderRoute);
// "/" focuses the search field of the current view, if it has one. Ctrl+K opens the global search.
addEventListener("keydown", (event) => {
  const isTyping = /^(INPUT|SELECT|TEXTAREA)$/.test(document.activeElement?.tagName ?? "");
  const isGlobalSearch = event.key === "k" && (event.ctrlKey || event.metaKey);
  if (!isGlobalSearch && (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey)) return;
  event.preventDefault();
  const field = document.querySelector("input[type=search]");
  if (field instanceof HTMLElement && !isGlobalSearch) field.focus();
  else openSearch();
});
restoreLocation();
start();
// The other views are loaded soon, so that they can also be opened while the node is unreachable.
setTimeout(() => Promise.allSettled(ROUTES.map((route) => route.load())), PRELOAD_DELAY_MS);
