-- clock_offset is a report's own time minus its arrival time. Every report since clock_offset_since has had about that offset.
ALTER TABLE reports ADD COLUMN clock_offset interval, ADD COLUMN clock_offset_since timestamptz;
