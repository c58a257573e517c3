-- Has a row while the internal ports answer every machine. An upgraded mesh starts that way.
CREATE TABLE open_ports (
  singleton boolean PRIMARY KEY DEFAULT true CHECK (singleton)
);

INSERT INTO open_ports SELECT true WHERE EXISTS (SELECT FROM nodes);

-- The networks that operators have admitted besides the nodes.
CREATE TABLE allowed_sources (
  network cidr PRIMARY KEY
);

CREATE TABLE admissions (
  node        text PRIMARY KEY REFERENCES nodes (name) ON DELETE CASCADE,
  source      text NOT NULL DEFAULT '',     -- address of the node's last authenticated request
  resolved    text[] NOT NULL DEFAULT '{}', -- addresses of its public host name
  status      jsonb,                        -- as last reported, to detect a change
  sent_digest text NOT NULL DEFAULT '',
  sent_at     timestamptz,
  command     text NOT NULL DEFAULT ''
);
