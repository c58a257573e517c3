-- The domain of default host names. It has at most one row.
CREATE TABLE mesh.default_domain (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  domain text NOT NULL
);

-- Host names that belong to a module without being in its module.json.
CREATE TABLE mesh.domains (
  host text PRIMARY KEY,
  module text NOT NULL,
  container text NOT NULL,    -- '' is the module's first
  is_default boolean NOT NULL -- stored at the first push of a route without a host; otherwise an operator added it
);
