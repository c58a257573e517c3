-- The nodes that report an ingress, and the routing table that each was last sent.
CREATE TABLE ingresses (
  node text PRIMARY KEY REFERENCES nodes ON DELETE CASCADE,
  port int NOT NULL,
  generation bigint NOT NULL,       -- of the last declaration that the node has seen
  reported_version bigint NOT NULL,
  sent_version bigint NOT NULL DEFAULT 0,
  sent_digest text NOT NULL DEFAULT '',
  sent_at timestamptz NOT NULL DEFAULT mesh_now(),
  command text NOT NULL DEFAULT '',
  unanswered_since timestamptz,     -- when the first table since the node's last report was sent
  confirmed_at timestamptz NOT NULL DEFAULT mesh_now()
);

-- Private keys are in the secret store, under the certificate's ID.
CREATE TABLE ingress_certificates (
  source text NOT NULL,
  name text NOT NULL,
  id text NOT NULL,
  hosts text[] NOT NULL,
  chain text NOT NULL,
  expires_at timestamptz NOT NULL,
  renew_at timestamptz NOT NULL,
  PRIMARY KEY (source, name)
);

CREATE TABLE acme_account (
  singleton boolean PRIMARY KEY DEFAULT true CHECK (singleton),
  settings jsonb,                   -- NULL while ACME is off
  thumbprint text NOT NULL DEFAULT '' -- empty until the account's key has been created
);

-- Orders that have been attempted and have not succeeded yet.
CREATE TABLE acme_orders (
  host text PRIMARY KEY,
  attempts int NOT NULL,
  error text NOT NULL DEFAULT '',
  retry_at timestamptz NOT NULL
);
