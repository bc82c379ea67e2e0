// Who the user is: a token, an invitation, a one-time token in a link, or a login with OIDC.

import { get, optional, put, token } from "./api.js";
import { h } from "./dom.js";
import { session, to } from "./page.js";
import { learnRights } from "./rights.js";
import { ago, button, card, facts, field, heading, mono, notice } from "./widgets.js";

const PENDING = "encamp.login";
/** The path that Nomad uses, so that an auth method's AllowedRedirectURIs need no change. */
const RETURN_PATH = "/ui/settings/tokens";
const INVITATION = "encamp-invite-";
/** An invitation is MessagePack in Base64. Its token is the first string of 36 bytes that is a UUID. */
const PACKED_SECRET = /\xd9\x24([0-9a-f-]{36})/;

/** Why the last login has failed. */
let problem = "";

/** The server's advice, after the semicolon, is for the command line. */
const notAccepted = (error) => `The token is not accepted: ${error?.message.split("; check -token")[0]}`;

/** Finishes a login that the URL carries, and finds out what the user may do. Throws if HTTP may do nothing. */
export async function identify() {
  await finishLogin().catch((error) => (problem = `The login has failed: ${error.message}`));
  const asked = token.get();
  const [self, namespaces, regions] = await Promise.allSettled([get("acl/token/self"), get("namespaces"), get("regions"), learnRights()]);
  // the user may have signed in or out in another tab meanwhile
  if (token.get() !== asked) return identify();
  // where everything else needs a token, the ways to sign in are still public
  if (regions.reason && !asked) await get("acl/auth-methods");
  const status = self.reason?.status;
  if (self.reason && ![400, 403, 404].includes(status)) throw self.reason;
  session.hasAcls = status !== 400;
  session.token = self.value?.AccessorID && self.value.AccessorID !== "anonymous" ? self.value : null;
  if (token.get() && !session.token) {
    if (session.hasAcls) problem ||= notAccepted(self.reason);
    token.set("");
    return identify();
  }
  session.namespaces = namespaces.value?.map((each) => each.Name) ?? [];
  session.regions = regions.value ?? [];
}

/** The secret ID in what the user has pasted: the secret ID itself, or the line that `cluster invite` prints. */
function secretIn(text) {
  const [, invitation] = text.replace(/\s/g, "").split(INVITATION);
  if (invitation === undefined) {
    if (!/^[!-~]+$/.test(text)) throw new Error("This is neither the secret ID of a token nor an invitation.");
    return text;
  }
  let packed;
  try {
    packed = atob(invitation.replaceAll("-", "+").replaceAll("_", "/"));
  } catch {
    throw new Error("The invitation is incomplete or mistyped. Copy it again.");
  }
  const secret = PACKED_SECRET.exec(packed)?.[1];
  if (!secret) throw new Error("This invitation has no token: it is incomplete, or is for single sign-on.");
  return secret;
}

async function finishLogin() {
  const url = new URL(location);
  const said = Object.fromEntries(url.searchParams);
  const anonymously = (route, body, query) => get(route, query, { method: "PUT", body, secret: "" });
  // an invitation's secret is in the fragment, which reaches no proxy's log
  const oneTimeSecret = said.ott ?? new URLSearchParams(url.hash.slice(1)).get("ott");
  if (oneTimeSecret) {
    url.searchParams.delete("ott");
    url.hash = "";
    history.replaceState(null, "", url);
    token.set((await anonymously("acl/token/onetime/exchange", { OneTimeSecretID: oneTimeSecret })).Token.SecretID);
  } else if (url.pathname === RETURN_PATH && said.state) {
    const pending = JSON.parse(sessionStorage.getItem(PENDING));
    sessionStorage.removeItem(PENDING);
    history.replaceState(null, "", pending?.from ?? RETURN_PATH);
    if (pending?.state !== said.state) throw new Error("it was not started in this tab.");
    if (said.error) throw new Error(said.error_description || said.error);
    const body = { ...pending.request, State: said.state, Code: said.code, Iss: said.iss };
    token.set((await anonymously("acl/oidc/complete-auth", body)).SecretID);
  }
}

async function beginLogin(method) {
  const nonce = [...crypto.getRandomValues(new Uint32Array(5))].map((each) => each.toString(16)).join("-");
  const request = { AuthMethodName: method, RedirectURI: location.origin + RETURN_PATH, ClientNonce: nonce };
  const url = new URL((await put("acl/oidc/auth-url", {}, request)).AuthURL);
  if (!/^https?:$/.test(url.protocol)) throw new Error("The provider's address is not an HTTP or HTTPS URL.");
  sessionStorage.setItem(PENDING, JSON.stringify({ request, state: url.searchParams.get("state"), from: destination() }));
  location.assign(url);
}

const destination = () => (location.pathname === RETURN_PATH ? to.page("") : location.pathname + location.search);

export async function signIn(page) {
  page.title = "Sign in";
  const methods = ((await optional(page.get("acl/auth-methods"))) ?? []).filter((each) => each.Type === "OIDC");
  const failed = (error) => ((problem = error.message), page.draw());

  async function withToken(pasted) {
    const secret = secretIn(pasted);
    await get("acl/token/self", {}, { secret }).catch((error) => {
      throw error.status === 403 ? new Error(notAccepted(error)) : error;
    });
    token.set(secret);
    location.replace(destination());
  }

  const onsubmit = (event) => (event.preventDefault(), withToken(event.target.elements.secret.value.trim()).catch(failed));
  return () => h(".narrow", heading("Sign in", { note: "This cluster has access control." }), card("", h("form.padded.stack", { onsubmit },
    problem && notice("bad", problem),
    methods.map((each) => button(`Sign in with ${each.Name}`, () => beginLogin(each.Name).catch(failed), { kind: "primary" })),
    field("Token or invitation", h("input.mono", { type: "password", name: "secret", required: true, autocomplete: "off" })),
    h("button", { class: !methods.length && "primary" }, "Sign in"),
    h("p.muted", "Paste the secret ID of an ACL token, or your invitation. An operator creates one with ", h("code.whole", "encamp cluster invite"), "."),
    h("p.muted", "If the command already works on this computer, ", h("code.whole", "encamp ui"), " signs you in."))));
}

export function account(page) {
  if (session.hasAcls && !session.token) return signIn(page);
  page.title = "Your token";
  if (!session.token) return () => [heading("Open access"), notice("warn", "This cluster has no ACLs. Anyone who can reach the web UI has full access.")];
  const { Name, Type, AccessorID, Policies, Roles, ExpirationTime } = session.token;
  const signOut = () => (token.set(""), location.assign(to.page("")));
  return () => [
    heading(Name || page.title, { actions: button("Sign out", signOut) }),
    problem && notice("bad", problem),
    facts([
      ["Type", Type], ["Accessor", mono(AccessorID)], ["Policies", Policies?.join(", ")], ["Roles", Roles?.map((each) => each.Name).join(", ")],
      ["Expires", ExpirationTime ? ago(ExpirationTime) : "never"], ["Namespaces", session.namespaces.join(", ")],
    ]),
  ];
}

/** For a cluster whose servers allow only the basic routes over HTTP. */
export function closed(page) {
  page.title = "Not enabled";
  const choice = (title, text, setting) => card(title, [h("p.note", text), h("pre.code", setting)]);
  return () => h(".narrow",
    heading("The web UI is not enabled", { note: "This cluster does not allow reading or changing jobs over HTTP. Add one of these settings to the configuration of all servers, and restart them." }),
    choice("With tokens", ["Users sign in, and have the rights of their tokens. ", h("code.whole", "encamp help acls"), " has the steps."], "acl { enabled = true }"),
    choice("Without tokens", "Every user and every task that reaches this port may then do everything.", 'http { access = "open" }'));
}
