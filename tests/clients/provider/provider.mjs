// An OpenID Connect provider with rotating refresh tokens. Its argument is the JSON that tests/lab/providers.py writes.

import Provider from "oidc-provider";

const { port, issuer, client, secret, redirects, tokenSeconds, people } = JSON.parse(process.argv[2]);
const claimsOf = (sub) => ({ sub, email: `${sub}@corp.example`, email_verified: true, groups: people[sub] });

new Provider(issuer, {
  clients: [{ client_id: client, client_secret: secret, redirect_uris: redirects, grant_types: ["authorization_code", "refresh_token"] }],
  claims: { openid: ["sub"], email: ["email", "email_verified"], profile: ["groups"] },
  conformIdTokenClaims: false,
  features: { revocation: { enabled: true } },
  pkce: { required: () => true },
  ttl: { IdToken: tokenSeconds },
  rotateRefreshToken: true,
  findAccount: (_, sub) => ({ accountId: sub, claims: () => claimsOf(sub) }),
}).listen(port, "127.0.0.1");
