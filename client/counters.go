package client

import (
	"context"
	"iter"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Counter is a handle to a topic of type "counter", which keeps a running sum for each key. It is safe for
// concurrent use.
type Counter struct {
	c     *Client
	topic string
}

// Counter returns a handle to a counter topic. It does not contact the broker.
func (c *Client) Counter(topic string) *Counter { return &Counter{c, topic} }

// Sum is the key and value of a counter.
type Sum struct {
	Key []byte
	Sum int64
	// Deleted indicates that the counter no longer exists, in which case Sum is 0. It is set only by
	// [Counter.Watch].
	Deleted bool
	// Expires is the expiry time, or zero if the counter does not expire.
	Expires time.Time
}

// Add adds delta to the counter for key and returns the new sum. A new counter starts at 0. An add that would
// overflow an int64 is rejected and changes nothing.
//
// If a response is lost, Add retries until the client stops reconnecting, and the delta is counted once. If the
// error is [github.com/quirelog/quire/status.Unknown], the delta may have been added. With [MessageID] or
// [Sequence] the add counts once even if a restarted program repeats it.
//
// With [TTL], the counter expires that long after this add and then restarts at 0. With both TTL and [KeepTTL],
// the time counts from the first add. Without TTL, the expiry is unchanged.
func (k *Counter) Add(ctx context.Context, key []byte, delta int64, opts ...WriteOption) (sum int64, err error) {
	_, sum, err = k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_ADD, delta: delta}, opts)
	return sum, err
}

// Touch sets the counter to expire after ttl, or removes its expiry if ttl is 0. It fails with
// [github.com/quirelog/quire/status.KeyNotFound] if the counter does not exist.
func (k *Counter) Touch(ctx context.Context, key []byte, ttl time.Duration) error {
	_, _, err := k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_TOUCH}, []WriteOption{TTL(ttl)})
	return err
}

// Delete removes a counter, so that later adds start from 0. Deleting a missing counter is not an error. To
// reset a counter without losing concurrent adds, add the negated sum instead.
func (k *Counter) Delete(ctx context.Context, key []byte) error {
	return k.DeleteWith(ctx, key)
}

// DeleteWith is like [Counter.Delete] but accepts the option [MessageID] or [Sequence].
func (k *Counter) DeleteWith(ctx context.Context, key []byte, opts ...WriteOption) error {
	_, _, err := k.c.writeKey(ctx, keyChange{topic: k.topic, key: key, how: quirev1.WriteKeyRequest_CHANGE_DELETE}, opts)
	return err
}

// Get returns the sum for key, or 0 if the counter does not exist.
func (k *Counter) Get(ctx context.Context, key []byte, opts ...GetOption) (sum int64, err error) {
	res, err := k.read(ctx, key, opts...)
	return res.GetSum(), err
}

func (k *Counter) read(ctx context.Context, key []byte, opts ...GetOption) (*quirev1.ReadKeyResponse, error) {
	res, _, err := k.c.readKey(ctx, &quirev1.ReadKeyRequest{Topic: k.topic, Key: key, Sum: true}, opts...)
	return res, err
}

// Scan returns an iterator over the counters whose keys start with prefix. See [Cache.Scan].
func (k *Counter) Scan(ctx context.Context, prefix []byte) iter.Seq2[Sum, error] {
	return scanAll(func(cursor string) ([]Sum, string, error) { return k.ScanPage(ctx, prefix, cursor, 0) })
}

// ScanPage returns one page of a scan. See [Cache.ScanPage].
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
