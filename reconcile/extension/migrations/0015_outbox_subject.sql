-- Serves the events of one module or node, newest first.
CREATE INDEX outbox_subject ON mesh.outbox (subject, xid, id);
