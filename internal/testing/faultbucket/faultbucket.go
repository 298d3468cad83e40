// Package faultbucket is an in-memory [objstore.Bucket] for tests, with injectable faults. It starts no goroutines and
// waits only on timers and contexts, so it works under testing/synctest.
package faultbucket

import (
	"context"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/storage/objstore"
)

// Fault describes how one call misbehaves. The zero value lets the call succeed.
type Fault struct {
	Delay time.Duration // how long the call waits first
	Kind  error         // the kind of error to return, such as objstore.ErrUnavailable
	// Applied lets a Put or Delete take effect although it returns an error, as if the response were lost.
	Applied bool
}

// Bucket is an in-memory bucket.
type Bucket struct {
	mu      sync.Mutex
	objects map[string]object
	calls   map[objstore.Op]int
	inject  func(objstore.Op, string) Fault
}

type object struct {
	data     []byte // never modified
	modified time.Time
}

// New returns an empty bucket.
func New() *Bucket {
	return &Bucket{objects: map[string]object{}, calls: map[objstore.Op]int{}}
}

// Inject makes the bucket call f at the start of each operation, with the key or the prefix. f runs without a lock, so
// it may block or use the bucket. A nil f removes all faults.
func (b *Bucket) Inject(f func(op objstore.Op, key string) Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inject = f
}

// Fail makes the given operations, or all if none are given, fail with an error of this kind. It replaces earlier
// faults.
func (b *Bucket) Fail(kind error, ops ...objstore.Op) {
	b.Inject(func(op objstore.Op, _ string) Fault {
		if len(ops) > 0 && !slices.Contains(ops, op) {
			return Fault{}
		}
		return Fault{Kind: kind}
	})
}

// Calls returns how often the operation was called, including the calls that failed.
func (b *Bucket) Calls(op objstore.Op) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.calls[op]
}

// Keys returns the sorted keys that start with prefix. Like Bytes, Set and Remove, it bypasses faults and counters.
func (b *Bucket) Keys(prefix string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.objects)), func(key string) bool {
		return !strings.HasPrefix(key, prefix)
	})
}

// Bytes returns a copy of an object's contents, or nil if the object does not exist.
func (b *Bucket) Bytes(key string) []byte {
	o, _ := b.lookup(key)
	return slices.Clone(o.data)
}

// Set stores a copy of data under key. Tests use it to truncate or alter an object.
func (b *Bucket) Set(key string, data []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.objects[key] = object{data: append([]byte{}, data...), modified: time.Now()}
}

// Remove deletes an object.
func (b *Bucket) Remove(key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.objects, key)
}

func (b *Bucket) lookup(key string) (object, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o, ok := b.objects[key]
	return o, ok
}

// begin counts a call and applies its fault. It reports whether the call takes effect, and the error to return.
func (b *Bucket) begin(ctx context.Context, op objstore.Op, key string) (bool, error) {
	b.mu.Lock()
	b.calls[op]++
	inject := b.inject
	b.mu.Unlock()
	var fault Fault
	if inject != nil {
		fault = inject(op, key)
	}
	if fault.Delay > 0 {
		select {
		case <-time.After(fault.Delay):
		case <-ctx.Done():
		}
	}
	if err := ctx.Err(); err != nil {
		return false, err
	}
	if fault.Kind != nil {
		return fault.Applied, b.failure(op, key, fault.Kind)
	}
	return true, nil
}

func (b *Bucket) failure(op objstore.Op, key string, kind error) error {
	return &objstore.Error{Op: op, URL: b.String() + "/" + key, Kind: kind}
}

// Put implements [objstore.Bucket].
func (b *Bucket) Put(ctx context.Context, key string, body io.Reader) error {
	data, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	apply, err := b.begin(ctx, objstore.OpPut, key)
	if apply {
		b.Set(key, data)
	}
	return err
}

// ReadAt implements [objstore.Bucket].
func (b *Bucket) ReadAt(ctx context.Context, key string, p []byte, offset int64) (int, error) {
	if _, err := b.begin(ctx, objstore.OpRead, key); err != nil {
		return 0, err
	}
	o, ok := b.lookup(key)
	if !ok {
		return 0, b.failure(objstore.OpRead, key, objstore.ErrNotFound)
	}
	return copy(p, o.data[min(offset, int64(len(o.data))):]), nil
}

// Stat implements [objstore.Bucket].
func (b *Bucket) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if _, err := b.begin(ctx, objstore.OpStat, key); err != nil {
		return objstore.Object{}, err
	}
	o, ok := b.lookup(key)
	if !ok {
		return objstore.Object{}, b.failure(objstore.OpStat, key, objstore.ErrNotFound)
	}
	return objstore.Object{Key: key, Size: int64(len(o.data)), Modified: o.modified}, nil
}

// List implements [objstore.Bucket].
func (b *Bucket) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		if _, err := b.begin(ctx, objstore.OpList, prefix); err != nil {
			yield(objstore.Object{}, err)
			return
		}
		for _, key := range b.Keys(prefix) {
			o, ok := b.lookup(key)
			if ok && !yield(objstore.Object{Key: key, Size: int64(len(o.data)), Modified: o.modified}, nil) {
				return
			}
		}
	}
}

// Delete implements [objstore.Bucket].
func (b *Bucket) Delete(ctx context.Context, key string) error {
	apply, err := b.begin(ctx, objstore.OpDelete, key)
	if apply {
		b.Remove(key)
	}
	return err
}

// AbortUploads implements [objstore.Bucket]. An interrupted Put leaves nothing in this bucket, so it only counts the
// call.
func (b *Bucket) AbortUploads(ctx context.Context, key string) error {
	_, err := b.begin(ctx, objstore.OpAbort, key)
	return err
}

// String implements [objstore.Bucket].
func (b *Bucket) String() string { return "s3://memory/test" }
