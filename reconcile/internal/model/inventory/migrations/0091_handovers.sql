-- Data that a module would leave behind after a rename, or inherit from another repository, until an operator accepts that.
CREATE TABLE mesh.handovers (
  module text NOT NULL,
  previous text NOT NULL,   -- the module that has the data: the old name, or module itself
  repository text NOT NULL, -- the repository that the data belongs to
  data text[] NOT NULL,     -- descriptions, such as "volume uploads on n1"
  PRIMARY KEY (module, previous)
);
