-- An application enqueues a job in its own transaction:
--
--   INSERT INTO outbox (key, value) VALUES ('ada', 'welcome, Ada');
--
-- The size limits keep a batch within one Quire transaction, so that no row can block the relay.
CREATE TABLE outbox (
    id    bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    key   bytea CHECK (length(key) <= 1024),
    value bytea NOT NULL CHECK (length(value) <= 32768),
    batch text -- set by the relay
);
CREATE INDEX ON outbox (batch) WHERE batch IS NOT NULL;
