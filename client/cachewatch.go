package client

import (
	"context"
	"iter"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Change is an event yielded by [Cache.Watch].
type Change struct {
	Kind ChangeKind
	// Item is the key and its new value. For a deletion, it identifies the key and the version.
	Item Item
}

// ChangeKind is the type of a [Change].
type ChangeKind uint8

// The kinds of change. ValuePut and ValueDeleted report writes. ResyncBegin and ResyncEnd enclose the initial
// values of a watch with [WatchConfig.Retained]; a key that does not appear between them has no value. Expiry
// produces no event: use [Item.Expires].
const (
	ValuePut ChangeKind = iota
	ValueDeleted
	ResyncBegin
	ResyncEnd
)

func (k ChangeKind) String() string {
	return [...]string{"put", "deleted", "resync-begin", "resync-end"}[k]
}

// WatchConfig configures a watch. The zero value watches all future changes.
type WatchConfig struct {
	// Key or Prefix, if non-nil, restricts the watch to matching keys. Set at most one of them.
	Key, Prefix []byte
	// Retained makes the watch start with the current values. No change is missed between those values and the
	// later events.
	Retained bool
}

func (w *WatchConfig) options() []SubscribeOption {
	opts := []SubscribeOption{subscribeOption(func(cfg *subscribeConfig) { cfg.mirror = w.Retained })}
	switch {
	case w.Key != nil:
		return append(opts, FilterKey(w.Key))
	case w.Prefix != nil:
		return append(opts, FilterKeyPrefix(w.Prefix))
	}
	return opts
}

// Watch returns an iterator over the changes to the cache as they happen. Changes to the same key arrive in
// order. The watch runs until ctx is done or the caller breaks out of the loop.
//
// Any error other than a [*GapError] ends the iteration. A GapError means that changes were missed; start a new
// watch with Retained to get the current values.
//
// A key that retention removes from a cache is reported as deleted. In a log with a key index, a watch with Retained yields a
// GapError whenever retention or a trim may have removed some of its values.
func (k *Cache) Watch(ctx context.Context, w WatchConfig) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		// Subscribe before listing the values, so that no change in between is missed.
		sub, err := k.c.Subscribe(ctx, k.topic, FromEnd(), w.options()...)
		if err != nil {
			yield(Change{}, err)
			return
		}
		defer sub.Close()
		ctx = withLongRunning(ctx, 0) // the initial read waits through outages, like the watch
		seen := map[string]keyindex.Version{}
		if w.Retained && !k.retained(ctx, &w, seen, yield) {
			return
		}
		for rec, err := range sub.All() {
			if err != nil {
				if !yield(Change{}, err) {
					return
				}
				continue
			}
			if rec.Key == nil {
				continue // a log can have records without a key
			}
			version, kind := sub.walker.current()
			if old, ok := seen[string(rec.Key)]; ok && version.Compare(old) <= 0 {
				continue // already covered by the initial values
			}
			c := Change{Item: Item{Key: rec.Key, Value: rec.Value, Version: version.String(), Written: rec.AppendTime}}
			c.Item.Expires = ident.Timestamp(sub.walker.reader.Record().Expiry).Time()
			if kind == batch.Tombstone {
				c.Kind = ValueDeleted
			}
			if !yield(c, nil) {
				return
			}
		}
	}
}

// retained yields the cache's current values at the start of a watch, and stores their versions in seen. It
// reports whether the watch should continue.
func (k *Cache) retained(ctx context.Context, w *WatchConfig, seen map[string]keyindex.Version, yield func(Change, error) bool) bool {
	if !yield(Change{Kind: ResyncBegin}, nil) {
		return false
	}
	tell := func(item Item) bool {
		version, err := keyindex.ParseVersion(item.Version)
		if err != nil {
			return yield(Change{}, status.New(status.ProtocolViolation, "broker sent an invalid version: %w", err))
		}
		seen[string(item.Key)] = version
		return yield(Change{Item: item}, nil)
	}
	if w.Key != nil {
		item, found, err := k.Get(ctx, w.Key)
		if err != nil {
			return yield(Change{}, err) && false
		}
		if found && !tell(item) {
			return false
		}
		return yield(Change{Kind: ResyncEnd}, nil)
	}
	for item, err := range k.Scan(ctx, w.Prefix) {
		if err != nil {
			return yield(Change{}, err) && false
		}
		if !tell(item) {
			return false
		}
	}
	return yield(Change{Kind: ResyncEnd}, nil)
}

// current returns the version and the record kind of the record that the walker returned last.
func (w *walker) current() (keyindex.Version, batch.RecordKind) {
	v := w.reader.Record()
	return keyindex.VersionOf(w.reader.Header(), v), v.Kind
}
