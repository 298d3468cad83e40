package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Cache is a handle to a topic of type "cache", a key-value store. Each key holds its latest value until it is
// deleted or expires. A Get observes every Put that was acknowledged before the Get started. A Cache is safe
// for concurrent use.
//
// All methods also work on a log with the key-index setting, where the value of a key is its newest record. Each write
// then appends a record that stays until retention removes it.
type Cache struct {
	c     *Client
	topic string
}

// Cache returns a handle to a cache, or to the keys of a log with key-index. It does not contact the broker.
func (c *Client) Cache(topic string) *Cache { return &Cache{c, topic} }

// Item is a cache entry.
type Item struct {
	Key   []byte
	Value []byte
	// Version is an opaque token that identifies this value of the key. See [IfVersion].
	Version string
	// Expires is the expiry time, or zero if the value does not expire.
	Expires time.Time
	// Written is the time at which the broker stored the value.
	Written time.Time
}

// Put sets the value of key and returns its new version. The value must not exceed the topic's max-value-bytes
// setting.
//
// The value does not expire unless [TTL] is given. Put clears any previous expiry; use [KeepTTL] to preserve
// it. If the error is [github.com/quirelog/quire/status.Unknown], the value may have been stored.
func (k *Cache) Put(ctx context.Context, key, value []byte, opts ...WriteOption) (version string, err error) {
	version, _, err = k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_PUT, value: value}, opts)
	return version, err
}

// Touch sets the value of key to expire after ttl, or removes its expiry if ttl is 0. It atomically rewrites
// the current value and returns the new version. It fails with [github.com/quirelog/quire/status.KeyNotFound]
// if the key has no value. [IfVersion] makes it conditional.
func (k *Cache) Touch(ctx context.Context, key []byte, ttl time.Duration, opts ...WriteOption) (version string, err error) {
	touch := keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_TOUCH}
	version, _, err = k.c.writeKey(ctx, touch, append(opts[:len(opts):len(opts)], TTL(ttl)))
	return version, err
}

// Delete removes the value of key. Deleting a missing key is not an error.
func (k *Cache) Delete(ctx context.Context, key []byte, opts ...WriteOption) error {
	_, _, err := k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_DELETE}, opts)
	return err
}

// GetOption selects the consistency of [Cache.Get] and [Counter.Get]. By default, the leader serves the read
// under its lease. The read then observes all previously acknowledged writes, provided that the brokers' clocks
// run at about the same rate.
type GetOption func(*getConfig)

type getConfig struct{ by quirev1.ReadBy }

// ByQuorum confirms the read with a majority of the replicas. It costs an extra round trip but does not depend
// on clocks.
func ByQuorum() GetOption {
	return func(cfg *getConfig) { cfg.by = quirev1.ReadBy_READ_BY_QUORUM }
}

// StaleOK lets the connected broker serve the read from its own replica, if it has one. The result may miss
// recent writes, but is available even when no other broker is reachable.
func StaleOK() GetOption {
	return func(cfg *getConfig) { cfg.by = quirev1.ReadBy_READ_BY_ANY }
}

// Get returns the value of key. found is false if the key has no value.
func (k *Cache) Get(ctx context.Context, key []byte, opts ...GetOption) (item Item, found bool, err error) {
	return k.GetVersion(ctx, key, "", opts...)
}

// GetVersion returns the given version of a key's value, if the broker still retains it.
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
	call := newCall(m, &res, "reading %s")
	call.topic = m.Topic
	value, err := c.do(ctx, call)
	return &res, value, err
}
