package leader

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// KeyOutcome is the result of one key operation.
type KeyOutcome struct {
	// Err is why the operation was rejected, or why its outcome is unknown.
	Err error
	// Value describes the key after the operation. Its Bytes field holds the result of a get or an increment,
	// or the previous value if ReturnOld was requested, and is nil otherwise. After KeyAppend and KeySetRange,
	// its Sum field holds the new length of the value.
	cache.Value
	// Existed reports whether the key had a value before the operation. It is always false for a blind write,
	// which does not look the key up.
	Existed bool
	// Stored is the size of the key and value that were appended, or 0 if nothing was.
	Stored int
	// Duplicate is set if an earlier attempt had already applied the operation.
	Duplicate bool
	// ShortWindow is how far back duplicates are actually detected, if the range had to evict message IDs
	// before the configured deduplication window ended. Otherwise it is zero. Only package kv sets it.
	ShortWindow time.Duration
}

var (
	errNoValue = status.New(status.ConditionFailed, "the key has no value")
	errExpiry  = status.New(status.ConditionFailed, "the key's expiry does not meet the condition")
	// ErrResultLost is the outcome of a retried operation whose first result cannot be reconstructed.
	ErrResultLost = status.New(status.Unknown, "the operation was retried after a lost response, and its result is no longer known")
)

// CanonicalError converts an error received from another node to the sentinel error with the same reason.
// It returns the error unchanged if none matches.
func CanonicalError(err *status.Error) error {
	for _, known := range []*status.Error{
		cache.ErrNotInteger, cache.ErrNotFloat, cache.ErrOverflow, cache.ErrNotFinite, cache.ErrTooLong,
		ErrKeyChanged, ErrGroupFailed, ErrSeveralRanges,
	} {
		if known.Reason == err.Reason {
			return known
		}
	}
	return err
}

// IsBlind reports whether the operation can be applied without looking up the key's current state.
func (w *KeyWrite) IsBlind() bool {
	return w.Change <= KeyDelete && !w.Conditional() && w.If == 0 && !w.DryRun && !w.Expiry.Keep && !w.ReturnOld
}

// ReturnsValue reports whether the outcome holds the key's existing value.
func (w *KeyWrite) ReturnsValue() bool { return w.Change == KeyGet || w.ReturnOld }

// Size returns the size of the operation's key and value.
func (w *KeyWrite) Size() int { return len(w.Key) + len(w.Value) }

// needsValue reports whether the operation uses the key's current value, and not just its index entry.
func (w *KeyWrite) needsValue() bool {
	return w.Change > KeyDelete && w.Change != KeyCheck || w.ReturnOld
}

// Apply evaluates the operation against a key's current state at the given log time. It returns the key's next
// state and whether that must be written to the log. It also fills in the outcome, except for the new version,
// which the caller assigns.
func (w *KeyWrite) Apply(now *cache.Value, isCounter bool, at ident.Timestamp, maxBytes int, out *KeyOutcome) (next cache.Value, write bool) {
	*out = KeyOutcome{Value: *now, Existed: now.Found}
	if w.Change != KeyGet && !w.ReturnOld {
		out.Bytes = nil
	}
	if len(w.Value) > maxBytes {
		out.Err = w.valueTooLarge(uint64(maxBytes))
		return next, false
	}
	expiry := w.Expiry.After(at)
	if out.Err = w.checkConditions(now, isCounter, expiry); out.Err != nil || w.Change == KeyGet {
		return next, false
	}
	next = cache.Value{Found: true, Bytes: w.Value, Expiry: now.Expiry, Written: at}
	switch w.Change {
	case KeyDelete:
		next = cache.Value{Written: at}
	case KeyPut:
		if !w.Expiry.Keep || !now.Found {
			next.Expiry = expiry
		}
	case KeyTouch:
		next.Bytes, next.Sum, next.Expiry = now.Bytes, now.Sum, expiry
		if isCounter {
			next.Sum, out.Err = (&counter.Sum{Sum: now.Sum}).Plus(w.Delta)
		}
	case KeyAdd:
		next.Sum, out.Err = (&counter.Sum{Sum: now.Sum}).Plus(w.Delta)
		if !now.Found || expiry != 0 && !w.Expiry.Keep {
			next.Expiry = expiry
		}
	case KeyIncrement:
		next.Bytes, out.Err = now.Increment(w.Delta)
	case KeyIncrementFloat:
		next.Bytes, out.Err = now.IncrementFloat(w.Value)
	case KeyAppend:
		next.Bytes, out.Err = now.SetRange(int64(len(now.Bytes)), w.Value, maxBytes)
	case KeySetRange:
		next.Bytes, out.Err = now.SetRange(w.Offset, w.Value, maxBytes)
	}
	if out.Err == nil && len(next.Bytes) > maxBytes {
		out.Err = cache.ErrTooLong
	}
	if out.Err != nil {
		return next, false
	}
	if w.Expiry.At != 0 && next.Expiry != 0 && next.Expiry <= at {
		next = cache.Value{Written: at}
	}
	out.Found, out.Sum, out.Expiry, out.Written = next.Found, next.Sum, next.Expiry, at
	out.Stored = max(len(w.Key)+len(next.Bytes), 1)
	w.describeValue(next.Bytes, out)
	return next, true
}

// describeValue fills in the result fields that derive from the key's new value: the value itself after an
// increment, or its length after KeyAppend and KeySetRange.
func (w *KeyWrite) describeValue(stored []byte, out *KeyOutcome) {
	switch w.Change {
	case KeyIncrement, KeyIncrementFloat:
		out.Bytes = stored
	case KeyAppend, KeySetRange:
		out.Sum = int64(len(stored))
	}
}

// checkConditions returns an error if the key's current state does not meet the operation's conditions. The
// expiry argument is the expiry time that the operation would set.
func (w *KeyWrite) checkConditions(now *cache.Value, isCounter bool, expiry ident.Timestamp) error {
	var version keyindex.Version
	if w.IfVersion != "" {
		version, _ = keyindex.ParseVersion(w.IfVersion) // validated by Check
	}
	switch {
	case !now.Found && w.If&IfExists != 0:
		return errNoValue
	case !now.Found && w.Change == KeyTouch && isCounter:
		return status.New(status.KeyNotFound, "counter %q not found", w.Key)
	case !now.Found && w.Change == KeyTouch:
		return status.New(status.KeyNotFound, "key %q not found", w.Key)
	case !now.Found && w.IfVersion != "":
		return errNoValue
	case now.Found && (w.IfAbsent || w.IfVersion != "" && version != now.Version):
		return status.New(status.ConditionFailed, "the key's current value has version %s", now.Version.String())
	case w.If&IfExpires != 0 && now.Expiry == 0, w.If&IfPersistent != 0 && now.Expiry != 0,
		w.If&IfLater != 0 && (now.Expiry == 0 || expiry <= now.Expiry),
		w.If&IfEarlier != 0 && now.Expiry != 0 && expiry >= now.Expiry:
		return errExpiry
	}
	return nil
}

// markAmbiguous changes a rejection to unknown_outcome, because an earlier attempt of the write got no response
// and may still be applied. A failed IfVersion condition stays a rejection: versions only increase, so the
// earlier attempt would fail that condition too. In an atomic group, that holds only for the operation that failed.
func (w *KeyWrite) markAmbiguous(out *KeyOutcome) {
	if out.Err == nil || w.IfVersion != "" && status.CodeOf(out.Err) == status.ConditionFailed && out.Err != ErrGroupFailed {
		return
	}
	out.Err = UnknownOutcome("an earlier attempt got no response, and the retry failed", out.Err)
}
