-- Builds are kept for good. What is asked at every look at the mesh, and while requests are held,
-- finds its few rows all the same.
CREATE INDEX builds_builder ON builds (builder, ended_at DESC);
CREATE INDEX builds_recorded ON builds (recorded_at);
CREATE INDEX builds_place ON builds (repository, path);
