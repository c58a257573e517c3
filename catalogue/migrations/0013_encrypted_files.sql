-- The SOPS files that the mesh.json names, in base64 by path.
ALTER TABLE mesh_files ADD COLUMN encrypted jsonb;

-- An earlier release may have refused fields that are valid now.
UPDATE repositories SET reader = 0 WHERE id IN (SELECT repository_id FROM mesh_files WHERE error <> '');
