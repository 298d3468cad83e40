package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// Cache reads and writes a topic of type "cache": each key has the value that was put
// last, until it is deleted or expires. A Get sees every Put that was acknowledged before
// it began. It is safe for concurrent use.
type Cache struct {
	c     *Client
	topic string
}

// Cache gives the topic as a cache. Nothing is sent before its first use.
func (c *Client) Cache(topic string) *Cache { return &Cache{c, topic} }

// Item is a key with its value.
type Item struct {
	Key   []byte
	Value []byte
	// Version names this value of the key: an opaque token, see [IfVersion].
	Version string
	// Expires is zero for a value that stays.
	Expires time.Time
	// Written is when the broker took the value.
	Written time.Time
}

// Put gives a key a value, of at most the topic's max-value-bytes, and says its version. A value
// stays for ever unless [TTL] says otherwise, also if the one before it was to expire: [KeepTTL]
// keeps that. After [github.com/quirelog/quire/status.Unknown] the value may be there.
func (k *Cache) Put(ctx context.Context, key, value []byte, opts ...PutOption) (version string, err error) {
	version, _, err = k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_PUT, value: value}, opts)
	return version, err
}

// Touch has the value of a key expire after ttl from now, or stay for 0. It is a put of the value
// that is there, whoever changes that meanwhile: the value has a new version. Without one it is
// [github.com/quirelog/quire/status.KeyNotFound]. The only option is [IfVersion].
func (k *Cache) Touch(ctx context.Context, key []byte, ttl time.Duration, opts ...PutOption) (version string, err error) {
	touch := keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_TOUCH}
	version, _, err = k.c.writeKey(ctx, touch, append(opts[:len(opts):len(opts)], TTL(ttl)))
	return version, err
}

// Delete takes the value of a key away. A key that has none is no error.
func (k *Cache) Delete(ctx context.Context, key []byte, opts ...PutOption) error {
	_, _, err := k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_DELETE}, opts)
	return err
}

// GetOption says what the answer of a [Cache.Get] or a [Counter.Get] rests on. By default that
// is a lease of the broker that takes the writes: it sees all that was acknowledged before, as
// long as the clocks of brokers run about equally fast.
type GetOption func(*getConfig)

type getConfig struct{ by quirev1.ReadBy }

// ByQuorum has a majority of the brokers confirm the answer. It takes a round trip more, and
// needs no clock.
func ByQuorum() GetOption {
	return func(cfg *getConfig) { cfg.by = quirev1.ReadBy_READ_BY_QUORUM }
}

// StaleOK takes what the broker at the other end of the connection knows, if it has a copy: the
// newest writes may be missing. It is answered also while no other broker can be reached.
func StaleOK() GetOption {
	return func(cfg *getConfig) { cfg.by = quirev1.ReadBy_READ_BY_ANY }
}

// Get gives the value of a key; found is false if it has none. Of a log with the setting key-index it is the newest
// record of the key.
func (k *Cache) Get(ctx context.Context, key []byte, opts ...GetOption) (item Item, found bool, err error) {
	return k.GetVersion(ctx, key, "", opts...)
}

// GetVersion gives the value that a key had in a version, as long as the broker has it.
func (k *Cache) GetVersion(ctx context.Context, key []byte, version string, opts ...GetOption) (item Item, found bool, err error) {
	res, value, err := k.c.readKey(ctx, &quirev1.ReadKeyRequest{Topic: k.topic, Key: key, Version: version}, opts...)
	if err != nil || !res.Found {
		return Item{}, false, err
	}
	return Item{key, value, res.Version, ident.Timestamp(res.ExpiryUs).Time(), ident.Timestamp(res.WrittenUs).Time()}, true, nil
}

func (c *Client) readKey(ctx context.Context, m *quirev1.ReadKeyRequest, opts ...GetOption) (*quirev1.ReadKeyResponse, []byte, error) {
	var cfg getConfig
	for _, o := range opts {
		o(&cfg)
	}
	m.By = cfg.by
	var res quirev1.ReadKeyResponse
	value, err := c.do(ctx, call{
		typ: wire.TypeReadKeyRequest, req: m, want: wire.TypeReadKeyResponse, resp: &res, again: always,
		doing: "reading %s", topic: m.Topic,
	})
	return &res, value, err
}
