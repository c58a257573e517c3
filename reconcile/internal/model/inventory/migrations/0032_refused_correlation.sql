-- The correlation ID of a rejected message. For a build result, it is the ID of the build.
ALTER TABLE refused_messages ADD COLUMN correlation_id text NOT NULL DEFAULT '';

-- Existing rows have the ID only at the start of their reason.
UPDATE refused_messages SET correlation_id = substring(reason FROM '^build ([^ ]+): ') WHERE reason ~ '^build [^ ]+: ';
