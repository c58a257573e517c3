-- The form in which events are posted: 'standard' or 'slack'.
ALTER TABLE mesh.webhooks ADD COLUMN format text NOT NULL DEFAULT 'standard';
