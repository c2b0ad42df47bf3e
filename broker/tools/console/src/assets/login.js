// The login page, which offers each method that the node accepts.

import { post } from "./api.js";
import { h } from "./dom.js";

const LOCATION_KEY = "location-before-login";

/** Returns to the view that was open before the redirect to the identity provider. */
export function restoreLocation() {
  const hash = sessionStorage.getItem(LOCATION_KEY);
  sessionStorage.removeItem(LOCATION_KEY);
  if (hash && !location.hash) history.replaceState(null, "", hash);
}

/**
 * @param {Api.Session} session
 * @param {() => void} onLogin
 */
export function loginPanel(session, onLogin) {
  /** @type {(label: string, name: string, autocomplete: string, autofocus?: boolean) => Child} */
  const field = (label, name, autocomplete, autofocus = false) =>
    h(
      "label",
      {},
      label,
      h("input", { name, type: name === "user" ? "text" : name, autocomplete, autofocus, required: true }),
    );
  /** @param {Child[]} fields */
  const form = (...fields) => {
    const errorMessage = h("p", { class: "error", role: "alert" });
    /** @param {Event & {currentTarget: HTMLFormElement}} event */
    const onsubmit = async (event) => {
      event.preventDefault();
      errorMessage.textContent = "";
      try {
        await post("login", Object.fromEntries(new FormData(event.currentTarget)));
        onLogin();
      } catch (error) {
        errorMessage.textContent = error.message;
      }
    };
    return h(
      "form",
      { onsubmit },
      fields,
      errorMessage,
      h("button", { class: session.oidc_auth ? null : "primary" }, "Log in"),
    );
  };
  const hasOthers = session.password_auth || session.oidc_auth;
  const tokenForm = form(field("OAuth access token", "password", "off", !hasOthers));
  const onclick = () => sessionStorage.setItem(LOCATION_KEY, location.hash);
  return h(
    "div",
    { class: "panel login" },
    h("h1", {}, session.cluster_name ? `Log in to ${session.cluster_name}` : "Log in"),
    h(
      "p",
      { class: "muted" },
      session.login === "unavailable"
        ? "No Kafka listener at this address accepts a password or a token. Import your Kafka client certificate into the browser, and open the console over HTTPS. The node needs listener.name.https.ssl.client.auth=requested, or single sign-on."
        : "The web console applies the same ACLs as the Kafka API.",
    ),
    session.oidc_auth && h("a", { class: "sso", href: "oidc/login", onclick }, "Log in with single sign-on"),
    session.password_auth &&
      form(
        field("Kafka username", "user", "username", !session.oidc_auth),
        field("Password", "password", "current-password"),
      ),
    session.token_auth &&
      (hasOthers ? h("details", {}, h("summary", {}, "Use an access token"), tokenForm) : tokenForm),
  );
}
