// Package objstore defines the interface to an object store, such as an S3 bucket, and the errors that it returns.
//
// The interface asks only for what every store provides: an object appears whole or not at all, and reads and listings
// see every completed write. It has no conditional writes, because some stores silently ignore the conditions.
//
// Package objstore/s3 implements the interface, and only the quire program links it. Tests use testing/faultbucket.
package objstore

import (
	"context"
	"io"
	"iter"
	"time"
)

// Bucket is the set of objects under one prefix of a bucket. Keys are relative to that prefix and use "/" as the
// separator. All methods are safe for concurrent use.
//
// An implementation puts a deadline on every request and retries transient failures a few times, so every call returns
// even if ctx has no deadline. A failure is an [*Error], unless ctx ended or the body of a Put failed. The outcome of a
// failed Put or Delete is unknown: it may still take effect later.
type Bucket interface {
	// Put stores the contents of body under key, and replaces any existing object. If reading body fails, Put stores
	// nothing and returns that error. A large body is uploaded in parts, with a bounded amount of memory.
	Put(ctx context.Context, key string, body io.Reader) error

	// ReadAt fills p with the bytes of the object from offset on, normally with one request. It returns fewer than
	// len(p) bytes, and no error, only if the object ends there. p must not be empty.
	ReadAt(ctx context.Context, key string, p []byte, offset int64) (int, error)

	// Stat returns the size and the modification time of an object.
	Stat(ctx context.Context, key string) (Object, error)

	// List yields the objects whose keys start with prefix, in ascending order of keys. An error ends the sequence.
	List(ctx context.Context, prefix string) iter.Seq2[Object, error]

	// Delete removes an object. It succeeds if the object does not exist.
	Delete(ctx context.Context, key string) error

	// AbortUploads discards the parts that interrupted calls of Put left under exactly this key. Stores charge for
	// such parts, and List does not show them.
	AbortUploads(ctx context.Context, key string) error

	// String returns the location, such as "s3://bucket/prefix". It contains no credentials.
	String() string
}

// Inspector is implemented by a Bucket that can read its own settings.
type Inspector interface {
	// Warnings describes the settings that waste space or lose objects, each with its remedy. Reading them takes
	// permissions that nothing else needs, so a failure to read them is not an error.
	Warnings(ctx context.Context) []string
}

// Object describes a stored object.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time // by the store's clock
}
