-- Commands to hosts. A row outlives its command for as long as its key has to be known.
CREATE TABLE commands (
  id text PRIMARY KEY,
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  kind text NOT NULL,
  key text NOT NULL DEFAULT '',            -- of idempotency; '' is none
  payload jsonb,                           -- until it has ended: it may hold what nobody is to read later
  state text NOT NULL DEFAULT 'pending',
  note text NOT NULL DEFAULT '',           -- why it waits
  asked_by text NOT NULL DEFAULT '',
  asked_at timestamptz NOT NULL DEFAULT mesh_now(),
  not_after timestamptz NOT NULL,
  timeout interval NOT NULL,               -- once accepted
  sent_at timestamptz,
  accepted_at timestamptz,
  ended_at timestamptz,
  reason text NOT NULL DEFAULT '',
  message text NOT NULL DEFAULT '',
  result bytea                             -- for a few minutes
);
CREATE UNIQUE INDEX commands_key ON commands (node, key) WHERE key <> '';
CREATE INDEX commands_open ON commands (node, asked_at) WHERE ended_at IS NULL;
CREATE INDEX commands_ended ON commands (ended_at);
