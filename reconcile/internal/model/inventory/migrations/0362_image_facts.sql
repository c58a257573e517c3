-- What the builder reported about a manifest's images, by artifact name. It is null if an older builder built it.
ALTER TABLE manifest_documents ADD COLUMN images jsonb;
-- The Compose variables that decided what was built.
ALTER TABLE manifest_documents ADD COLUMN build_variables text[];
