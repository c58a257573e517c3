-- The last attempt at each automatic action on a module.
CREATE TABLE automatic_attempts (
  module text NOT NULL,
  action text NOT NULL,
  revision text NOT NULL, -- what the action was for, such as a commit
  failures int NOT NULL,  -- consecutive; 0 if the action is done
  error text NOT NULL,
  attempted_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (module, action)
);
