-- Set while the heal policy has moved a replica and has not yet deployed it.
ALTER TABLE reservations ADD COLUMN replacement jsonb;
