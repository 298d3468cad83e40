package api

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv/optimistic"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// The topics of a tenant's Redis database.
const (
	RedisStringTopic = "redis"
	RedisStreamTopic = catalog.RedisStreamTopic
	// RedisMessageTopic holds published messages long enough for subscribers to read them.
	RedisMessageTopic = "redis.messages"
)

// RedisTopics holds the names of the topics that store one tenant's Redis data.
type RedisTopics struct{ Strings, Streams, Messages string }

func redisTopicsOf(tenant string) RedisTopics {
	name := func(topic string) string {
		return catalog.Name{Tenant: tenant, Namespace: catalog.DefaultNamespace, Topic: topic}.Short()
	}
	return RedisTopics{name(RedisStringTopic), name(RedisStreamTopic), name(RedisMessageTopic)}
}

// RedisPrefix maps the keys that start with Text to Topic, where they are stored without the prefix. The keys of a
// cache topic are strings, and the keys of a log with a key index are streams.
type RedisPrefix struct{ Text, Topic string }

// RedisConfig configures a RedisStore.
type RedisConfig struct {
	// Log receives messages for operators. If it is nil, they are discarded.
	Log *slog.Logger
	// Prefixes map keys to other topics. The first prefix that matches a key, and whose topic belongs to the
	// client's tenant, applies.
	Prefixes     []RedisPrefix
	StreamLimits RedisStreamLimits
}

// RedisStore is the state that the Redis clients of a broker share. It is safe for concurrent use.
type RedisStore struct {
	backend  *Backend
	prefixes []RedisPrefix
	streams  *redisstreams.Store
	txns     *optimistic.Engine
	log      *slog.Logger
}

// NewRedisStore returns a store that works until ctx is done. The caller must also call Run and CreateTopics.
func (s *Service) NewRedisStore(ctx context.Context, cfg RedisConfig) *RedisStore {
	streams := redisstreams.Config{Broker: s.cfg.Backend.RedisStreams, Log: cfg.Log, Limits: cfg.StreamLimits}
	for _, p := range cfg.Prefixes {
		streams.Topics = append(streams.Topics, p.Topic)
	}
	store := redisstreams.New(ctx, streams)
	if s.cfg.Eraser != nil {
		s.cfg.Eraser.UseStreams(store)
	}
	st := &RedisStore{
		backend: &s.cfg.Backend, prefixes: cfg.Prefixes, streams: store,
		log: cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)),
	}
	st.txns = optimistic.New(txnStore{st.backend.State, st.backend.Reader, st.backend.Keys}, func(ctx context.Context, at *RedisKey) (stream, hidden bool, err error) {
		return st.inspect(ctx, at, false)
	})
	return st
}

// txnStore implements optimistic.Store.
type txnStore struct {
	StateBackend
	ReadBackend
	KeyBackend
}

// Run reclaims the space of streams in the background. It returns when the store has stopped.
func (st *RedisStore) Run() { st.streams.Run() }

// StreamBytes returns the estimated memory of the loaded streams.
func (st *RedisStore) StreamBytes() int64 { return st.streams.CachedBytes() }

// Now returns the current time of the clock that determines key expiry.
func (st *RedisStore) Now() ident.Timestamp { return st.backend.State.Now() }

// CreateTopics creates the topics of the default tenant. Other tenants get theirs with their first permitted request.
func (st *RedisStore) CreateTopics(ctx context.Context) error {
	return st.createTopics(ctx, redisTopicsOf(DefaultTenant))
}

// createTopics creates the topics that do not exist. Each is limited to one range, so that one leader orders all of
// its writes. Operators can raise the limit.
func (st *RedisStore) createTopics(ctx context.Context, names RedisTopics) error {
	for _, t := range []struct {
		name     string
		typ      TopicType
		settings map[string]string
	}{
		{names.Strings, CacheTopic, map[string]string{}},
		{names.Streams, LogTopic, map[string]string{"key-index": "true"}},
		// As in Redis, messages are only for current subscribers, so they are acknowledged without a sync and retained
		// briefly.
		{names.Messages, LogTopic, map[string]string{"ack": "primary", "fsync": "never", "retention-age": "10m", "segment-age": "10m"}},
	} {
		_, err := st.backend.Reader.Topic(t.name)
		if status.CodeOf(err) == status.TopicNotFound {
			t.settings["max-ranges"], t.settings["max-value-bytes"] = "1", "8128KiB"
			_, err = st.backend.Tenants.CreateTopic(ctx, t.name, t.typ, t.settings)
		}
		if err != nil && status.CodeOf(err) != status.TopicExists { // another broker may have created it first
			return err
		}
	}
	return nil
}

// Redis is one connection's access to its tenant's Redis database.
//
// A Redis command can take several calls, and must have no effect if it is rejected. So Admit or AdmitKeys
// first checks permissions and quotas for the whole command, which is called admitting it. The calls that
// change or return data check the permission again. Admission is not safe for concurrent use.
type Redis struct {
	// Topics names the topics that store the tenant's Redis data. It must not be modified.
	Topics RedisTopics

	s        *Session
	store    *RedisStore
	prefixes []RedisPrefix
	// hasTopics is set once Topics are known to exist.
	hasTopics  bool
	beforeWait func()
	// delegated is set if the client is connected to another broker.
	delegated *delegatedClient
}

// Redis returns the session's operations on a Redis database. beforeWait is called before a command waits for
// the client's quota, so that the server can first send the replies to earlier commands.
func (s *Session) Redis(store *RedisStore, beforeWait func()) *Redis {
	r := &Redis{Topics: redisTopicsOf(s.Tenant()), s: s, store: store, hasTopics: s.Tenant() == DefaultTenant, beforeWait: beforeWait}
	for _, p := range store.prefixes {
		if name, _ := catalog.ParseName(p.Topic); name.Tenant == s.Tenant() || s.isUnrestricted() {
			r.prefixes = append(r.prefixes, p)
		}
	}
	return r
}

// MayBlock reports whether Admit or AdmitKeys can block, either on the client's quota or while the tenant's
// topics are created.
func (r *Redis) MayBlock() bool { return r.s.HasQuota() || !r.hasTopics }

// SyncsStrings reports whether each write of a Redis string is synced to disk. The second result is false if
// the topic that stores strings does not exist yet.
func (r *Redis) SyncsStrings() (syncs, known bool) {
	t, err := r.s.backend.Reader.Topic(r.Topics.Strings)
	return err == nil && t.Settings.Values()["fsync"] == "always", err == nil
}

// EvictsStrings reports whether Redis strings are evicted when key memory is full.
func (r *Redis) EvictsStrings() bool {
	t, err := r.s.backend.Reader.Topic(r.Topics.Strings)
	return err == nil && t.Settings.Evict
}

// HasSeveralRanges reports whether a topic is split at present.
func (r *Redis) HasSeveralRanges(topic string) bool {
	t, err := r.s.backend.Reader.Topic(topic)
	return err == nil && t.ActiveRanges() > 1
}

// RedisKey identifies where a Redis key is stored.
type RedisKey = optimistic.Location

// Locate returns the topics that can store a Redis key, and the key with any configured prefix removed.
func (r *Redis) Locate(key []byte) RedisKey {
	for _, p := range r.prefixes {
		rest, ok := bytes.CutPrefix(key, []byte(p.Text))
		if !ok {
			continue
		}
		t, err := r.s.backend.Reader.Topic(p.Topic)
		switch {
		case err != nil:
			// Ignore the lookup error here. The command fails with it when it accesses the topic.
			return RedisKey{Strings: p.Topic, Streams: p.Topic, Key: rest}
		case t.Type == LogTopic:
			return RedisKey{Streams: p.Topic, Key: rest}
		}
		return RedisKey{Strings: p.Topic, Key: rest}
	}
	return RedisKey{Strings: r.Topics.Strings, Streams: r.Topics.Streams, Key: key}
}
