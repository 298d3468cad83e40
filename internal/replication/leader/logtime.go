package leader

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/format/batch"
)

// Append times and the stored expiries of keys are in log time, which is ahead of the cluster time after a clock was set
// back; see timeofday.LogClock. Requests and responses use cluster time, so the leader converts their expiries.

// timeRecordInterval is how often an idle leader logs its time while that is ahead and keys are due to expire. The next
// leader continues from the last append time, so this limits how much a failover extends their lives.
const timeRecordInterval = 2 * time.Second

// LogTime returns the time for the next append. It is never before the last one. The range must be serving.
func (r *Leader) LogTime() ident.Timestamp {
	elapsed := func() time.Duration { return time.Duration(r.cfg.Env.Elapsed()) }
	return r.clock.Now(r.cfg.Env.Now(), r.log.Tail().LastTime, r.lastExpiry(), elapsed)
}

func (r *Leader) lastExpiry() ident.Timestamp {
	if r.keys == nil {
		return 0
	}
	return r.keys.LastExpiry()
}

// ExpiryLead returns how far the range's stored expiries were ahead of the cluster time at the last lookup or append. A
// log without a key index does not interpret expiries, and stores them as they are.
func (r *Leader) ExpiryLead() timeofday.Lead {
	if r.keys == nil {
		return 0
	}
	return r.clock.Lead()
}

// KeepTime appends a time record if one is due, and reports whether it needs to be called again.
func (r *Leader) KeepTime() bool {
	if !r.Serves() {
		return false
	}
	at, last := r.LogTime(), r.log.Tail().LastTime
	if r.clock.Lead() == 0 || r.lastExpiry() <= last {
		return false
	}
	if at.Sub(last) >= timeRecordInterval {
		_ = r.appendTimeRecord(at) // the next call tries again
	}
	return true
}

// inLogTime returns the operation with its absolute expiry in log time. It does not change w, which may be retried.
func (r *Leader) inLogTime(w *KeyWrite) *KeyWrite {
	if w.Expiry.At == 0 || r.clock.Lead() == 0 {
		return w
	}
	converted := *w
	converted.Expiry.At = r.clock.Lead().ToLog(w.Expiry.At)
	return &converted
}

// batchInLogTime returns a producer's batch with its expiries in log time. That is b itself unless the log is ahead.
func (r *Leader) batchInLogTime(b []byte) ([]byte, error) {
	lead := r.ExpiryLead()
	if lead == 0 {
		return b, nil
	}
	var in batch.Reader
	if err := in.Reset(b); err != nil {
		return nil, err
	}
	opts := batch.Options{Kind: in.Header().Kind, Compression: in.Header().Compression}
	if fields, ok := in.Producer(); ok {
		opts.Producer = &fields
	}
	out := batch.NewBuilder(opts)
	for in.Next() {
		v := in.Record()
		v.Expiry = lead.ToLog(v.Expiry)
		if err := out.AddView(v); err != nil {
			return nil, err
		}
	}
	return out.Finish(), in.Err()
}
