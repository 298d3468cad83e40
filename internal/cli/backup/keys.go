package backup

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxConcurrentKeys is the number of keys that are written concurrently.
const maxConcurrentKeys = 256

// restoreKeys copies the values of a cache or counter to the target topic, and returns the number of keys. To
// compute the current values from the log, it restores the topic into a temporary embedded broker and scans it.
func (r *topicRestore) restoreKeys(ctx context.Context, t *catalog.Topic, as string) (uint64, error) {
	from, err := r.unpack(ctx, t, nil)
	if err != nil {
		return 0, err
	}
	defer from.close()
	w := keyWriter{topicRestore: r, share: topicBytes(t)}
	w.group, w.ctx = errgroup.WithContext(ctx)
	w.group.SetLimit(maxConcurrentKeys)
	if t.Type == catalog.Counter {
		err = w.sums(from.Counter(t.Name.Short()), r.to.Client.Counter(as))
	} else {
		err = w.values(from.Cache(t.Name.Short()), r.to.Client.Cache(as))
	}
	if failed := w.group.Wait(); failed != nil {
		err = failed
	}
	r.progress(w.share)
	return w.written.Load(), err
}

// keyWriter writes keys concurrently.
type keyWriter struct {
	*topicRestore
	group   *errgroup.Group
	ctx     context.Context
	share   uint64
	written atomic.Uint64
}

// write calls f in the background, passing the key's remaining TTL if it has one. Expired keys are skipped.
func (w *keyWriter) write(size int, expires time.Time, f func(...client.WriteOption) error) error {
	if err := w.pace.Wait(w.ctx, size); err != nil {
		return err
	}
	w.group.Go(func() error {
		var opts []client.WriteOption
		if !expires.IsZero() {
			left := time.Until(expires)
			if left <= 0 {
				return nil
			}
			opts = append(opts, client.TTL(left))
		}
		w.written.Add(1)
		return f(opts...)
	})
	return nil
}

func (w *keyWriter) values(from, to *client.Cache) error {
	for item, err := range from.Scan(w.ctx, nil) {
		if err == nil {
			err = w.write(len(item.Key)+len(item.Value), item.Expires, func(opts ...client.WriteOption) error {
				_, err := to.Put(w.ctx, item.Key, item.Value, opts...)
				return err
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *keyWriter) sums(from, to *client.Counter) error {
	for sum, err := range from.Scan(w.ctx, nil) {
		if err == nil {
			err = w.write(len(sum.Key)+8, sum.Expires, func(opts ...client.WriteOption) error {
				_, err := to.Add(w.ctx, sum.Key, sum.Sum, opts...)
				return err
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
