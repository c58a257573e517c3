-- A forgotten plugin keeps its row while it runs, so that a restart does not require it again.
ALTER TABLE required_plugins ADD COLUMN forgotten boolean NOT NULL DEFAULT false;
