package objstore

import (
	"errors"
	"fmt"
)

// The kinds of failure. Test for them with [errors.Is].
var (
	// ErrNotFound means that the store confirmed that the object does not exist. A missing bucket is ErrUnavailable,
	// so that a wrong setting is never mistaken for lost data.
	ErrNotFound = errors.New("object not found")
	// ErrDenied means that the credentials are missing, wrong or expired, or do not permit the operation.
	ErrDenied = errors.New("access denied")
	// ErrThrottled means that the store asked for a lower request rate.
	ErrThrottled = errors.New("request rate limited")
	// ErrUnavailable is any other failure: the store is unreachable, too slow, full or broken.
	ErrUnavailable = errors.New("bucket unavailable")
)

// Error is a failed operation on a bucket. Its text contains no credentials.
type Error struct {
	Op    Op
	URL   string // the bucket's location followed by the key
	Kind  error  // ErrNotFound, ErrDenied, ErrThrottled or ErrUnavailable
	Cause error  // what the store or the network reported; may be nil
}

func (e *Error) Error() string {
	if e.Cause == nil {
		return fmt.Sprintf("%s %s: %v", e.Op, e.URL, e.Kind)
	}
	return fmt.Sprintf("%s %s: %v: %v", e.Op, e.URL, e.Kind, e.Cause)
}

// Unwrap returns the kind. It leaves out the cause, so that the timeout of one request does not look like the end of
// the caller's context.
func (e *Error) Unwrap() error { return e.Kind }

// Op names an operation of a [Bucket], in errors and metrics.
type Op string

// The operations of a [Bucket].
const (
	OpPut    Op = "put"
	OpRead   Op = "read"
	OpStat   Op = "stat"
	OpList   Op = "list"
	OpDelete Op = "delete"
	OpAbort  Op = "abort"
)
