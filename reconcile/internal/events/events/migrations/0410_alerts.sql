-- See webhookOptions. A webhook without any is posted to as before.
ALTER TABLE mesh.webhooks ADD COLUMN options jsonb NOT NULL DEFAULT '{}';
-- The problems that a webhook was told about, and that have not ended.
CREATE TABLE mesh.webhook_problems (
  webhook text NOT NULL REFERENCES mesh.webhooks ON DELETE CASCADE,
  problem text NOT NULL,
  variant text NOT NULL,
  sent timestamptz NOT NULL,
  PRIMARY KEY (webhook, problem)
);
-- The watched checks of mesh doctor that had findings in the last run.
CREATE TABLE mesh.failing_checks (
  name text PRIMARY KEY,
  weight int NOT NULL,   -- in the last run
  published int NOT NULL -- the part of the weight that events have reported
);
