-- The mesh's own backup follows the newest push, which is read every few seconds.
CREATE INDEX declarations_pushed ON declarations (pushed_at);
