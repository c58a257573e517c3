-- The mesh's own backup follows the newest release, which is read every few seconds.
CREATE INDEX releases_finished ON mesh.releases (finished_at);
