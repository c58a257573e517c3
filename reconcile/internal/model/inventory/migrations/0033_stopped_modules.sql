-- Modules that stay assigned but run nothing.
CREATE TABLE mesh.stopped_modules (
  module text PRIMARY KEY
);
