ALTER TABLE commands ADD COLUMN batch text NOT NULL DEFAULT '';   -- the one it belongs to; '' is none
CREATE INDEX commands_batch ON commands (batch) WHERE batch <> '';
