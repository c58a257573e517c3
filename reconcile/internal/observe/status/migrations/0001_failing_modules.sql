-- The modules whose last health event is module.failing, and the reason in that event.
CREATE TABLE mesh.failing_modules (
  module text PRIMARY KEY,
  reason text NOT NULL
);
