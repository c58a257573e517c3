-- The document of every manifest that a module had, as long as the registry has what it names.
CREATE TABLE manifest_documents (
  module text NOT NULL,
  digest text NOT NULL,
  document jsonb NOT NULL,
  recorded_at timestamptz NOT NULL DEFAULT mesh_now(), -- last made the one of its module
  PRIMARY KEY (module, digest)
);
INSERT INTO manifest_documents SELECT module, digest, document, recorded_at FROM manifests;

-- The manifest that a node gets of a module; NULL is the newest. One that a rollback has pinned
-- holds for as long as what was rolled back is the newest.
ALTER TABLE assignments
  ADD COLUMN pinned text,
  ADD COLUMN rolled_back text,
  ADD FOREIGN KEY (module, pinned) REFERENCES manifest_documents,
  ADD CHECK (rolled_back IS NULL OR pinned IS NOT NULL);
