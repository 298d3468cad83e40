package redis

import (
	"fmt"

	"github.com/quirelog/quire/status"
)

// outcome combines the results of a command that handles each of its keys separately. Clients retry
// after TRYAGAIN, so the error of one key may be passed on unchanged only if no other key was changed.
type outcome struct {
	// err is the first error that leaves it unknown whether a write was applied or, if there is none, the first
	// error of any kind.
	err error
	// changed reports whether the command is known to have changed a key.
	changed bool
}

// add records the result for one key. If err is nil, changed reports whether the key was changed.
func (o *outcome) add(changed bool, err error) {
	switch {
	case err == nil:
		o.changed = o.changed || changed
	case o.err == nil, isAmbiguous(err) && !isAmbiguous(o.err):
		o.err = err
	}
}

// error returns the error of the whole command, or nil if it succeeded for every key.
func (o *outcome) error() error {
	if o.err != nil && o.changed {
		return partialError{o.err}
	}
	return o.err
}

// isAmbiguous reports whether a write that failed with err may have been applied.
func isAmbiguous(err error) bool {
	return status.Lookup(status.CodeOf(err)).Outcome == status.MaybeApplied
}

// partialError is the error of a command that failed for one key after it had changed another.
type partialError struct{ cause error }

func (e partialError) Error() string {
	return fmt.Sprintf("the command was applied only in part, and any of its keys may have changed: %v", e.cause)
}

// failed reports whether a command with several keys failed for any of them, and if so replaces its reply with
// the error.
func (k *call) failed() bool {
	if k.outcome.err == nil {
		return false
	}
	k.reply.buf = k.reply.buf[:0]
	k.reply.brokerError(k.outcome.error())
	return true
}
