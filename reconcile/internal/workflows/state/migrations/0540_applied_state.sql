-- What the applies of mesh.json have stated, as JSON in one row. It holds no secret.
CREATE TABLE mesh.applied_state (
  only_row bool PRIMARY KEY DEFAULT true CHECK (only_row),
  body bytea NOT NULL
);
