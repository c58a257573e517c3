-- The SQL of each plugin migration, so that an installer without the plugin can recreate its tables.
-- Rows remain after a plugin is removed, as its tables do.
CREATE TABLE plugin_migrations (
  name text PRIMARY KEY,
  script text NOT NULL
);
