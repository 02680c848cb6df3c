// An OpenID provider made with the npm package `oidc-provider`. It has a new signing key at each start.
// Usage, in a folder with `node_modules`, `server.pem` and `server.key`: node provider.mjs ISSUER REDIRECT_URI
//
// The claims in `claims.json` replace those of each ID token, which is then signed again.

import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";
import { text } from "node:stream/consumers";

const { default: Provider } = await import(createRequire(`${process.cwd()}/`).resolve("oidc-provider"));
const [issuer, redirect] = process.argv.slice(2);
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
const GROUPS = { carl: ["family"], gina: ["family"] };
const FORM = `<!doctype html><title>Provider</title>
  <form method="post"><label>Account <input name="account"></label><button>Continue</button></form>`;

const provider = new Provider(issuer, {
  clients: [{ client_id: "muster", client_secret: "open sesame", redirect_uris: [redirect] }],
  jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), kid: randomUUID() }] },
  cookies: { keys: [randomUUID()] },
  claims: { openid: ["sub"], profile: ["preferred_username"], email: ["email"], groups: ["groups"] },
  features: { devInteractions: { enabled: false } },
  pkce: { required: () => true },
  findAccount: (_, accountId) => {
    const name = accountId.replace("id-", "");
    return { accountId, claims: () => ({ sub: accountId, preferred_username: name, groups: GROUPS[name] ?? ["guests"] }) };
  },
});

async function logIn({ req, res }) {
  const accountId = `id-${new URLSearchParams(await text(req)).get("account")}`;
  const { params } = await provider.interactionDetails(req, res);
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  return provider.interactionResult(req, res, { login: { accountId }, consent: { grantId: await grant.save() } });
}

function alter(token) {
  const [header, payload] = token.split(".");
  const claims = { ...JSON.parse(Buffer.from(payload, "base64url")), ...JSON.parse(readFileSync("claims.json")) };
  const signed = `${header}.${Buffer.from(JSON.stringify(claims)).toString("base64url")}`;
  return `${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`;
}

provider.use(async (context, next) => {
  if (!context.path.startsWith("/interaction/")) {
    await next();
    if (context.body?.id_token) context.body.id_token = alter(context.body.id_token);
  } else if (context.method === "POST") context.redirect(await logIn(context));
  else context.body = FORM;
});

const tls = { cert: readFileSync("server.pem"), key: readFileSync("server.key") };
createServer(tls, provider.callback()).listen(new URL(issuer).port);
