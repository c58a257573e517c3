-- The mesh's own backup follows the newest push and release, which are read every few seconds.
CREATE INDEX declarations_pushed ON mesh.declarations (pushed_at);
CREATE INDEX releases_finished ON mesh.releases (finished_at);
