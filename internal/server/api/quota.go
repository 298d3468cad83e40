package api

import (
	"context"
	"sync/atomic"

	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/format/batch"
)

// Use classifies a request by the quotas that apply to it.
type Use = quota.Use

// The kinds of Use. Free is a write that deletes data, which is admitted even if the storage quota is exhausted.
const (
	Read  = quota.Read
	Write = quota.Write
	Free  = quota.Free
)

// HasQuota reports whether the client has a quota. Its calls can then block even if they are otherwise asynchronous,
// so a server must flush its responses first, and must not make them from an event loop.
func (s *Session) HasQuota() bool { return s.meter != nil }

// Throttled reports whether a request would have to wait for the client's quota.
func (s *Session) Throttled(use Use) bool { return s.meter != nil && s.meter.InDebt(use) }

// admission is the state of a request whose quota was checked in advance by Session.Admit, so that its first
// API call need not check it again.
type admission struct {
	use Use
	// spent is set once an API call has used the advance quota check. Later calls of the same request are
	// checked again.
	spent atomic.Bool
}

// Admit applies the client's quota to a request in advance, before a server spends shared memory on it. It
// waits or rejects the request, and returns a session to use for that request only. The first call on that
// session skips the quota check. Later calls may be delayed but are not rejected by a rate limit, since the
// response may have begun. Closing either session closes both.
func (s *Session) Admit(ctx context.Context, use Use) (*Session, error) {
	if s.meter == nil {
		return s, nil
	}
	admitted := *s
	admitted.admission = &admission{use: use}
	return &admitted, s.meter.Admit(ctx, use)
}

// admit applies the client's quota to one call.
func (s *Session) admit(ctx context.Context, use Use) error {
	a := s.admission
	if a == nil {
		return s.meter.Admit(ctx, use)
	}
	if a.use == use && !a.spent.Swap(true) {
		return nil
	}
	if s.meter.Wait(ctx, use); ctx.Err() != nil {
		return canceled(ctx)
	}
	if use == Write {
		return s.meter.CheckStorage(ctx)
	}
	return nil
}

// begin performs the first steps of an operation on data: it checks the permission, resolves *topic and applies the
// quota.
func (s *Session) begin(ctx context.Context, p Permission, use Use, topic *string) error {
	if err := s.resolve(p, topic); err != nil {
		return err
	}
	return s.admit(ctx, use)
}

// chargeBatch charges the client's quota for a batch that is about to be appended.
func (s *Session) chargeBatch(b []byte) {
	if s.meter != nil {
		h, _ := batch.ParseHeader(b) // the broker rejects a malformed batch
		s.meter.CountWrite(min(h.Records(), batch.MaxRecords), len(b))
	}
}

// chargeDelivery charges the client's quota for records that it has read. It counts their stored size,
// regardless of how the server encodes them.
func (s *Session) chargeDelivery(d *Delivery) {
	if s.meter != nil {
		s.meter.CountRead(DeliveryBytes(d))
	}
}

// chargeExcess charges the client's quota for any bytes that a write stored beyond the size of its arguments,
// which was charged in advance.
func (s *Session) chargeExcess(stored, charged int) {
	if stored > charged {
		s.meter.CountWrite(0, stored-charged)
	}
}

// chargeKeys charges the client's quota for the keys and values that a scan returned.
func (s *Session) chargeKeys(page []KeyValue) {
	size := 0
	for i := range page {
		size += len(page[i].Key) + len(page[i].Value)
	}
	s.meter.CountRead(size)
}

// DeliveryBytes returns the total size of the batches in d.
func DeliveryBytes(d *Delivery) (n int) {
	for i := range d.Slices {
		n += len(d.Slices[i].Batch)
	}
	return n
}
