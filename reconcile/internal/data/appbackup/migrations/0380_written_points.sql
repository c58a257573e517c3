-- The restore points that hosts have written by themselves and still report. One that was erased is thus not listed again.
CREATE TABLE reported_points (
  id text PRIMARY KEY,
  node text NOT NULL
);
