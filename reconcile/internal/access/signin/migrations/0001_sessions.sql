-- operator_token is the hash of the operator's token when the row was created. The row is valid only while
-- the operator still has that token.
CREATE TABLE mesh.signin_links (
  token_sha256 bytea PRIMARY KEY,
  operator text NOT NULL REFERENCES mesh.operators ON DELETE CASCADE,
  operator_token bytea NOT NULL,
  expires timestamptz NOT NULL
);
CREATE INDEX ON mesh.signin_links (operator);

CREATE TABLE mesh.sessions (
  id text PRIMARY KEY,
  token_sha256 bytea NOT NULL UNIQUE,
  operator text NOT NULL REFERENCES mesh.operators ON DELETE CASCADE,
  operator_token bytea NOT NULL,
  method text NOT NULL,
  address text NOT NULL,
  user_agent text NOT NULL,
  created timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  expires timestamptz NOT NULL
);
CREATE INDEX ON mesh.sessions (operator);

-- At most one row. oidc is an api.OIDCProvider; its client secret is in the secret store.
CREATE TABLE mesh.signin_settings (
  singleton boolean PRIMARY KEY DEFAULT true CHECK (singleton),
  public_url text NOT NULL DEFAULT '',
  oidc jsonb
);

-- A row outlives its operator, so that a name in the audit log always means the same person.
CREATE TABLE mesh.oidc_identities (
  issuer text NOT NULL,
  subject text NOT NULL,
  operator text NOT NULL UNIQUE,
  PRIMARY KEY (issuer, subject)
);
