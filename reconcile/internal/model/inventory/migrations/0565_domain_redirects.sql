-- The URL to which an added host name redirects. It is empty if the name serves the module.
ALTER TABLE mesh.domains ADD COLUMN redirect text NOT NULL DEFAULT '';
