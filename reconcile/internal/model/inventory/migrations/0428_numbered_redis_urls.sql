-- The modules whose Redis URL ends in /0. The path overrides the number that a client configures, so removing it would change
-- which keys they see. A row outlives the database, which a backup can bring back.
CREATE TABLE mesh.numbered_redis_urls (
  module text PRIMARY KEY
);

INSERT INTO mesh.numbered_redis_urls SELECT DISTINCT module FROM mesh.databases WHERE provider = 'mesh-redis';
