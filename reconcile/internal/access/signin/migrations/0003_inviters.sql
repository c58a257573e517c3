-- An unused invitation ends with the operator who created it.
ALTER TABLE mesh.signin_links ADD COLUMN invited_by text REFERENCES mesh.operators ON DELETE CASCADE;
CREATE INDEX ON mesh.signin_links (invited_by);

-- The creator of the last invitation that the operator accepted.
ALTER TABLE mesh.signin_passwords ADD COLUMN invited_by text NOT NULL DEFAULT '';
