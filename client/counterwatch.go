package client

import (
	"context"
	"iter"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// maxSeenVersions limits the number of counters whose version a watch remembers. Beyond that, a sum may be
// yielded twice.
const maxSeenVersions = 10_000

// Watch returns an iterator that yields a counter's sum whenever it changes. Changes in quick succession may be
// coalesced. With [WatchConfig.Retained], it starts with the current sums. Expiry produces no event: use
// [Sum.Expires]. The watch runs until ctx is done or the caller breaks out of the loop.
func (k *Counter) Watch(ctx context.Context, w WatchConfig) iter.Seq2[Sum, error] {
	return func(yield func(Sum, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		// Subscribe before listing the sums, so that no change in between is missed.
		sub, err := k.c.Subscribe(ctx, k.topic, FromEnd(), w.options()...)
		if err != nil {
			yield(Sum{}, err)
			return
		}
		defer sub.Close()
		ctx = withLongRunning(ctx, 0) // reads wait through outages, like the watch
		told := seenVersions{}
		if w.Retained && !k.retained(ctx, &w, told, yield) {
			return
		}
		for rec, err := range sub.All() {
			if err != nil {
				if !yield(Sum{}, err) {
					return
				}
				continue
			}
			if version, _ := sub.walker.current(); told.has(rec.Key, version) {
				continue
			}
			sum, err := k.current(ctx, rec.Key, told)
			if !yield(sum, err) || err != nil {
				return
			}
		}
	}
}

// seenVersions maps each key to the version of the sum that a watch last yielded.
type seenVersions map[string]keyindex.Version

// has reports whether the given change is included in a sum that was already yielded.
func (t seenVersions) has(key []byte, version keyindex.Version) bool {
	old, ok := t[string(key)]
	return ok && version.Compare(old) <= 0
}

func (t seenVersions) note(key []byte, version string) error {
	if len(t) == maxSeenVersions {
		clear(t)
	}
	v, err := keyindex.ParseVersion(version)
	if err != nil {
		return status.New(status.ProtocolViolation, "broker sent an invalid version: %w", err)
	}
	t[string(key)] = v
	return nil
}

// current reads the current sum of key and records its version.
func (k *Counter) current(ctx context.Context, key []byte, seen seenVersions) (Sum, error) {
	res, err := k.read(ctx, key)
	if err == nil {
		err = seen.note(key, res.Version)
	}
	return Sum{Key: key, Sum: res.GetSum(), Deleted: err == nil && !res.Found, Expires: ident.Timestamp(res.GetExpiryUs()).Time()}, err
}

// retained yields the current sums. It reports whether the watch should continue.
func (k *Counter) retained(ctx context.Context, w *WatchConfig, seen seenVersions, yield func(Sum, error) bool) bool {
	if w.Key != nil {
		sum, err := k.current(ctx, w.Key, seen)
		sum.Deleted = false
		return yield(sum, err) && err == nil
	}
	for cursor := ""; ; {
		page, next, err := k.scan(ctx, w.Prefix, cursor, 0)
		if err != nil {
			yield(Sum{}, err)
			return false
		}
		for _, m := range page.Items {
			if err := seen.note(m.Key, m.Version); err != nil {
				return yield(Sum{}, err) && false
			}
			if !yield(Sum{Key: m.Key, Sum: m.Sum, Expires: ident.Timestamp(m.ExpiryUs).Time()}, nil) {
				return false
			}
		}
		if cursor = next; next == "" {
			return true
		}
	}
}
