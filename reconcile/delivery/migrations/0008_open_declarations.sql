-- Each report acknowledges its node's open declarations. The planner uses this index for that, because it is
-- usually empty; without the node as its key, each report during a large push would read all of it.
DROP INDEX declarations_open;
CREATE INDEX declarations_open ON declarations (node) WHERE acknowledged_at IS NULL;
