-- The address range of the private network. Without a row, the mesh uses the default range.
CREATE TABLE private_network (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  address_range cidr NOT NULL
);
