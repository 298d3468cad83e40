package client

import (
	"context"
	"iter"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// Counter reads and writes a topic of type "counter": each key has the sum of what was
// added to it. It is safe for concurrent use.
type Counter struct {
	c     *Client
	topic string
}

// Counter gives the topic as counters. Nothing is sent before its first use.
func (c *Client) Counter(topic string) *Counter { return &Counter{c, topic} }

// Sum is a counter with its sum.
type Sum struct {
	Key []byte
	Sum int64
	// Deleted: there is no such counter any more, and its sum is 0. Only a [Counter.Watch] tells it.
	Deleted bool
	// Expires is zero for a counter that stays.
	Expires time.Time
}

// Add adds to a key, which is 0 at first, and gives the sum. A sum that would leave 64 bits
// is refused and changes nothing. An add without an answer is sent again and counted once, as
// long as the client tries to reach a broker. After
// [github.com/quirelog/quire/status.Unknown] the delta may have been added.
//
// With [TTL] the counter expires so long after this add, and begins at 0 again; with [KeepTTL] as
// well, so long after the first one. An add without TTL changes no expiry. With [MessageID] or
// [Sequence] the add counts once even if a restarted program repeats it.
func (k *Counter) Add(ctx context.Context, key []byte, delta int64, opts ...PutOption) (sum int64, err error) {
	_, sum, err = k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_ADD, delta: delta}, opts)
	return sum, err
}

// Touch has a counter expire after ttl from now, or stay for 0. One that is not there is
// [github.com/quirelog/quire/status.KeyNotFound].
func (k *Counter) Touch(ctx context.Context, key []byte, ttl time.Duration) error {
	_, _, err := k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_TOUCH}, []PutOption{TTL(ttl)})
	return err
}

// Delete takes a counter away. One that is not there is no error. What is added later begins at 0:
// to take out what was counted so far, and lose nothing that is added meanwhile, add the sum with a
// minus instead.
func (k *Counter) Delete(ctx context.Context, key []byte) error {
	return k.DeleteWith(ctx, key)
}

// DeleteWith is [Counter.Delete] with the option [MessageID] or [Sequence].
func (k *Counter) DeleteWith(ctx context.Context, key []byte, opts ...PutOption) error {
	_, _, err := k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_DELETE}, opts)
	return err
}

// Get gives the sum of a key, which is 0 if there is no such counter.
func (k *Counter) Get(ctx context.Context, key []byte, opts ...GetOption) (sum int64, err error) {
	res, err := k.read(ctx, key, opts...)
	return res.GetSum(), err
}

func (k *Counter) read(ctx context.Context, key []byte, opts ...GetOption) (*quirev1.ReadKeyResponse, error) {
	res, _, err := k.c.readKey(ctx, &quirev1.ReadKeyRequest{Topic: k.topic, Key: key, Sum: true}, opts...)
	return res, err
}

// Scan goes over the counters whose keys begin with prefix, as [Cache.Scan] does.
func (k *Counter) Scan(ctx context.Context, prefix []byte) iter.Seq2[Sum, error] {
	return scanAll(func(cursor string) ([]Sum, string, error) { return k.ScanPage(ctx, prefix, cursor, 0) })
}

// ScanPage gives a part of a scan, as [Cache.ScanPage] does.
func (k *Counter) ScanPage(ctx context.Context, prefix []byte, cursor string, limit int) (sums []Sum, next string, err error) {
	page, next, err := k.scan(ctx, prefix, cursor, limit)
	for _, m := range page.GetItems() {
		sums = append(sums, Sum{Key: m.Key, Sum: m.Sum, Expires: ident.Timestamp(m.ExpiryUs).Time()})
	}
	return sums, next, err
}

func (k *Counter) scan(ctx context.Context, prefix []byte, cursor string, limit int) (*quirev1.ScanKeysResponse, string, error) {
	return k.c.scanPage(ctx, &quirev1.ScanKeysRequest{Topic: k.topic, Prefix: prefix, Sum: true}, cursor, limit)
}
