-- The commits that the catalogue has read, for display. A hash determines the other columns.
CREATE TABLE commits (
  hash text PRIMARY KEY,
  subject text NOT NULL,
  author text NOT NULL,
  committed_at timestamptz NOT NULL,
  seen_at timestamptz NOT NULL DEFAULT mesh_now()
);
