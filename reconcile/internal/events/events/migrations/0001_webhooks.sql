CREATE TABLE mesh.webhooks (
  id text PRIMARY KEY,
  url text NOT NULL,
  types text[] NOT NULL,
  created timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  created_by text NOT NULL,
  after bigint NOT NULL,             -- the newest event when it was added: it gets what came later
  problem text NOT NULL DEFAULT '',
  attempts int NOT NULL DEFAULT 0,   -- in a row, while it does not answer
  due timestamptz NOT NULL DEFAULT mesh.mesh_now()
);
-- What a webhook has not taken, in the order of the events. A row goes when it was taken.
CREATE TABLE mesh.webhook_deliveries (
  position bigserial PRIMARY KEY,
  webhook text NOT NULL REFERENCES mesh.webhooks ON DELETE CASCADE,
  event text NOT NULL,
  subject text NOT NULL,
  body jsonb NOT NULL,
  attempts int NOT NULL DEFAULT 0,
  since timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  due timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  dead boolean NOT NULL DEFAULT false
);
CREATE INDEX webhook_deliveries_order ON mesh.webhook_deliveries (webhook, subject, position) WHERE NOT dead;
CREATE INDEX webhook_deliveries_dead ON mesh.webhook_deliveries (webhook) WHERE dead;
