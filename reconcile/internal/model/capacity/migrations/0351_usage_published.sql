-- The end of the last hour for which usage.recorded was published.
CREATE TABLE usage_published (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  until timestamptz NOT NULL
);
