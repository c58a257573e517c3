-- The recovery of the modules that followed the last restore of the mesh, if that was from the target.
CREATE TABLE recovery (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  active boolean NOT NULL,                  -- it has been started, and has steps left
  state jsonb NOT NULL
);
