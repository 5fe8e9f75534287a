// Logging in and out. The open tabs hand the token to each other, so it is gone with the last of them.

import { Code, Failure, TOKEN, call, nullFor } from "./api.js";
import { h, notice, redraw } from "./dom.js";

/** Carries the failure of a logout over the reload. */
const UNENDED = "quorate-unended";

const tabs = new BroadcastChannel(`${TOKEN} ${location.pathname}`);
const unended = sessionStorage.getItem(UNENDED);
let refusal = "";

export const hasToken = () => sessionStorage.getItem(TOKEN) !== null;

/** Loads the page anew, so that nothing stays of what another user has read. @param {string | null} token */
function adopt(token) {
  if (token) sessionStorage.setItem(TOKEN, token);
  else sessionStorage.removeItem(TOKEN);
  location.reload();
}

/** @param {string} name @param {string} password */
async function logIn(name, password) {
  sessionStorage.removeItem(TOKEN);
  const { token } = await call("/v3/auth/authenticate", { name, password });
  tabs.postMessage({ kind: "changed", token });
  adopt(token);
}

export async function logOut() {
  try {
    await call("/v2/logins/log-out", { token: sessionStorage.getItem(TOKEN) }).catch(nullFor(Code.UNAUTHENTICATED));
  } catch (error) {
    sessionStorage.setItem(UNENDED, Failure.of(error).message);
  }
  tabs.postMessage({ kind: "changed", token: null });
  adopt(null);
}

/** The error by which etcd's API says that nobody has logged in, and the first letter of the explanation behind it. */
const NO_USER = /^user name is empty: (.)/;

/** @param {string} why the refusal that asks for a login */
export function loginForm(why) {
  /** @param {SubmitEvent & {target: HTMLFormElement}} event */
  async function onsubmit(event) {
    event.preventDefault();
    const fields = new FormData(event.target);
    try {
      await logIn(String(fields.get("user")), String(fields.get("password")));
    } catch (error) {
      refusal = Failure.of(error).message;
      redraw();
    }
  }
  return h("form", { class: "panel login", onsubmit },
    h("h1", {}, "Log in"),
    h("p", { class: "quiet" }, why.replace(NO_USER, (_, first) => first.toUpperCase())),
    unended && notice("warn", "Your previous token could not be revoked. It stays valid until it expires.", unended),
    h("label", {}, "User", h("input", { id: "user", name: "user", autocomplete: "username", autocapitalize: "none", required: true })),
    h("label", {}, "Password", h("input", { name: "password", type: "password", autocomplete: "current-password" })),
    refusal && h("div", { role: "alert" }, notice("bad", "Login failed.", refusal)),
    h("button", { class: "primary busy" }, "Log in"));
}

/** @param {{data: {kind: string, token: string | null}}} message */
tabs.onmessage = ({ data: { kind, token } }) => {
  if (kind === "wanted" && hasToken()) tabs.postMessage({ kind: "offered", token: sessionStorage.getItem(TOKEN) });
  if (kind === "changed" || (kind === "offered" && !hasToken())) adopt(token);
};
sessionStorage.removeItem(UNENDED);
if (!hasToken()) tabs.postMessage({ kind: "wanted" });
