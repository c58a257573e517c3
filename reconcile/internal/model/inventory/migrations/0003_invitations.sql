-- Who may join: one invitation for each name, the newest.
CREATE TABLE invitations (
  node text PRIMARY KEY CHECK (node ~ '^[a-z][a-z0-9-]{0,62}$'),
  nonce_sha256 bytea NOT NULL,
  labels jsonb NOT NULL DEFAULT '{}',
  rejoin boolean NOT NULL,           -- in the place of the machine that is the node now
  invited_by text NOT NULL,
  expires_at timestamptz NOT NULL,
  broker jsonb                       -- the account, sealed to the machine that joined; NULL until then
);
