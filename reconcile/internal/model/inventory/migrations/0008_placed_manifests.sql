-- The manifests that nodes get: the newest of each module, and what is pinned.
CREATE VIEW placed_manifests AS
SELECT module, digest, document FROM manifests
UNION ALL
SELECT module, digest, document FROM manifest_documents d
WHERE EXISTS (SELECT FROM assignments a WHERE a.module = d.module AND a.pinned = d.digest);
CREATE INDEX assignments_pinned ON assignments (module, pinned) WHERE pinned IS NOT NULL;
