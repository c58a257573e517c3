-- One look at what the registry holds, and what became of its plan.
CREATE TABLE retentions (
  id text PRIMARY KEY,
  keep int NOT NULL CHECK (keep >= 1),
  grace interval NOT NULL,
  carried boolean NOT NULL,
  asked_by text NOT NULL,            -- '' where the controller looked by itself
  asked_at timestamptz NOT NULL DEFAULT mesh_now(),
  state text NOT NULL DEFAULT 'looking',
  plan jsonb,                        -- without its items
  begun_at timestamptz,              -- somebody said yes
  deleted_at timestamptz,            -- the end of the last batch
  trouble text NOT NULL DEFAULT '',
  freed jsonb
);
CREATE INDEX retentions_asked ON retentions (asked_at DESC);

-- What goes, in the order in which it does.
CREATE TABLE retention_items (
  retention text NOT NULL REFERENCES retentions ON DELETE CASCADE,
  position int NOT NULL,
  repository text NOT NULL,
  digest text NOT NULL,
  earlier text[] NOT NULL,           -- lists of referrers that go with it
  bytes bigint NOT NULL,
  since timestamptz NOT NULL,
  state text NOT NULL DEFAULT '' CHECK (state IN ('', 'deleted', 'left', 'failed')),
  PRIMARY KEY (retention, position)
);

-- Since when nothing needs what the registry holds. Registries tell no age.
CREATE TABLE unneeded (
  repository text NOT NULL,
  digest text NOT NULL,
  since timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (repository, digest)
);
