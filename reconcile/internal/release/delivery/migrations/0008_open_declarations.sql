-- Each report acknowledges its node's open declarations. The planner uses the partial index for that, because it is
-- usually empty; without the node as its key, each report during a large push would read all of it.
CREATE INDEX declarations_open_by_node ON declarations (node) WHERE acknowledged_at IS NULL;
DROP INDEX declarations_open;
