-- Everything of one registry being brought to another, by the node of the other ('' is the
-- foundation's). A copy that is a move makes the other the one in use once it has everything.
CREATE TABLE registry_copies (
  node text PRIMARY KEY REFERENCES registries ON DELETE CASCADE,
  source text NOT NULL,
  use boolean NOT NULL,
  state text NOT NULL CHECK (state IN ('copying', 'waiting', 'done')),
  done int NOT NULL DEFAULT 0,
  total int NOT NULL DEFAULT 0,
  bytes bigint NOT NULL DEFAULT 0,
  message text NOT NULL DEFAULT '',
  missing text[] NOT NULL DEFAULT '{}',
  asked_at timestamptz NOT NULL DEFAULT mesh_now(),
  completed_at timestamptz
);
